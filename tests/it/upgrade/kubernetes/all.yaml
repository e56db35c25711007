# What both clusters have.
apiVersion: v1
kind: Service
metadata: {name: far}
spec:
  type: NodePort
  clusterIPs: [10.96.0.2, "fd96::2"]
  clusterIP: 10.96.0.2
  ipFamilyPolicy: RequireDualStack
  selector: {app: far}
  ports:
    - {name: tcp, port: 80, targetPort: 8080, nodePort: 30081}
    - {name: udp, protocol: UDP, port: 80, targetPort: 8080, nodePort: 30081}
---
apiVersion: v1
kind: Service
metadata: {name: remote, annotations: {service.cilium.io/global: "true", service.cilium.io/affinity: remote}}
spec:
  clusterIP: 10.96.0.3
  selector: {app: far}
  ports:
    - {name: tcp, port: 80, targetPort: 8080}
    - {name: udp, protocol: UDP, port: 80, targetPort: 8080}
---
apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {name: db}
spec:
  endpointSelector: {matchLabels: {app: db}}
  ingress: [{fromEndpoints: [{matchLabels: {app: client}}]}]
