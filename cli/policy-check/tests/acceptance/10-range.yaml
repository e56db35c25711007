apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {namespace: default, name: policy}
spec:
  endpointSelector: {matchLabels: {app: backend}}
  ingress:
  - toPorts: [{ports: [{port: "8000", endPort: 8100, protocol: TCP}]}]
---
apiVersion: causeway.io/v1alpha1
kind: PolicyTest
metadata: {name: range}
spec:
  cluster: c1
  flows:
  - {from: default/frontend, to: default/backend, port: 8080, verdict: allowed}
  - {from: default/frontend, to: default/backend, port: 8081, verdict: allowed}
  - {from: default/frontend, to: default/backend, port: 8101, verdict: denied}
