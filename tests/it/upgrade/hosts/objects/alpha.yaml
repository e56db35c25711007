# What only alpha has, because both clusters are in one network.
apiVersion: v1
kind: Service
metadata: {name: announced, annotations: {lbipam.cilium.io/ips: 192.168.50.200}}
spec:
  type: LoadBalancer
  selector: {app: far}
  sessionAffinity: ClientIP
  ports:
    - {name: tcp, port: 80, targetPort: 8080}
    - {name: udp, protocol: UDP, port: 80, targetPort: 8080}
---
apiVersion: cilium.io/v2
kind: CiliumLoadBalancerIPPool
metadata: {name: all}
spec: {blocks: [{start: 192.168.50.200, stop: 192.168.50.209}, {start: 198.51.100.1, stop: 198.51.100.1}]}
---
apiVersion: cilium.io/v2alpha1
kind: CiliumL2AnnouncementPolicy
metadata: {name: lan}
spec:
  loadBalancerIPs: true
  interfaces: [eth0]
  serviceSelector: {matchExpressions: [{key: io.kubernetes.service.name, operator: NotIn, values: [far, routed]}]}
