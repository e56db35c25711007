apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {namespace: default, name: policy}
spec:
  endpointSelector: {matchLabels: {app: backend}}
  ingress:
  - fromEndpoints: [{matchLabels: {app: frontend}}]
    toPorts: [{ports: [{port: "8080", protocol: TCP}]}]
---
apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {namespace: default, name: out}
spec:
  endpointSelector: {matchLabels: {app: frontend}}
  egress:
  - toEndpoints: [{matchLabels: {io.kubernetes.pod.namespace: kube-system, k8s-app: kube-dns}}]
---
apiVersion: causeway.io/v1alpha1
kind: PolicyTest
metadata: {name: both-sides}
spec:
  cluster: c1
  flows:
  - {from: default/frontend, to: default/backend, port: 8080, verdict: denied}
  - {from: default/frontend, to: kube-system/dns, port: 53, protocol: UDP, verdict: allowed}
