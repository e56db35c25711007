apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {namespace: default, name: policy}
spec:
  endpointSelector: {matchLabels: {app: backend}}
  ingress: [{}]
---
apiVersion: causeway.io/v1alpha1
kind: PolicyTest
metadata: {name: empty-element}
spec:
  cluster: c1
  flows:
  - {from: default/frontend, to: default/backend, port: 8080, verdict: denied}
  - {from: 198.51.100.7, to: default/backend, port: 8080, verdict: denied}
  - {from: host, to: default/backend, port: 8080, verdict: allowed}
  - {from: default/backend, to: 198.51.100.7, port: 443, verdict: allowed}
