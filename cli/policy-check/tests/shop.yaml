# What `causeway policy test` makes of the ends of flows, and of requests.
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: Namespace, metadata: {name: shop, labels: {team: blue}}}
- {apiVersion: v1, kind: Node, metadata: {name: n1, labels: {role: edge}}, status: {addresses: [{type: InternalIP, address: 192.0.2.1}]}}
- {apiVersion: v1, kind: Node, metadata: {name: n2, labels: {role: edge}}, status: {addresses: [{type: InternalIP, address: 192.0.2.2}]}}
- {apiVersion: v1, kind: Node, metadata: {name: n3}, status: {addresses: [{type: InternalIP, address: 192.0.2.3}]}}
- {apiVersion: v1, kind: Pod, metadata: {namespace: shop, name: client, labels: {app: client}}, status: {podIP: 10.1.0.5}}
- {apiVersion: v1, kind: Pod, metadata: {namespace: kube-system, name: dns, labels: {k8s-app: kube-dns}}}
- {apiVersion: v1, kind: Pod, metadata: {namespace: shop, name: probe, labels: {app: client}}, spec: {nodeName: n3, hostNetwork: true}}
- apiVersion: v1
  kind: Pod
  metadata: {namespace: shop, name: client, labels: {app: client}, annotations: {causeway.io/cluster: west}}
- apiVersion: v1
  kind: Pod
  metadata: {namespace: shop, name: web-west, labels: {app: web}, annotations: {causeway.io/cluster: west}}
- apiVersion: v1
  kind: Pod
  metadata: {namespace: shop, name: web-old, labels: {app: web}}
  spec: {containers: [{name: web, ports: [{name: admin, containerPort: 9001}]}]}
- apiVersion: apps/v1
  kind: Deployment
  metadata: {namespace: shop, name: web}
  spec:
    template:
      metadata: {labels: {app: web}}
      spec: {nodeName: n1, containers: [{name: web, ports: [{name: admin, containerPort: 9000}]}]}
---
apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {namespace: shop, name: web}
spec:
  endpointSelector: {matchLabels: {app: web}}
  ingress:
  - fromEndpoints: [{matchLabels: {app: client}}]
    toPorts:
    - ports: [{port: "8080", protocol: TCP}, {port: admin}]
    - ports: [{port: "80", protocol: TCP}]
      rules: {http: [{method: GET, path: "/public(/.*)?", headers: ["X-A: 1"]}]}
  - fromEndpoints: [{matchLabels: {app: client}}]
    icmps: [{fields: [{type: EchoRequest}]}]
  - fromNodes: [{matchLabels: {role: edge}}]
  - fromEntities: [kube-apiserver]
    toPorts: [{ports: [{port: "8443"}]}]
  egress:
  - toEndpoints: [{matchLabels: {k8s:io.kubernetes.pod.namespace: kube-system}}]
    toPorts: [{ports: [{port: "53"}], rules: {dns: [{matchPattern: "*.example.com"}]}}]
  - toFQDNs: [{matchName: api.example.com}]
  - toCIDRSet: [{cidr: 203.0.113.0/24, except: [203.0.113.128/25]}]
---
apiVersion: cilium.io/v2
kind: CiliumClusterwideNetworkPolicy
metadata: {name: nodes}
spec: {nodeSelector: {matchLabels: {role: edge}}, ingress: [{fromEntities: [remote-node]}]}
---
apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {namespace: shop, name: broken, annotations: {causeway.io/expect: refused}}
spec: {endpointSelector: {}, egress: [{toFQDNs: [{matchName: "*"}]}]}
---
apiVersion: causeway.io/v1alpha1
kind: PolicyTest
metadata: {name: defaults}
spec:
  cluster: east
  flows:
  - {from: shop/client, to: shop/web, port: 8080, protocol: TCP, verdict: allowed}
  - {from: shop/client, to: shop/web, port: 8080, protocol: UDP, verdict: denied}
  - {from: 10.1.0.5, to: shop/web, port: 8080, verdict: allowed}
  - {from: 10.1.0.6, to: shop/web, port: 8080, verdict: denied}
  - {from: west/shop/client, to: shop/web, port: 8080, verdict: denied}
  - {from: kube-system/dns, to: shop/web-west, port: 8080, verdict: allowed}
  - {from: shop/client, to: shop/web, port: 9000, verdict: allowed}
  - {from: shop/client, to: shop/web, port: 9001, verdict: denied}
  - {from: shop/client, to: shop/web-old, port: 9001, verdict: allowed}
  - {from: shop/client, to: shop/web, icmp: 8, verdict: allowed}
  - {from: shop/client, to: shop/web, icmpv6: 128, verdict: denied}
  - {from: host, to: shop/web, port: 1, verdict: allowed}
  - {from: remote-node, to: shop/web, port: 1, verdict: denied}
  - {from: 192.0.2.2, to: shop/web, port: 1, verdict: allowed}
  - {from: "node:n3", to: shop/web, port: 1, verdict: denied}
  - {from: shop/probe, to: shop/web, port: 8080, verdict: denied}
  - {from: kube-apiserver, to: shop/web, port: 8443, verdict: allowed}
  - {from: shop/web, to: 203.0.113.7, port: 443, verdict: allowed}
  - {from: shop/web, to: 203.0.113.200, port: 443, verdict: denied}
  - {from: shop/web, to: api.example.com, port: 443, verdict: allowed}
  - {from: shop/web, to: www.example.com, port: 443, verdict: denied}
  - {from: shop/web, to: kube-system/dns, port: 53, protocol: UDP, dns: www.example.com, verdict: allowed}
  - {from: shop/web, to: kube-system/dns, port: 53, protocol: UDP, dns: www.example.org, verdict: denied}
  - {from: shop/client, to: shop/web, port: 80, verdict: allowed}
  - {from: shop/client, to: shop/web, port: 80, http: {path: /public/a, headers: {x-a: "1"}}, verdict: allowed}
  - {from: shop/client, to: shop/web, port: 80, http: {path: /public/a}, verdict: denied}
  - {from: shop/client, to: shop/web, port: 80, http: {method: PUT, path: /public, headers: {X-A: "1"}}, verdict: denied}
  - {from: shop/client, to: "node:n2", port: 22, verdict: allowed}
---
apiVersion: causeway.io/v1alpha1
kind: PolicyTest
metadata: {name: options}
spec:
  cluster: east
  defaultLocalCluster: false
  hostFirewall: true
  flows:
  - {from: west/shop/client, to: shop/web, port: 8080, verdict: allowed}
  - {from: shop/client, to: "node:n2", port: 22, verdict: denied}
  - {from: shop/client, to: "node:n3", port: 22, verdict: allowed}
  - {from: "node:n3", to: "node:n2", port: 22, verdict: allowed}
