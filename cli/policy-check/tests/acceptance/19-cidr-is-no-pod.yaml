apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {namespace: default, name: policy}
spec:
  endpointSelector: {matchLabels: {app: backend}}
  ingress:
  - fromCIDR: [10.0.0.0/8]
---
apiVersion: v1
kind: Pod
metadata: {namespace: default, name: inside, labels: {app: inside}}
spec: {nodeName: h1}
status: {podIP: 10.1.0.7}
---
apiVersion: causeway.io/v1alpha1
kind: PolicyTest
metadata: {name: cidr-is-no-pod}
spec:
  cluster: c1
  flows:
  - {from: default/frontend, to: default/backend, port: 8080, verdict: denied}
  - {from: default/inside, to: default/backend, port: 8080, verdict: denied}
  - {from: 10.200.0.5, to: default/backend, port: 8080, verdict: allowed}
