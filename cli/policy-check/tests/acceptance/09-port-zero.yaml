apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {namespace: default, name: policy}
spec:
  endpointSelector: {matchLabels: {app: backend}}
  ingress:
  - toPorts: [{ports: [{port: "0", protocol: TCP}]}]
---
apiVersion: causeway.io/v1alpha1
kind: PolicyTest
metadata: {name: port-zero}
spec:
  cluster: c1
  flows:
  - {from: default/frontend, to: default/backend, port: 8080, verdict: allowed}
  - {from: 198.51.100.7, to: default/backend, port: 1, verdict: allowed}
  - {from: default/frontend, to: default/backend, port: 8080, protocol: UDP, verdict: denied}
