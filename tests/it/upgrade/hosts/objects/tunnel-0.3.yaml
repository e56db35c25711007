# What is applied to a cluster of 0.3.0 with the tunnel.
apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {name: vault}
spec:
  endpointSelector: {matchLabels: {app: vault}}
  ingress: [{fromEndpoints: [{matchLabels: {app: client}}], authentication: {mode: required}}]
---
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
metadata:
  name: web
  annotations: {ingress.cilium.io/loadbalancer-mode: dedicated, lbipam.cilium.io/ips: 192.168.50.201}
spec:
  ingressClassName: cilium
  rules: [{http: {paths: [{path: /public, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}}]
