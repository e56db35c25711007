# The objects that state/wire/testdata/apiserver-mode.txt was made of, as far as they can be told from it. What its services know and
# its endpoint slices do not say (zones, host names, IPv6) is in slices called more.
apiVersion: cilium.io/v2
kind: CiliumNode
metadata:
  name: east-node-0
  labels: {"kubernetes.io/hostname": "east-node-0", "topology.kubernetes.io/zone": "z0"}
spec:
  addresses:
  - {type: InternalIP, ip: "172.18.0.1"}
  - {type: CiliumInternalIP, ip: "10.2.0.1"}
  bootid: cdc8c655-0000-4000-8000-e22c9b2d53cf
  health: {"ipv4": "10.2.0.2"}
  ipam:
    podCIDRs: ["10.2.0.0/24"]
---
apiVersion: cilium.io/v2
kind: CiliumNode
metadata:
  name: east-node-1
  labels: {"kubernetes.io/hostname": "east-node-1", "topology.kubernetes.io/zone": "z1"}
spec:
  addresses:
  - {type: InternalIP, ip: "172.18.0.2"}
  - {type: CiliumInternalIP, ip: "10.2.1.1"}
  - {type: InternalIP, ip: "fd00:2::2"}
  - {type: CiliumInternalIP, ip: "fd10:2:1::1"}
  bootid: fab90333-0000-4000-8000-4480ea95c518
  health: {"ipv4": "10.2.1.2", "ipv6": "fd10:2:1::2"}
  ipam:
    podCIDRs: ["10.2.1.0/24", "fd10:2:1::/64"]
---
apiVersion: cilium.io/v2
kind: CiliumNode
metadata:
  name: east-node-2
  labels: {"kubernetes.io/hostname": "east-node-2", "topology.kubernetes.io/zone": "z2"}
  annotations: {"network.cilium.io/wg-pub-key": "bm90IGEgcmVhbCB3aXJlZ3VhcmQgcHVibGljIGtleSE="}
spec:
  addresses:
  - {type: InternalIP, ip: "172.18.0.3"}
  - {type: CiliumInternalIP, ip: "10.2.2.1"}
  bootid: 7ab82646-0000-4000-8000-5aaa3dc428c7
  encryption: {key: 255}
  health: {"ipv4": "10.2.2.2"}
  ingress: {"ipv4": "10.2.2.3"}
  ipam:
    podCIDRs: ["10.2.2.0/24"]
    pools:
      allocated:
      - {pool: more, cidrs: ["100.66.2.0/26"]}
---
apiVersion: cilium.io/v2
kind: CiliumIdentity
metadata:
  name: "138054"
security-labels:
  k8s:app: "app-0"
  k8s:io.cilium.k8s.namespace.labels.kubernetes.io/metadata.name: "shop"
  k8s:io.cilium.k8s.policy.cluster: "east"
  k8s:io.cilium.k8s.policy.serviceaccount: "sa-0"
  k8s:io.kubernetes.pod.namespace: "shop"
---
apiVersion: cilium.io/v2
kind: CiliumIdentity
metadata:
  name: "138630"
security-labels:
  k8s:app: "app-1"
  k8s:empty: ""
  k8s:io.cilium.k8s.namespace.labels.kubernetes.io/metadata.name: "bank"
  k8s:io.cilium.k8s.policy.cluster: "east"
  k8s:io.cilium.k8s.policy.serviceaccount: "sa-1"
  k8s:io.kubernetes.pod.namespace: "bank"
---
apiVersion: cilium.io/v2
kind: CiliumIdentity
metadata:
  name: "146703"
security-labels:
  k8s:app: "app-2"
  k8s:io.cilium.k8s.namespace.labels.kubernetes.io/metadata.name: "kube-system"
  k8s:io.cilium.k8s.policy.cluster: "east"
  k8s:io.cilium.k8s.policy.serviceaccount: "sa-3"
  k8s:io.kubernetes.pod.namespace: "kube-system"
  k8s:zzz: "last"
---
apiVersion: cilium.io/v2
kind: CiliumIdentity
metadata:
  name: "151127"
