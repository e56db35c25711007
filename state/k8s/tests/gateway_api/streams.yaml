apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: inner}
spec: {controllerName: io.cilium/gateway-controller, parametersRef: {group: cilium.io, kind: CiliumGatewayClassConfig, name: ports, namespace: default}}
---
apiVersion: cilium.io/v2alpha1
kind: CiliumGatewayClassConfig
metadata: {name: ports}
spec:
  service: {type: NodePort, externalTrafficPolicy: Local, allocateLoadBalancerNodePorts: true}
  telemetry: {accessLogs: [{format: Text, text: "%DURATION%", targets: [TCP]}]}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: edge}
spec:
  gatewayClassName: inner
  listeners: [{name: tcp, port: 53, protocol: TCP}, {name: udp, port: 53, protocol: UDP}, {name: one, port: 80, protocol: TCP}, {name: two, port: 80, protocol: HTTP}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: TCPRoute
metadata: {name: tcp}
spec: {parentRefs: [{name: edge, port: 53}], rules: [{backendRefs: [{name: books, namespace: shop, port: 80, weight: 3}, {name: web, port: 82}]}]}
---
apiVersion: gateway.networking.k8s.io/v1alpha2
kind: UDPRoute
metadata: {name: udp}
spec: {parentRefs: [{name: edge}], rules: [{backendRefs: [{name: next, port: 53}]}]}
---
apiVersion: gateway.networking.k8s.io/v1
kind: ReferenceGrant
metadata: {name: books, namespace: shop}
spec: {from: [{group: gateway.networking.k8s.io, kind: TCPRoute, namespace: default}], to: [{group: "", kind: Service, name: books}]}
