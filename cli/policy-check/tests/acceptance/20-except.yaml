apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {namespace: default, name: policy}
spec:
  endpointSelector: {matchLabels: {app: backend}}
  egress:
  - toCIDRSet: [{cidr: 198.51.100.0/24, except: [198.51.100.96/27]}]
---
apiVersion: causeway.io/v1alpha1
kind: PolicyTest
metadata: {name: except}
spec:
  cluster: c1
  flows:
  - {from: default/backend, to: 198.51.100.7, port: 8080, verdict: allowed}
  - {from: default/backend, to: 198.51.100.99, port: 8080, verdict: denied}
