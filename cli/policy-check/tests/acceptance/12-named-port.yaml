apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {namespace: default, name: policy}
spec:
  endpointSelector: {matchLabels: {app: backend}}
  ingress:
  - toPorts: [{ports: [{port: http, protocol: TCP}]}]
---
apiVersion: causeway.io/v1alpha1
kind: PolicyTest
metadata: {name: named-port}
spec:
  cluster: c1
  flows:
  - {from: default/frontend, to: default/backend, port: 8080, verdict: allowed}
  - {from: default/frontend, to: default/backend, port: 8081, verdict: denied}