security-labels:
  k8s:app: "app-2"
  k8s:app.kubernetes.io/part-of: "suite"
  k8s:io.cilium.k8s.namespace.labels.kubernetes.io/metadata.name: "default"
  k8s:io.cilium.k8s.policy.cluster: "east"
  k8s:io.cilium.k8s.policy.serviceaccount: "sa-2"
  k8s:io.kubernetes.pod.namespace: "default"
---
apiVersion: cilium.io/v2
kind: CiliumIdentity
metadata:
  name: "153689"
security-labels:
  k8s:app: "app-4"
  k8s:io.cilium.k8s.namespace.labels.kubernetes.io/metadata.name: "shop"
  k8s:io.cilium.k8s.policy.cluster: "east"
  k8s:io.cilium.k8s.policy.serviceaccount: "sa-4"
  k8s:io.kubernetes.pod.namespace: "shop"
---
apiVersion: cilium.io/v2
kind: CiliumIdentity
metadata:
  name: "156017"
security-labels:
  k8s:app: "app-5"
  k8s:io.cilium.k8s.namespace.labels.kubernetes.io/metadata.name: "bank"
  k8s:io.cilium.k8s.policy.cluster: "east"
  k8s:io.cilium.k8s.policy.serviceaccount: "sa-0"
  k8s:io.kubernetes.pod.namespace: "bank"
---
apiVersion: cilium.io/v2
kind: CiliumEndpoint
metadata: {name: pod-0-0, namespace: shop}
status:
  identity: {id: 138054}
  networking: {addressing: [{ipv4: "10.2.0.10"}], node: "172.18.0.1"}
  service-account: sa-0
---
apiVersion: cilium.io/v2
kind: CiliumEndpoint
metadata: {name: pod-0-1, namespace: bank}
status:
  identity: {id: 138630}
  networking: {addressing: [{ipv4: "10.2.0.11"}], node: "172.18.0.1"}
  service-account: sa-1
---
apiVersion: cilium.io/v2
kind: CiliumEndpoint
metadata: {name: pod-0-2, namespace: default}
status:
  identity: {id: 151127}
  networking: {addressing: [{ipv4: "10.2.0.12"}], node: "172.18.0.1"}
  service-account: sa-2
---
apiVersion: cilium.io/v2
kind: CiliumEndpoint
metadata: {name: pod-0-3, namespace: kube-system}
status:
  identity: {id: 146703}
  networking: {addressing: [{ipv4: "10.2.0.13"}], node: "172.18.0.1"}
  service-account: sa-3
---
apiVersion: cilium.io/v2
kind: CiliumEndpoint
metadata: {name: pod-0-4, namespace: shop}
status:
  identity: {id: 153689}
  networking: {addressing: [{ipv4: "10.2.0.14"}], node: "172.18.0.1"}
  service-account: sa-4
---
apiVersion: cilium.io/v2
kind: CiliumEndpoint
metadata: {name: pod-1-0, namespace: bank}
status:
  identity: {id: 156017}
  networking: {addressing: [{ipv4: "10.2.1.10"}], node: "172.18.0.2"}
  service-account: sa-0
---
apiVersion: cilium.io/v2
kind: CiliumEndpoint
metadata: {name: pod-1-1, namespace: bank}
status:
  identity: {id: 156017}
  networking: {addressing: [{ipv4: "10.2.1.11"}], node: "172.18.0.2"}
  service-account: sa-0
---
apiVersion: cilium.io/v2
kind: CiliumEndpoint
metadata: {name: pod-1-2, namespace: shop}
status:
  identity: {id: 153689}
  networking: {addressing: [{ipv4: "10.2.1.12"}], node: "172.18.0.2"}
  service-account: sa-4
---
apiVersion: cilium.io/v2
kind: CiliumEndpoint
metadata: {name: pod-1-4, namespace: shop}
status:
  identity: {id: 138054}
  networking: {addressing: [{ipv4: "10.2.1.14"}], node: "172.18.0.2"}
  service-account: sa-0
---
apiVersion: cilium.io/v2
kind: CiliumEndpoint
metadata: {name: pod-1-3, namespace: default}
status:
  identity: {id: 151127}
  networking: {addressing: [{ipv6: "fd10:2:1::103"}], node: "172.18.0.2"}
  service-account: sa-2
---
apiVersion: cilium.io/v2alpha1
kind: CiliumEndpointSlice
metadata: {name: ces-default}
namespace: default
endpoints:
- name: pod-2-0
  id: 151127
  encryption: {key: 255}
  networking: {addressing: [{ipv4: "10.2.2.10"}], node: "172.18.0.3"}
  service-account: sa-2
