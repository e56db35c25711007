apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {namespace: default, name: policy}
spec:
  podSelector: {matchLabels: {app: backend}}
  ingress:
  - from: [{namespaceSelector: {}}]
---
apiVersion: causeway.io/v1alpha1
kind: PolicyTest
metadata: {name: kubernetes-namespaces}
spec:
  cluster: c1
  flows:
  - {from: default/frontend, to: default/backend, port: 8080, verdict: allowed}
  - {from: prod/frontend, to: default/backend, port: 8080, verdict: allowed}
  - {from: kube-system/dns, to: default/backend, port: 8080, verdict: allowed}
  - {from: 198.51.100.7, to: default/backend, port: 8080, verdict: denied}
  - {from: default/frontend-c2, to: default/backend, port: 8080, verdict: denied}
