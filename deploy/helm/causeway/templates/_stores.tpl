{{/* How processes reach the store of this cluster, and those of others. */}}

{{/* Whether our own store tells its clients its members' addresses, in the ConfigMap causeway-store-address. */}}
{{- define "causeway.storeAnnounces" }}{{ if not (or .Values.etcd.enabled .Values.store.address) }}true{{ end }}{{ end }}

{{/* Whether the placer binds the store's pods. Without a cluster, the chart cannot see a label that a revoked node has kept. */}}
{{- define "causeway.placerSchedules" }}
{{- $mayMissLabel := and .Values.store.users.revokedNodes (include "causeway.isOffline" .) }}
{{- if and (include "causeway.storeAnnounces" .) (or .Values.store.evictable $mayMissLabel) }}true{{ end }}
{{- end }}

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

{{/* Whether each node has its own user in our store. A store at a given address has no pod that reads the Nodes. */}}
{{- define "causeway.hasUserPerNode" }}{{ if and .Values.store.users.perNode (include "causeway.storeAnnounces" .) }}true{{ end }}{{ end }}

{{/* The rule by which a pod asks for its certificate. */}}
{{- define "causeway.certificateRule" -}}
- {apiGroups: [certificates.k8s.io], resources: [certificatesigningrequests], verbs: [create, get]}
{{- end }}

{{/* The init container that gets the certificate of the pod's node. Takes (list $ IS_AGENT). */}}
{{- define "causeway.storeUserContainer" -}}
{{- $root := first . -}}
- name: store-user
  {{- if last . }}
  {{- include "causeway.image" $root | nindent 2 }}
  securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}, seLinuxOptions: {type: spc_t, level: s0}}
  {{- else }}
  {{- include "causeway.unprivileged" $root | nindent 2 }}
  {{- end }}
  command: [causeway, chart, request-certificate, /etc/causeway/store, --client-dir=/etc/causeway/store-client]
  env:
    - {name: K8S_NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
    {{- include "causeway.apiServerEnv" $root | nindent 4 }}
  resources: {{ toJson $root.Values.initResources }}
  volumeMounts:
    - {name: store-user, mountPath: /etc/causeway/store}
    - {name: store-client, mountPath: /etc/causeway/store-client, readOnly: true}
{{- end }}

{{/* The volumes have different names, because server-side apply cannot change the type of one that another manager has set. */}}
{{- define "causeway.storeMount" -}}
{{- if include "causeway.hasUserPerNode" . -}}
- {name: store-user, mountPath: /etc/causeway/store, readOnly: true}
- {name: store-client, mountPath: /etc/causeway/store-client, readOnly: true}
{{- else -}}
- {name: store, mountPath: /etc/causeway/store, readOnly: true}
{{- end }}
{{- end }}

{{/* An agent keeps its certificate on the node, to start while the store is down. The authority tells whether it is still good. */}}
{{- define "causeway.agentStoreVolume" -}}
{{- if include "causeway.hasUserPerNode" . -}}
- {name: store-user, hostPath: {path: /var/lib/causeway/store-user, type: DirectoryOrCreate}}
- name: store-client
  projected:
    sources:
      - configMap: {name: causeway-store-client}
      - secret: {name: causeway-store-client-cert, items: [{key: ca.crt, path: ca.crt}]}
{{- else }}
{{- include "causeway.sharedStoreVolume" . }}
{{- end }}
{{- end }}

{{- define "causeway.storeVolume" -}}
{{- if include "causeway.hasUserPerNode" . -}}
- {name: store-user, emptyDir: {}}
- {name: store-client, configMap: {name: causeway-store-client}}
{{- else }}
{{- include "causeway.sharedStoreVolume" . }}
{{- end }}
{{- end }}

{{- define "causeway.sharedStoreVolume" -}}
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

{{/* The keys of taints that say nothing against a member of the store, as a YAML list. */}}
{{- define "causeway.harmlessTaints" }}
- node-role.kubernetes.io/control-plane
- node-role.kubernetes.io/master
- node-role.kubernetes.io/etcd
- CriticalAddonsOnly
{{- /* Without unschedulable, the only member could not return to a cordoned node that no other can replace. */}}
{{- range list "not-ready" "unreachable" "unschedulable" "network-unavailable" "disk-pressure" "memory-pressure" "pid-pressure" }}
- node.kubernetes.io/{{ . }}
{{- end }}
- node.cloudprovider.kubernetes.io/uninitialized
- {{ quote .Values.agentNotReadyTaintKey }}
{{- end }}
