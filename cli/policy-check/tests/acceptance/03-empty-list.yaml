apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {namespace: default, name: policy, annotations: {causeway.io/expect: refused}}
spec:
  endpointSelector: {matchLabels: {app: backend}}
  ingress: []
---
apiVersion: causeway.io/v1alpha1
kind: PolicyTest
metadata: {name: empty-list}
spec:
  cluster: c1
  flows:
  - {from: default/frontend, to: default/backend, port: 8080, verdict: allowed}
