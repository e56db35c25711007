apiVersion: causeway.io/v1alpha1
kind: PolicyTest
metadata: {name: no-policy}
spec:
  cluster: c1
  flows:
  - {from: default/frontend, to: default/backend, port: 8080, verdict: allowed}
  - {from: 198.51.100.7, to: default/backend, port: 8080, verdict: allowed}
  - {from: default/frontend-c2, to: default/backend, port: 8080, verdict: allowed}
