apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {namespace: default, name: policy}
spec:
  endpointSelector: {matchLabels: {app: backend}}
  ingress:
  - fromEndpoints: [{matchLabels: {app: frontend}}]
  ingressDeny:
  - fromEndpoints: [{matchLabels: {app: frontend}}]
    toPorts: [{ports: [{port: "8080", protocol: TCP}]}]
---
apiVersion: causeway.io/v1alpha1
kind: PolicyTest
metadata: {name: deny-one-port}
spec:
  cluster: c1
  flows:
  - {from: default/frontend, to: default/backend, port: 8080, verdict: denied}
  - {from: default/frontend, to: default/backend, port: 8081, verdict: allowed}
  - {from: default/frontend, to: default/backend, icmp: 8, verdict: allowed}
