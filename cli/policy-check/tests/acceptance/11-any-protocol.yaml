apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {namespace: default, name: policy}
spec:
  endpointSelector: {matchLabels: {app: backend}}
  ingress:
  - toPorts: [{ports: [{port: "53"}]}]
---
apiVersion: causeway.io/v1alpha1
kind: PolicyTest
metadata: {name: any-protocol}
spec:
  cluster: c1
  flows:
  - {from: default/frontend, to: default/backend, port: 53, verdict: allowed}
  - {from: default/frontend, to: default/backend, port: 53, protocol: UDP, verdict: allowed}
  - {from: default/frontend, to: default/backend, port: 53, protocol: SCTP, verdict: allowed}
  - {from: default/frontend, to: default/backend, port: 8080, verdict: denied}
