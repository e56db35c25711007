apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {namespace: default, name: policy}
spec:
  endpointSelector: {matchLabels: {app: backend}}
  ingress:
  - fromEndpoints: [{matchLabels: {io.cilium.k8s.policy.serviceaccount: web}}]
---
apiVersion: v1
kind: Pod
metadata: {namespace: default, name: twin, labels: {app: frontend}}
spec: {nodeName: h1, serviceAccountName: other}
---
apiVersion: causeway.io/v1alpha1
kind: PolicyTest
metadata: {name: service-account}
spec:
  cluster: c1
  flows:
  - {from: default/frontend, to: default/backend, port: 8080, verdict: allowed}
  - {from: default/twin, to: default/backend, port: 8080, verdict: denied}
