apiVersion: cilium.io/v2
kind: CiliumClusterwideNetworkPolicy
metadata: {name: policy}
spec:
  endpointSelector: {matchLabels: {app: backend}}
  ingress:
  - fromEndpoints: [{}]
---
apiVersion: causeway.io/v1alpha1
kind: PolicyTest
metadata: {name: clusterwide-every-cluster}
spec:
  cluster: c1
  defaultLocalCluster: false
  flows:
  - {from: default/frontend, to: default/backend, port: 8080, verdict: allowed}
  - {from: default/frontend-c2, to: default/backend, port: 8080, verdict: allowed}
  - {from: 198.51.100.7, to: default/backend, port: 8080, verdict: denied}
  - {from: remote-node, to: default/backend, port: 8080, verdict: denied}