---
apiVersion: cilium.io/v2alpha1
kind: CiliumEndpointSlice
metadata: {name: ces-kube-system}
namespace: kube-system
endpoints:
- name: pod-2-1
  id: 146703
  encryption: {key: 255}
  networking: {addressing: [{ipv4: "10.2.2.11"}], node: "172.18.0.3"}
  service-account: sa-3
---
apiVersion: cilium.io/v2alpha1
kind: CiliumEndpointSlice
metadata: {name: ces-shop}
namespace: shop
endpoints:
- name: pod-2-2
  id: 138054
  encryption: {key: 255}
  networking: {addressing: [{ipv4: "10.2.2.12"}], node: "172.18.0.3"}
  service-account: sa-0
- name: pod-2-3
  id: 153689
  encryption: {key: 255}
  networking: {addressing: [{ipv4: "10.2.2.13"}], node: "172.18.0.3"}
  service-account: sa-4
---
apiVersion: cilium.io/v2alpha1
kind: CiliumEndpointSlice
metadata: {name: ces-bank}
namespace: bank
endpoints:
- name: pod-2-4
  id: 138630
  encryption: {key: 255}
  networking: {addressing: [{ipv4: "10.2.2.14"}], node: "172.18.0.3"}
  service-account: sa-1
---
apiVersion: v1
kind: Service
metadata:
  name: svc-1
  namespace: bank
  labels: {"team": "t1"}
  annotations: {service.cilium.io/global: "true"}
spec:
  clusterIP: "10.96.0.2"
  ports: [{name: "", port: 80, targetPort: 8080, protocol: TCP}]
  selector: {"app": "app-1"}
  sessionAffinity: None
  ipFamilies: [IPv4]
  internalTrafficPolicy: Cluster
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata:
  name: svc-1-a1b2c
  namespace: bank
  labels: {kubernetes.io/service-name: svc-1}
addressType: IPv4
ports: [{name: "", port: 8080, protocol: TCP}]
endpoints:
- addresses: ["10.2.1.12"]
  conditions: {ready: true, serving: true, terminating: false}
- addresses: ["10.2.1.14"]
  conditions: {ready: true, serving: true, terminating: false}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata:
  name: svc-1-more-ipv6
  namespace: bank
  labels: {kubernetes.io/service-name: svc-1}
addressType: IPv6
ports: [{name: "", port: 8080, protocol: TCP}]
endpoints:
- addresses: ["fd10:2:1::103"]
  conditions: {ready: true, serving: true, terminating: false}
---
apiVersion: v1
kind: Service
metadata:
  name: svc-2
  namespace: default
  labels: {"team": "t2"}
  annotations: {service.cilium.io/global: "true"}
spec:
  clusterIP: "10.96.0.3"
  ports: [{name: "dns", port: 80, targetPort: 8080, protocol: UDP}]
  selector: {"app": "app-2"}
  sessionAffinity: None
  ipFamilies: [IPv4]
  internalTrafficPolicy: Cluster
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata:
  name: svc-2-a1b2c
  namespace: default
  labels: {kubernetes.io/service-name: svc-2}
addressType: IPv4
ports: [{name: "dns", port: 8080, protocol: UDP}]
endpoints:
- addresses: ["10.2.0.10"]
  conditions: {ready: true, serving: true, terminating: false}
- addresses: ["10.2.0.11"]
  conditions: {ready: true, serving: true, terminating: false}
- addresses: ["10.2.2.14"]
  conditions: {ready: true, serving: true, terminating: false}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata:
  name: svc-2-more-ipv4
  namespace: default
  labels: {kubernetes.io/service-name: svc-2}
addressType: IPv4
ports: [{name: "dns", port: 8080, protocol: UDP}]
endpoints:
- addresses: ["10.2.0.10"]
  conditions: {ready: true, serving: true, terminating: false}
  zone: z0
  hints: {forZones: [{"name": "z0"}]}
- addresses: ["10.2.0.11"]
  conditions: {ready: true, serving: true, terminating: false}
  zone: z0
  hints: {forZones: [{"name": "z0"}]}
