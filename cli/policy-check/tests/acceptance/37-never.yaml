apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {namespace: default, name: policy}
spec:
  endpointSelector: {matchLabels: {app: backend}}
  ingress: [{}]
---
apiVersion: causeway.io/v1alpha1
kind: PolicyTest
metadata: {name: never}
spec:
  cluster: c1
  enablePolicy: never
  flows:
  - {from: default/frontend, to: default/backend, port: 8080, verdict: allowed}
  - {from: 198.51.100.7, to: default/backend, port: 8080, verdict: allowed}
