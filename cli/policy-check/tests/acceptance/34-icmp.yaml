apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {namespace: default, name: policy}
spec:
  endpointSelector: {matchLabels: {app: backend}}
  ingress:
  - fromEndpoints: [{matchLabels: {app: frontend}}]
    icmps: [{fields: [{family: IPv4, type: 8}]}]
---
apiVersion: causeway.io/v1alpha1
kind: PolicyTest
metadata: {name: icmp}
spec:
  cluster: c1
  flows:
  - {from: default/frontend, to: default/backend, icmp: 8, verdict: allowed}
  - {from: default/frontend, to: default/backend, port: 8080, verdict: denied}
