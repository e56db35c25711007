# What is applied to a cluster of 0.3.0 with native routing.
apiVersion: v1
kind: Service
metadata: {name: routed, labels: {advertise: bgp}, annotations: {lbipam.cilium.io/ips: 198.51.100.1}}
spec:
  type: LoadBalancer
  selector: {app: far}
  ports:
    - {name: tcp, port: 80, targetPort: 8080}
    - {name: udp, protocol: UDP, port: 80, targetPort: 8080}
---
apiVersion: cilium.io/v2
kind: CiliumBGPClusterConfig
metadata: {name: rack}
spec:
  nodeSelector: {matchLabels: {kubernetes.io/hostname: a1}}
  bgpInstances:
    - name: main
      localASN: 65001
      peers: [{name: router, peerASN: 65000, peerAddress: 192.168.50.53, peerConfigRef: {name: router}}]
---
apiVersion: cilium.io/v2
kind: CiliumBGPPeerConfig
metadata: {name: router}
spec:
  gracefulRestart: {enabled: true}
  bfd: {enabled: true, transmitIntervalMilliseconds: 1000, receiveIntervalMilliseconds: 1000}
  families: [{afi: ipv4, safi: unicast, advertisements: {}}]
---
apiVersion: cilium.io/v2
kind: CiliumBGPAdvertisement
metadata: {name: routed}
spec:
  advertisements:
    - {advertisementType: Service, service: {addresses: [LoadBalancerIP]}, selector: {matchLabels: {advertise: bgp}}}
---
apiVersion: cilium.io/v2
kind: CiliumLocalRedirectPolicy
metadata: {name: near}
spec:
  redirectFrontend:
    addressMatcher:
      ip: 192.0.2.10
      toPorts: [{name: tcp, port: "80", protocol: TCP}, {name: udp, port: "80", protocol: UDP}]
  redirectBackend:
    localEndpointSelector: {matchLabels: {app: near}}
    toPorts: [{name: tcp, port: "8080", protocol: TCP}, {name: udp, port: "8080", protocol: UDP}]
  skipRedirectFromBackend: true
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: door}
spec:
  gatewayClassName: cilium
  addresses: [{type: IPAddress, value: 192.168.50.202}]
  listeners: [{name: tcp, port: 80, protocol: TCP}, {name: udp, port: 80, protocol: UDP}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: TCPRoute
metadata: {name: far}
spec: {parentRefs: [{name: door}], rules: [{backendRefs: [{name: far, port: 80}]}]}
---
apiVersion: gateway.networking.k8s.io/v1
kind: UDPRoute
metadata: {name: far}
spec: {parentRefs: [{name: door}], rules: [{backendRefs: [{name: far, port: 80}]}]}
