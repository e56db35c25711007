{{- /*
Where the members of our own store run. The placer lists them in the ConfigMap and labels their Nodes, the scheduler puts a pod on
each, and the pods add their addresses, which clients watch. None of this needs `lookup`.
*/}}
{{- include "causeway.complete" . }}
{{- /* 3 is the default, so it cannot be told from a value that was not given. */}}
{{- if and (eq (int .Values.store.members) 5) (or .Values.store.nodeName .Values.store.address .Values.etcd.enabled) }}
  {{- fail "store.members=5 cannot stand beside store.nodeName or store.address, which mean one member, nor beside etcd.enabled" }}
{{- end }}
{{- range $name := list "useWorkers" "evictable" }}
  {{- if and (get $.Values.store $name) (or $.Values.store.nodeName $.Values.store.address $.Values.etcd.enabled) }}
    {{- fail (printf "store.%s cannot stand beside store.nodeName or store.address, which name the store's node, nor beside etcd.enabled" $name) }}
  {{- end }}
{{- end }}
{{- $record := lookup "v1" "ConfigMap" .Release.Namespace "causeway-store-address" }}
{{- $pinnedBefore := include "causeway.storePinnedTo" . | default (dig "metadata" "annotations" "causeway/pinned-before" "" $record) }}
{{- $recorded := dig "metadata" "annotations" "causeway/members" "{}" $record | fromJson }}
{{- $members := keys $recorded | sortAlpha }}
{{- /* With the placer gone, nothing would remove other members, or bring the data from another node. */}}
{{- if and .Values.store.address (not .Values.etcd.enabled) }}
  {{- $node := include "causeway.storeNode" . }}
  {{- $owners := include "causeway.nodesWithStoreAddress" . | fromJsonArray }}
  {{- $steps := "First upgrade with --set store.nodeName=%s,store.address= and wait until the store's only member is there" }}
  {{- if and $owners (not (has $node $owners)) }}
    {{- fail (printf (print "store.address is one of %s, but the store is to run on %s. " $steps) (first $owners) $node (first $owners)) }}
  {{- end }}
  {{- /* The data of a node that is gone or down cannot be fetched. */}}
  {{- range $holder := $members | default (list $pinnedBefore | compact) }}
    {{- $object := lookup "v1" "Node" "" $holder }}
    {{- $isUp := not (empty $object) }}
    {{- range dig "status" "conditions" list $object }}
      {{- if and (eq .type "Ready") (ne .status "True") }}{{ $isUp = false }}{{ end }}
    {{- end }}
    {{- if and (ne $holder $node) (or $isUp (has $node $members)) }}
      {{- fail (printf (print "store.address would leave the store on %s alone, but it has a member on %s. " $steps) $node $holder $node) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- if and (gt (len $members) 1) (not .Values.etcd.enabled) }}
  {{- $running := lookup "apps/v1" "Deployment" .Release.Namespace "causeway-store" | toJson }}
  {{- $port := regexFind "--peer-port=[0-9]+" $running | trimPrefix "--peer-port=" }}
  {{- /* After a rollback the Deployment may name another port than the members use. The placer of 0.3.0 has recorded none. */}}
  {{- range $recorded }}{{ $port = .peerPort | default $port }}{{ end }}
  {{- if and $port (ne (int $port) (int .Values.store.peerPort)) }}
    {{- fail (printf "store.peerPort cannot change while the store has several members, which call each other at %v. First upgrade with --set store.members=1,store.peerPort=%v and wait until the other members have left" $port $port) }}
  {{- end }}
{{- end }}
{{- /* The first pod goes to any node with the label, before the placer can take that away. */}}
{{- if and (include "causeway.storeAnnounces" .) (not $record) }}
  {{- range $node := without .Values.store.users.revokedNodes $pinnedBefore }}
    {{- if lookup "v1" "Node" "" $node | dig "metadata" "labels" "causeway/store" "" }}
      {{- fail (printf "store.users.revokedNodes has %s, which still has the label of a member, and would get the store's keys. To give up its disk, run `kubectl label node %s causeway/store-`. To have it hand its data over, revoke it after the installation" $node $node) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- if include "causeway.storeAnnounces" . }}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "causeway.metadata" (list . "causeway-store-address") | nindent 2 }}
  {{- /* A store that has never announced itself has its data on this node. */}}
  {{- with $pinnedBefore }}
  annotations: {causeway/pinned-before: {{ quote . }}}
  {{- end }}
---
{{- $kept := ternary dict (include "causeway.kept" . | fromJson) .Values.store.uninstall }}
# The placer notes here how far the store has come. That stays as long as the data.
apiVersion: v1
kind: ConfigMap
metadata: {{- include "causeway.metadata" (list . "causeway-store-position") | nindent 2 }}
  {{- with $kept }}
  annotations: {{ toJson . }}
  {{- end }}
---
{{- /* After a rollback, pods of the store may still name this account. */}}
{{ include "causeway.serviceAccount" (dict "root" . "name" "causeway-store" "annotations" $kept) }}
---
{{ include "causeway.role" (dict "root" . "kind" "ClusterRole" "name" "causeway-store") }}
{{- $perNode := include "causeway.hasUserPerNode" . }}
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [get{{ if $perNode }}, list, watch{{ end }}]}
  {{- if $perNode }}
  - {apiGroups: [certificates.k8s.io], resources: [certificatesigningrequests], verbs: [list, watch]}
  - {apiGroups: [certificates.k8s.io], resources: [certificatesigningrequests/approval, certificatesigningrequests/status], verbs: [patch]}
  - {apiGroups: [certificates.k8s.io], resources: [signers], resourceNames: [causeway.internal/store], verbs: [approve, sign]}
  {{- end }}
