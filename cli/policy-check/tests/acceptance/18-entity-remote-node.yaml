apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {namespace: default, name: policy}
spec:
  endpointSelector: {matchLabels: {app: backend}}
  ingress:
  - fromEntities: [remote-node]
---
apiVersion: causeway.io/v1alpha1
kind: PolicyTest
metadata: {name: entity-remote-node}
spec:
  cluster: c1
  flows:
  - {from: remote-node, to: default/backend, port: 8080, verdict: allowed}
  - {from: 192.168.2.3, to: default/backend, port: 8080, verdict: allowed}
  - {from: default/frontend, to: default/backend, port: 8080, verdict: denied}
