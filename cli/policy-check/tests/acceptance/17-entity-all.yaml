apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {namespace: default, name: policy}
spec:
  endpointSelector: {matchLabels: {app: backend}}
  ingress:
  - fromEntities: [all]
---
apiVersion: causeway.io/v1alpha1
kind: PolicyTest
metadata: {name: entity-all}
spec:
  cluster: c1
  flows:
  - {from: default/frontend, to: default/backend, port: 8080, verdict: allowed}
  - {from: prod/frontend, to: default/backend, port: 8080, verdict: allowed}
  - {from: default/frontend-c2, to: default/backend, port: 8080, verdict: allowed}
  - {from: remote-node, to: default/backend, port: 8080, verdict: allowed}
  - {from: 198.51.100.7, to: default/backend, port: 8080, verdict: allowed}
