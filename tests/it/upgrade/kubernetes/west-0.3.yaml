# What west has since 0.3.0.
apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {name: web}
spec:
  endpointSelector: {matchLabels: {app: web}}
  ingress:
    - fromEntities: [ingress]
    - fromEndpoints: [{matchLabels: {app: client}}]
      toPorts: [{ports: [{port: "8000", protocol: TCP}], rules: {http: [{method: GET, path: /public}]}}]
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80, targetPort: 8000}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web, annotations: {ingress.cilium.io/loadbalancer-mode: shared}}
spec:
  ingressClassName: cilium
  rules: [{http: {paths: [{path: /public, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}}]
---
apiVersion: cilium.io/v2
kind: CiliumLoadBalancerIPPool
metadata: {name: door}
spec: {blocks: [{start: 203.0.113.9, stop: 203.0.113.9}]}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: door}
spec:
  gatewayClassName: cilium
  addresses: [{type: IPAddress, value: 203.0.113.9}]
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
