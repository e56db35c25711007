apiVersion: causeway.io/v1alpha1
kind: PolicyTest
metadata: {name: always}
spec:
  cluster: c1
  enablePolicy: always
  flows:
  - {from: default/frontend, to: default/backend, port: 8080, verdict: denied}
  - {from: 198.51.100.7, to: default/backend, port: 8080, verdict: denied}
  - {from: host, to: default/backend, port: 8080, verdict: allowed}