---
{{ include "causeway.role" (dict "root" . "kind" "Role" "name" "causeway-store") }}
rules:
  - {apiGroups: [""], resources: [configmaps], resourceNames: [causeway-store-address], verbs: [get, patch]}
  {{- if $perNode }}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [causeway-store-users], verbs: [get]}
  - {apiGroups: [""], resources: [pods], verbs: [list, watch]}
  {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "causeway.metadata" (list . "causeway-store") | nindent 2 }}
spec:
  selector: {matchLabels: {k8s-app: causeway-store}}
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
---
{{ include "causeway.serviceAccount" (dict "root" . "name" "causeway-store-placer") }}
---
{{ include "causeway.role" (dict "root" . "kind" "ClusterRole" "name" "causeway-store-placer") }}
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [list, patch]}
  {{- if $perNode }}
  {{- include "causeway.certificateRule" . | nindent 2 }}
  {{- end }}
---
{{ include "causeway.role" (dict "root" . "kind" "Role" "name" "causeway-store-placer") }}
rules:
  - {apiGroups: [""], resources: [configmaps], resourceNames: [causeway-store-address, causeway-store-position], verbs: [get, patch]}
  - {apiGroups: [apps], resources: [deployments/scale], resourceNames: [causeway-store], verbs: [get, patch]}
  - {apiGroups: [""], resources: [pods], verbs: [list]}
  - {apiGroups: [""], resources: [pods/eviction], verbs: [create]}
  {{- if include "causeway.placerSchedules" . }}
  - {apiGroups: [""], resources: [pods/binding], verbs: [create]}
  - {apiGroups: [""], resources: [pods/status], verbs: [patch]}
  {{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "causeway.metadata" (list . "causeway-store-placer") | nindent 2 }}
spec:
  replicas: 1
  selector: {matchLabels: {k8s-app: causeway-store-placer}}
  {{- include "causeway.strategy" . | nindent 2 }}
  template:
    metadata:
      labels: {k8s-app: causeway-store-placer, app.kubernetes.io/part-of: causeway}
      annotations: {cluster-autoscaler.kubernetes.io/safe-to-evict: "true"}
    spec:
      {{- /* It chooses the members, so it belongs on their nodes. But it must run before there are any. */}}
      {{- $preferred := list }}
      {{- range $label, $weight := dict "causeway/store" 100 "node-role.kubernetes.io/control-plane" 50 }}
        {{- $preferred = append $preferred (dict "weight" $weight "preference" (dict "matchExpressions" (list (dict "key" $label "operator" "Exists")))) }}
      {{- end }}
      {{- $affinity := dict "nodeAffinity" (dict "preferredDuringSchedulingIgnoredDuringExecution" $preferred) }}
      {{- /* The store may need it to get a majority back, so it leaves a silent node sooner than after the usual five minutes. */}}
      {{- $silent := dict "key" "node.kubernetes.io/unreachable" "operator" "Exists" "effect" "NoExecute" "tolerationSeconds" 5 }}
      {{- $place := set (omit .Values.operator "affinity") "affinity" $affinity }}
      {{- $_ := set $place "tolerations" (prepend (.Values.operator.tolerations | default list) $silent) }}
      {{- include "causeway.scheduling" (list . $place "system-cluster-critical") | nindent 6 }}
      {{- include "causeway.nonRoot" . | nindent 6 }}
      serviceAccountName: causeway-store-placer
      containers:
        - name: placer
          {{- include "causeway.unprivileged" . | nindent 10 }}
          command: [causeway, chart, place-store, {{ quote .Release.Namespace }}, causeway-store-address]
          args:
            - --peer-port={{ .Values.store.peerPort }}
            {{- range include "causeway.harmlessTaints" . | fromYamlArray }}
            - {{ print "--harmless-taint=" . | quote }}
            {{- end }}
            {{- if .Values.store.evictable }}
            - --only-harmless-taints
            - --ask-for-node
            {{- end }}
            {{- if include "causeway.placerSchedules" . }}
            - --schedule
            {{- end }}
            {{- range .Values.store.users.revokedNodes }}
            - {{ print "--revoked-node=" . | quote }}
            {{- end }}
            {{- if .Values.store.useWorkers }}
            - --use-workers
            {{- end }}
            {{- if $perNode }}
            - --client-dir=/etc/causeway/store-client
            {{- end }}
            {{- with .Values.store.nodeName }}
            - --members=1
            - {{ print "--only-node=" . | quote }}
            {{- else }}
            - --members={{ .Values.store.members }}
            {{- range $key, $value := .Values.store.nodeSelector }}
            - {{ printf "--node-label=%s=%v" $key $value | quote }}
            {{- end }}
            {{- end }}
          env: {{- include "causeway.apiServerEnv" . | nindent 12 }}
          resources: {{ toJson .Values.operator.resources }}
      {{- if $perNode }}
          volumeMounts:
            - {name: store-user, mountPath: /etc/causeway/store}
            - {name: store-client, mountPath: /etc/causeway/store-client, readOnly: true}
      volumes: {{- include "causeway.storeVolume" . | nindent 8 }}
      {{- else }}
          volumeMounts: [{name: root, mountPath: /etc/causeway/store, readOnly: true}]
      volumes:
        - name: root
          projected:
            defaultMode: 256
            sources: [configMap: {name: causeway-store-client}, secret: {name: causeway-store-root-cert}]
      {{- end }}
{{- end }}
