apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {namespace: default, name: policy}
spec:
  endpointSelector: {matchLabels: {app: frontend}}
  egress:
  - toEndpoints:
    - matchLabels: {app: backend, io.kubernetes.pod.namespace: prod, io.cilium.k8s.policy.cluster: c2}
---
apiVersion: causeway.io/v1alpha1
kind: PolicyTest
metadata: {name: other-cluster}
spec:
  cluster: c1
  flows:
  - {from: default/frontend, to: prod/backend-c2, port: 8080, verdict: allowed}
  - {from: default/frontend, to: default/backend, port: 8080, verdict: denied}
