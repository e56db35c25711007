apiVersion: v2
name: causeway
description: Cilium's etcd mode and ClusterMesh, in Rust
type: application
version: 0.4.0
appVersion: 0.4.0
kubeVersion: ">= 1.31.0-0"
