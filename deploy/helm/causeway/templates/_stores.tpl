{{/* How processes reach the store of this cluster, and those of others. */}}

{{/* {nodeName, address} of our own store, as JSON. An upgrade keeps the node, because the data is there. */}}
{{- define "causeway.store" }}
{{- $name := .Values.store.nodeName }}
{{- $address := .Values.store.address }}
{{- if not $name }}
  {{- $name = lookup "apps/v1" "Deployment" .Release.Namespace "causeway-store" | dig "spec" "template" "spec" "nodeName" "" }}
{{- end }}
{{- if not $name }}
  {{- $nodes := (lookup "v1" "Node" "" "").items | default list }}
  {{- range $nodes }}
    {{- if and (not $name) (hasKey (.metadata.labels | default dict) "node-role.kubernetes.io/control-plane") }}
      {{- $name = .metadata.name }}
    {{- end }}
  {{- end }}
  {{- if and (not $name) $nodes }}{{ $name = (first $nodes).metadata.name }}{{ end }}
{{- end }}
{{- if and $name (not $address) }}
  {{- range lookup "v1" "Node" "" $name | dig "status" "addresses" list }}
    {{- if and (not $address) (eq .type "InternalIP") (not (contains ":" .address)) }}{{ $address = .address }}{{ end }}
  {{- end }}
{{- end }}
{{- if not (and $name $address) }}
  {{- fail "cannot find a node for the store: set store.nodeName and store.address, or use your etcd with etcd.enabled=true" }}
{{- end }}
{{- dict "nodeName" $name "address" $address | toJson }}
{{- end }}

{{/* The client file of this cluster's store. */}}
{{- define "causeway.storeClient" }}
{{- if .Values.etcd.enabled -}}
{{- if not .Values.etcd.endpoints }}{{ fail "etcd.enabled needs etcd.endpoints, such as [https://192.0.2.1:2379]" }}{{ end -}}
endpoints: {{ toJson .Values.etcd.endpoints }}
{{- else -}}
endpoints: ["https://causeway-store:{{ .Values.store.port }}"]
cilium-host-aliases: [{hostname: causeway-store, ips: [{{ (include "causeway.store" . | fromJson).address | quote }}]}]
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
    defaultMode: 0400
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
