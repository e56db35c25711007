# Samples for fuzz.rs: kinds and forms that the manual has no example of.
apiVersion: v1
kind: List
items:
- apiVersion: v1
  kind: Service
  metadata: &web {name: web, namespace: shop, labels: &app {app: web}, annotations: {service.cilium.io/global: "true"}}
  spec:
    type: LoadBalancer
    clusterIPs: [10.96.0.1, "fd00::1"]
    externalIPs: [192.0.2.1]
    loadBalancerSourceRanges: [192.0.2.0/24]
    sessionAffinity: ClientIP
    sessionAffinityConfig: {clientIP: {timeoutSeconds: 10}}
    selector: *app
    ports: [{name: a, port: 80, targetPort: http, nodePort: 30080}, {name: b, port: 53, protocol: UDP}]
  status: {loadBalancer: {ingress: [{ip: 192.0.2.2}]}}
- apiVersion: discovery.k8s.io/v1
  kind: EndpointSlice
  metadata: {<<: *web, labels: {kubernetes.io/service-name: web}}
  addressType: IPv4
  endpoints: [{addresses: [10.1.0.1], conditions: {ready: true}, nodeName: n1, hints: {forZones: [{name: a}]}}]
  ports: [{name: a, port: 8080, protocol: TCP}]
- apiVersion: v1
  kind: Pod
  metadata: *web
  spec: {nodeName: n1, containers: [{name: a, ports: [{name: http, containerPort: 8080, hostPort: 80, hostIP: 192.0.2.3}]}]}
  status: {podIPs: [{ip: 10.1.0.1}]}
---
apiVersion: v1
kind: Node
metadata: {name: n1, labels: {topology.kubernetes.io/zone: a}}
spec: {podCIDRs: [10.1.0.0/24]}
status: {addresses: [{type: InternalIP, address: 192.0.2.3}]}
---
apiVersion: cilium.io/v2
kind: CiliumNode
metadata: {name: n1}
spec: {addresses: [{type: InternalIP, ip: 192.0.2.3}], ipam: {podCIDRs: [10.1.0.0/24]}}
---
apiVersion: cilium.io/v2
kind: CiliumIdentity
metadata: {name: "1000"}
security-labels: {"k8s:app": web}
---
apiVersion: cilium.io/v2
kind: CiliumEndpoint
metadata: {name: web, namespace: shop}
status: {identity: {id: 1000}, networking: {node: 192.0.2.3, addressing: [{ipv4: 10.1.0.1}]}}
---
apiVersion: multicluster.x-k8s.io/v1beta1
kind: ServiceImport
metadata: {name: web, namespace: shop}
spec: {type: ClusterSetIP, ips: [10.96.0.2], ports: [{port: 80, protocol: TCP}]}
---
apiVersion: cilium.io/v2
kind: CiliumCIDRGroup
metadata: {name: office, labels: {kind: office}}
spec: {externalCIDRs: [198.51.100.0/24, "2001:db8::/32"]}
---
apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {name: all, namespace: shop}
spec:
  description: |
    Several
    lines
  endpointSelector: {matchExpressions: [{key: app, operator: NotIn, values: [a, b]}]}
  ingress:
  - icmps: [{fields: [{type: 8, family: IPv4}]}]
  - toPorts: [{ports: [{port: "80", protocol: TCP}], rules: {http: [{method: GET, path: '/a{1,2}/\w+\Q.\E'}]}}]
  egress:
  - toCIDRSet: [{cidrGroupRef: office, except: [198.51.100.0/25]}, {cidr: 0.0.0.0/0, except: [10.0.0.0/8]}]
    toPorts: [{ports: [{port: "1001", endPort: 2022}, {port: http}]}]
  - toServices: [{k8sService: {serviceName: web, namespace: shop}}]
  - toFQDNs: [{matchPattern: "**.example.org"}]
