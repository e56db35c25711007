{{/* How processes reach the store of this cluster, and those of others. */}}

{{/* Whether our own store tells its clients its members' addresses, in the ConfigMap causeway-store-address. */}}
{{- define "causeway.storeAnnounces" }}{{ if not (or .Values.etcd.enabled .Values.store.address) }}true{{ end }}{{ end }}

{{/* The node that the running release keeps its store on, if it names one. */}}
{{- define "causeway.storePinnedTo" }}
{{- lookup "apps/v1" "Deployment" .Release.Namespace "causeway-store" | dig "spec" "template" "spec" "nodeName" "" }}
{{- end }}

{{/* The names of the Nodes that have store.address, as a JSON list. */}}
{{- define "causeway.nodesWithStoreAddress" }}
{{- $names := list }}
{{- range $node := (lookup "v1" "Node" "" "").items }}
  {{- range dig "status" "addresses" list $node }}
    {{- if eq .address $.Values.store.address }}{{ $names = append $names $node.metadata.name }}{{ end }}
  {{- end }}
{{- end }}
{{- toJson $names }}
{{- end }}

{{/* The node of a store that does not move; nothing for one that does. A store with a given address has one member. */}}
{{- define "causeway.storeNode" }}
{{- $name := .Values.store.nodeName }}
{{- with .Values.store.address }}
  {{- $name = $name | default (include "causeway.storePinnedTo" $) | default (include "causeway.nodesWithStoreAddress" $ | fromJsonArray | first) }}
  {{- $name = required "cannot find the node that has store.address: set store.nodeName and store.address, or neither" $name }}
{{- end }}
{{- $name }}
{{- end }}

{{/* The client file of this cluster's store. */}}
{{- define "causeway.storeClient" }}
{{- if .Values.etcd.enabled -}}
{{- if not .Values.etcd.endpoints }}{{ fail "etcd.enabled needs etcd.endpoints, such as [https://192.0.2.1:2379]" }}{{ end -}}
endpoints: {{ toJson .Values.etcd.endpoints }}
{{- else -}}
endpoints: ["https://causeway-store:{{ .Values.store.port }}"]
{{- with .Values.store.address }}
cilium-host-aliases: [{hostname: causeway-store, ips: [{{ quote . }}]}]
{{- else }}
{{- $running := lookup "v1" "ConfigMap" $.Release.Namespace "causeway-store-client" | dig "data" "client.yaml" "" }}
{{- /* Pods of 0.2.0 get this file long before they are replaced, and must be able to start again with it. */}}
{{- with regexFind "cilium-host-aliases: .*" $running }}
# The first line is for release 0.2.0. Later ones read the second, which wins.
{{ . }}
#+causeway address-file: /etc/causeway/announced/store.address
{{- else }}
address-file: /etc/causeway/announced/store.address
{{- end }}
{{- end }}
{{- end }}
{{- if or .Values.etcd.ssl (not .Values.etcd.enabled) }}
trusted-ca-file: /etc/causeway/store/ca.crt
cert-file: /etc/causeway/store/tls.crt
key-file: /etc/causeway/store/tls.key
{{- end }}
{{- end }}

{{/* The remote clusters as a JSON object, by name. */}}
{{- define "causeway.remoteClusters" }}
{{- $found := dict }}
{{- range $key, $cluster := ternary .Values.clustermesh.config.clusters list .Values.clustermesh.config.enabled }}
  {{- $name := ternary $key $cluster.name (kindIs "string" $key) | required "each of clustermesh.config.clusters needs a name" }}
  {{- if and (dig "enabled" true $cluster) (ne $name $.Values.cluster.name) }}{{ $_ := set $found $name $cluster }}{{ end }}
{{- end }}
{{- toJson $found }}
{{- end }}

{{- define "causeway.hasMirror" }}
{{- if and .Values.clustermesh.useAPIServer .Values.clustermesh.apiserver.kvstoremesh.enabled }}true{{ end }}
{{- end }}

{{- define "causeway.storeMount" -}}
- {name: store, mountPath: /etc/causeway/store, readOnly: true}
{{- end }}

{{- define "causeway.storeVolume" -}}
- name: store
  projected:
    {{- /* 0400, which parsers of YAML 1.2 would take for a decimal number. */}}
    defaultMode: 256
    sources:
      - configMap: {name: causeway-store-client}
      {{- if not .Values.etcd.enabled }}
      - secret: {name: causeway-store-client-cert}
      {{- else if .Values.etcd.ssl }}
      - secret:
          name: cilium-etcd-secrets
          items: [{key: etcd-client-ca.crt, path: ca.crt}, {key: etcd-client.crt, path: tls.crt}, {key: etcd-client.key, path: tls.key}]
      {{- end }}
{{- end }}
