apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {namespace: default, name: policy}
spec:
  endpointSelector: {matchLabels: {app: backend}}
  ingress:
  - fromEndpoints: [{matchLabels: {io.kubernetes.pod.namespace: prod, app: frontend}}]
---
apiVersion: causeway.io/v1alpha1
kind: PolicyTest
metadata: {name: other-namespace}
spec:
  cluster: c1
  flows:
  - {from: prod/frontend, to: default/backend, port: 8080, verdict: allowed}
  - {from: default/frontend, to: default/backend, port: 8080, verdict: denied}
