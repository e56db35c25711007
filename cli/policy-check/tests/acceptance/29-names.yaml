apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {namespace: default, name: policy}
spec:
  endpointSelector: {matchLabels: {app: frontend}}
  egress:
  - toEndpoints: [{matchLabels: {io.kubernetes.pod.namespace: kube-system, k8s-app: kube-dns}}]
    toPorts: [{ports: [{port: "53", protocol: ANY}], rules: {dns: [{matchPattern: "*.example.com"}]}}]
  - toFQDNs: [{matchPattern: "*.example.com"}]
    toPorts: [{ports: [{port: "443"}]}]
---
apiVersion: causeway.io/v1alpha1
kind: PolicyTest
metadata: {name: names}
spec:
  cluster: c1
  flows:
  - {from: default/frontend, to: kube-system/dns, port: 53, protocol: UDP, dns: api.example.com, verdict: allowed}
  - {from: default/frontend, to: api.example.com, port: 443, verdict: allowed}
  - {from: default/frontend, to: api.example.com, port: 80, verdict: denied}
  - {from: default/frontend, to: kube-system/dns, port: 53, protocol: UDP, dns: a.b.example.com, verdict: denied}
  - {from: default/frontend, to: kube-system/dns, port: 53, protocol: UDP, dns: evil.test, verdict: denied}
  - {from: default/frontend, to: 198.51.100.7, port: 443, verdict: denied}
  - {from: default/frontend, to: default/backend, port: 8080, verdict: denied}
