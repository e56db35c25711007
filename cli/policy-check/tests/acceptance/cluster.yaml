# The objects of every case: cluster c1, and c2 that is meshed with it.
apiVersion: v1
kind: Pod
metadata: {namespace: default, name: frontend, labels: {app: frontend}}
spec: {nodeName: h1, serviceAccountName: web}
---
apiVersion: v1
kind: Pod
metadata: {namespace: prod, name: frontend, labels: {app: frontend}}
spec: {nodeName: h1}
---
apiVersion: v1
kind: Pod
metadata: {namespace: default, name: frontend-c2, labels: {app: frontend}, annotations: {causeway.io/cluster: c2}}
spec: {nodeName: h3}
---
apiVersion: v1
kind: Pod
metadata: {namespace: default, name: backend, labels: {app: backend}}
spec:
  nodeName: h1
  containers: [{name: main, ports: [{name: http, containerPort: 8080}, {containerPort: 8081}]}]
---
apiVersion: v1
kind: Pod
metadata: {namespace: prod, name: backend-c2, labels: {app: backend}, annotations: {causeway.io/cluster: c2}}
spec: {nodeName: h3}
---
apiVersion: v1
kind: Pod
metadata: {namespace: kube-system, name: dns, labels: {k8s-app: kube-dns}}
spec: {nodeName: h1}
---
apiVersion: v1
kind: Node
metadata: {name: h3, annotations: {causeway.io/cluster: c2}}
status: {addresses: [{type: InternalIP, address: 192.168.2.3}]}
