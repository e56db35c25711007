# Every case has these.
{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {ports: [{name: http, port: 80}, {name: h2c, port: 81, appProtocol: kubernetes.io/h2c}, {name: tls, port: 443}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: next}, spec: {ports: [{name: http, port: 80}, {name: dns, port: 53, protocol: UDP}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: books, namespace: shop}, spec: {ports: [{port: 80}]}}
---
{apiVersion: multicluster.x-k8s.io/v1alpha1, kind: ServiceImport, metadata: {name: everywhere}, spec: {type: ClusterSetIP, ips: [10.96.9.9], ports: [{port: 80}]}}
