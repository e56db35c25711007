# What the hosts of both clusters have among their manifests.
apiVersion: v1
kind: Service
metadata: {name: far}
spec:
  type: LoadBalancer
  clusterIP: 10.96.0.2
  clusterIPs: [10.96.0.2, "fd96::2"]
  ipFamilies: [IPv4, IPv6]
  ipFamilyPolicy: RequireDualStack
  selector: {app: far}
  loadBalancerSourceRanges: [192.168.50.50/32]
  ports:
    - {name: tcp, port: 80, targetPort: 8080, nodePort: 30080}
    - {name: udp, protocol: UDP, port: 80, targetPort: 8080, nodePort: 30080}
status: {loadBalancer: {ingress: [{ip: 203.0.113.2}]}}
---
apiVersion: v1
kind: Service
metadata: {name: remote, annotations: {service.cilium.io/global: "true"}}
spec:
  clusterIP: 10.96.0.3
  selector: {app: remote}
  ports:
    - {name: tcp, port: 80, targetPort: 8080}
    - {name: udp, protocol: UDP, port: 80, targetPort: 8080}
---
# Its backend is a node, as that of Kubernetes' API server is.
apiVersion: v1
kind: Service
metadata: {name: api}
spec: {clusterIP: 10.96.0.1, ports: [{name: tcp, port: 443}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: api, labels: {kubernetes.io/service-name: api}}
addressType: IPv4
endpoints: [{addresses: [192.168.50.32]}]
ports: [{name: tcp, port: 8080}]
---
apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {name: db}
spec:
  endpointSelector: {matchLabels: {app: db}}
  ingress: [{fromEndpoints: [{matchLabels: {app: client}}]}]
---
apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {name: asker}
spec:
  endpointSelector: {matchLabels: {app: asker}}
  egress:
    - toCIDR: [192.168.50.51/32, "fd50::/120"]
      toPorts: [{ports: [{port: "53", protocol: ANY}], rules: {dns: [{matchName: allowed.test}]}}]
    - toFQDNs: [{matchName: allowed.test}]
