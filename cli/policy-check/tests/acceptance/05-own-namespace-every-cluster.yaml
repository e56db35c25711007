apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {namespace: default, name: policy}
spec:
  endpointSelector: {matchLabels: {app: backend}}
  ingress:
  - fromEndpoints: [{}]
---
apiVersion: causeway.io/v1alpha1
kind: PolicyTest
metadata: {name: own-namespace-every-cluster}
spec:
  cluster: c1
  defaultLocalCluster: false
  flows:
  - {from: default/frontend, to: default/backend, port: 8080, verdict: allowed}
  - {from: default/frontend-c2, to: default/backend, port: 8080, verdict: allowed}
  - {from: prod/frontend, to: default/backend, port: 8080, verdict: denied}