- addresses: ["10.2.2.14"]
  conditions: {ready: true, serving: true, terminating: false}
  zone: z2
  hints: {forZones: [{"name": "z2"}]}
---
apiVersion: v1
kind: Service
metadata:
  name: svc-3
  namespace: kube-system
  labels: {"team": "t3"}
  annotations: {service.cilium.io/global: "true"}
spec:
  clusterIP: "None"
  ports: [{name: "http", port: 80, targetPort: 8080, protocol: TCP}]
  selector: {"app": "app-3"}
  sessionAffinity: None
  ipFamilies: [IPv4]
  internalTrafficPolicy: Cluster
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata:
  name: svc-3-a1b2c
  namespace: kube-system
  labels: {kubernetes.io/service-name: svc-3}
addressType: IPv4
ports: [{name: "http", port: 8080, protocol: TCP}]
endpoints:
- addresses: ["10.2.1.11"]
  conditions: {ready: true, serving: true, terminating: false}
- addresses: ["10.2.1.12"]
  conditions: {ready: true, serving: true, terminating: false}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata:
  name: svc-3-more-ipv4
  namespace: kube-system
  labels: {kubernetes.io/service-name: svc-3}
addressType: IPv4
ports: [{name: "http", port: 8080, protocol: TCP}]
endpoints:
- addresses: ["10.2.1.11"]
  conditions: {ready: true, serving: true, terminating: false}
  hostname: pod-1-1
- addresses: ["10.2.1.12"]
  conditions: {ready: true, serving: true, terminating: false}
  hostname: pod-1-2
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata:
  name: svc-3-more-ipv6
  namespace: kube-system
  labels: {kubernetes.io/service-name: svc-3}
addressType: IPv6
ports: [{name: "http", port: 8080, protocol: TCP}]
endpoints:
- addresses: ["fd10:2:1::103"]
  conditions: {ready: true, serving: true, terminating: false}
  hostname: pod-1-3
---
apiVersion: v1
kind: Service
metadata:
  name: svc-0
  namespace: shop
  labels: {"team": "t0"}
  annotations: {service.cilium.io/global: "true"}
spec:
  clusterIP: "10.96.0.1"
  ports: [{name: "http", port: 80, targetPort: 8080, protocol: TCP}]
  selector: {"app": "app-0"}
  sessionAffinity: None
  ipFamilies: [IPv4]
  internalTrafficPolicy: Cluster
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata:
  name: svc-0-a1b2c
  namespace: shop
  labels: {kubernetes.io/service-name: svc-0}
addressType: IPv4
ports: [{name: "http", port: 8080, protocol: TCP}]
endpoints:
- addresses: ["10.2.0.10"]
  conditions: {ready: true, serving: true, terminating: false}
- addresses: ["10.2.0.11"]
  conditions: {ready: true, serving: true, terminating: false}
- addresses: ["10.2.0.12"]
  conditions: {ready: true, serving: true, terminating: false}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata:
  name: svc-0-more-ipv4
  namespace: shop
  labels: {kubernetes.io/service-name: svc-0}
addressType: IPv4
ports: [{name: "http", port: 8080, protocol: TCP}]
endpoints:
- addresses: ["10.2.0.10"]
  conditions: {ready: true, serving: true, terminating: false}
  zone: z0
  hints: {forZones: [{"name": "z0"}]}
- addresses: ["10.2.0.11"]
  conditions: {ready: true, serving: true, terminating: false}
  zone: z0
  hints: {forZones: [{"name": "z0"}]}
- addresses: ["10.2.0.12"]
  conditions: {ready: true, serving: true, terminating: false}
  zone: z0
  hints: {forZones: [{"name": "z0"}]}
---
apiVersion: multicluster.x-k8s.io/v1beta1
kind: ServiceExport
metadata:
  name: svc-2
  namespace: default
  creationTimestamp: "2026-01-02T03:04:05Z"
spec:
  exportedLabels: {"tier": "web"}
  exportedAnnotations: {"owner": "x"}
---
apiVersion: multicluster.x-k8s.io/v1beta1
kind: ServiceExport
metadata:
  name: svc-0
  namespace: shop
  creationTimestamp: "2026-01-02T03:04:05Z"
spec:
  exportedLabels: {"tier": "web"}
  exportedAnnotations: {"owner": "x"}
