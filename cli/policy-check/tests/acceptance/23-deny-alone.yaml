apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {namespace: default, name: deny}
spec:
  endpointSelector: {matchLabels: {app: backend}}
  enableDefaultDeny: {ingress: false}
  ingressDeny:
  - fromCIDR: [198.51.100.7/32]
---
apiVersion: causeway.io/v1alpha1
kind: PolicyTest
metadata: {name: deny-alone}
spec:
  cluster: c1
  flows:
  - {from: 198.51.100.7, to: default/backend, port: 8080, verdict: denied}
  - {from: 198.51.100.99, to: default/backend, port: 8080, verdict: allowed}
  - {from: default/frontend, to: default/backend, port: 8080, verdict: allowed}
