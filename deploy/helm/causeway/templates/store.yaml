{{- include "causeway.complete" . }}
{{- $perNode := include "causeway.hasUserPerNode" . }}
{{- if and .Values.store.users.revokedNodes (not $perNode) }}
  {{- fail "store.users.revokedNodes needs store.users.perNode=true, and neither etcd.enabled nor store.address: otherwise all nodes share one certificate" }}
{{- end }}
{{- if not .Values.etcd.enabled }}
{{- $store := .Values.store }}
{{- $announces := include "causeway.storeAnnounces" . }}
{{- $node := include "causeway.storeNode" . }}
{{- $handOver := list "causeway" "chart" "hand-over-store" .Release.Namespace "causeway-store-address" }}
{{- /* A taint that evicts the pod counts as a drain. */}}
{{- if $store.evictable }}
  {{- $handOver = append $handOver "--only-harmless-taints" }}
  {{- range include "causeway.harmlessTaints" . | fromYamlArray }}{{ $handOver = append $handOver (print "--harmless-taint=" .) }}{{ end }}
{{- end }}
{{- $handOver = dict "preStop" (dict "exec" (dict "command" $handOver)) }}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "causeway.metadata" (list . "causeway-store-users") | nindent 2 }}
data:
  # The user node:causeway, which may read and write the cluster's keys, and nothing else.
  hosts: causeway
  {{- if $perNode }}
  revoked: {{ join " " $store.users.revokedNodes | quote }}
  # Members refuse these also while they have no users, or those of an old snapshot.
  {{- $users := list }}
  {{- range $store.users.revokedNodes }}{{ $users = concat $users (list (print "k8s-node:" .) (print "k8s-placer:" .)) }}{{ end }}
  revoked-users: {{ join "\n" $users | quote }}
  {{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "causeway.metadata" (list . "causeway-store") | nindent 2 }}
spec:
  selector: {matchLabels: {k8s-app: causeway-store}}
  {{- if $announces }}
  # The placer sets the number of replicas.
  {{- include "causeway.strategy" . | nindent 2 }}
  {{- else }}
  replicas: 1
  strategy: {type: Recreate}
  {{- end }}
  template:
    metadata:
      labels: {k8s-app: causeway-store, app.kubernetes.io/part-of: causeway{{ if $node }}, cluster.x-k8s.io/drain: skip{{ end }}}
      annotations:
        # `causeway kvstore snapshot --context` looks for this.
        causeway/snapshots: "1"
        # New pods may wait while a member moves. Saving a node is not worth that, unless the values say so.
        cluster-autoscaler.kubernetes.io/safe-to-evict: {{ quote $store.evictable }}
        {{- if not $store.evictable }}
        karpenter.sh/do-not-disrupt: "true"
        {{- end }}
    spec:
      {{- $place := dict "tolerations" (list (dict "operator" "Exists")) "nodeSelector" (ternary dict (dict "causeway/store" "true") (not $announces)) }}
      {{- if $announces }}
        {{- /* The port alone would not keep a new pod away from an old one while store.port changes. */}}
        {{- $apart := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (dict "k8s-app" "causeway-store")) }}
        {{- $_ := set $place "affinity" (dict "podAntiAffinity" (dict "requiredDuringSchedulingIgnoredDuringExecution" (list $apart))) }}
      {{- end }}
      {{- if $store.evictable }}
        {{- /* Karpenter deletes a node under a pod that tolerates its taint, without an eviction. */}}
        {{- $tolerations := list }}
        {{- range include "causeway.harmlessTaints" . | fromYamlArray }}
          {{- /* A member stays on a node that is cordoned or down, but an autoscaler must not count on one. */}}
          {{- $effect := ternary (dict "effect" "NoExecute") dict (hasPrefix "node.kubernetes.io/" .) }}
          {{- $tolerations = append $tolerations (merge (dict "key" . "operator" "Exists") $effect) }}
        {{- end }}
        {{- /* The first term is for a member on a node that new values exclude, whose pod the kubelet would refuse. */}}
        {{- $hasMember := list (dict "key" "causeway/store" "operator" "In" "values" (list "true")) }}
        {{- $mayGetOne := list }}
        {{- range $key, $value := $store.nodeSelector | default (dict "kubernetes.io/os" "linux") }}
          {{- $mayGetOne = append $mayGetOne (dict "key" $key "operator" "In" "values" (list (toString $value))) }}
        {{- end }}
        {{- $terms := dict "nodeSelectorTerms" (list (dict "matchExpressions" $hasMember) (dict "matchExpressions" $mayGetOne)) }}
        {{- $_ := set $place.affinity "nodeAffinity" (dict "requiredDuringSchedulingIgnoredDuringExecution" $terms) }}
        {{- $_ := set $place "nodeSelector" dict }}
        {{- $_ := set $place "tolerations" $tolerations }}
      # Affinity, tolerations and spread tell autoscalers where a member could go.
      topologySpreadConstraints:
        - {topologyKey: topology.kubernetes.io/zone, maxSkew: 1, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {k8s-app: causeway-store}}}
      {{- end }}
      {{- if include "causeway.placerSchedules" . }}
      schedulerName: causeway-store-placer
      {{- end }}
      {{- include "causeway.scheduling" (list . $place "system-node-critical") | nindent 6 }}
      {{- if $announces }}
      serviceAccountName: causeway-store
      # Unless it is set here, the API server fills this older field, and from it restores a name that a later manifest removes.
      serviceAccount: causeway-store
      # For a member that hands its data over. In a pool, the machine that takes it may not have started yet.
      terminationGracePeriodSeconds: {{ ternary 600 120 $store.evictable }}
      {{- else }}
      nodeName: {{ quote $node }}
      automountServiceAccountToken: false
      {{- end }}
      securityContext: {seccompProfile: {type: RuntimeDefault}, seLinuxOptions: {type: spc_t, level: s0}}
      containers:
        - name: store
          {{- include "causeway.unprivileged" . | nindent 10 }}
          {{- if $announces }}
          command: [causeway, chart, serve-store, {{ quote .Release.Namespace }}, causeway-store-address]
          lifecycle: {{ toJson $handOver }}
          env:
            - {name: K8S_NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            {{- include "causeway.apiServerEnv" . | nindent 12 }}
          {{- else }}
          command: [causeway, kvstore, serve]
          {{- end }}
          args:
            - --data-dir=/var/lib/causeway-store/data
            {{- if $announces }}
            - --address-file=/etc/causeway/announced/store.address
            - --port={{ $store.port }}
            - --peer-port={{ $store.peerPort }}
            {{- if $perNode }}
            - --only-root-at-first
            - --revoked-list=causeway-store-users
            - --revoked-file=/etc/causeway/server/ca.revoked
            {{- end }}
            - --
            - --max-learners=4
            - --peer-server-name=causeway-store-peer
            - --peer-trusted-ca-file=/etc/causeway/peer-server/ca.crt
            - --peer-cert-file=/etc/causeway/peer-server/tls.crt
            - --peer-key-file=/etc/causeway/peer-server/tls.key
            - --peer-client-cert-file=/etc/causeway/peer-client/tls.crt
            - --peer-client-key-file=/etc/causeway/peer-client/tls.key
            {{- else }}
            - --listen-client-urls=https://{{ include "causeway.urlHost" $store.address }}:{{ $store.port }}
            {{- end }}
            - --advertise-client-urls=https://causeway-store:{{ $store.port }}
            - --listen-metrics-urls=http://{{ ternary (include "causeway.anyAddress" .) "127.0.0.1" .Values.prometheus.enabled }}:{{ $store.metricsPort }}
            - --cert-file=/etc/causeway/server/tls.crt
            - --key-file=/etc/causeway/server/tls.key
            - --trusted-ca-file=/etc/causeway/server/ca.crt
            - --client-cert-auth
            {{- include "causeway.items" $store.extraArgs | nindent 12 }}
          ports:
            - {name: client, containerPort: {{ $store.port }}}
            {{- if .Values.prometheus.enabled }}
            - {name: metrics, containerPort: {{ $store.metricsPort }}}
            {{- end }}
          readinessProbe: {httpGet: {host: 127.0.0.1, port: {{ $store.metricsPort }}, path: /health}, periodSeconds: 3, timeoutSeconds: 5}
          resources: {{ toJson $store.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/causeway-store}
            - {name: server{{ if $perNode }}-and-revoked{{ end }}, mountPath: /etc/causeway/server, readOnly: true}
            - {name: announced, mountPath: /etc/causeway/announced}
            {{- if $announces }}
            - {name: peer-server, mountPath: /etc/causeway/peer-server, readOnly: true}
            - {name: peer-client, mountPath: /etc/causeway/peer-client, readOnly: true}
            {{- end }}
        - name: users
          {{- include "causeway.unprivileged" . | nindent 10 }}
          {{- if $perNode }}
          command: [causeway, chart, admit-nodes, {{ quote .Release.Namespace }}, causeway-store-users]
          args: [--store=/etc/causeway/store/client.yaml, --authority-dir=/etc/causeway/authority]
          # A placer that the same drain has evicted needs its certificate and its user.
          lifecycle: {{ toJson $handOver }}
          {{- else }}
          command: [causeway, chart, store-users, --store=/etc/causeway/store/client.yaml, --pki-dir=/etc/causeway/store]
          {{- end }}
          env:
            {{- if $perNode }}
            - {name: K8S_NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            {{- include "causeway.apiServerEnv" . | nindent 12 }}
            {{- end }}
            # `causeway kvstore` in this container is the user root.
            - {name: CAUSEWAY_KVSTORE_OPT, value: etcd.config=/etc/causeway/store/client.yaml}
          {{- include "causeway.helperResources" (list . $store.users.resources) | nindent 10 }}
          volumeMounts:
            - {name: root, mountPath: /etc/causeway/store, readOnly: true}
            - {name: announced, mountPath: /etc/causeway/announced, readOnly: true}
            {{- if $perNode }}
            - {name: authority, mountPath: /etc/causeway/authority, readOnly: true}
            {{- end }}
      volumes:
        {{- if $perNode }}
        - {name: authority, secret: {secretName: causeway-store-ca, defaultMode: 256}}
        {{- end }}
        - {name: announced, emptyDir: {}}
        - {name: data, hostPath: {path: /var/lib/causeway-store, type: DirectoryOrCreate}}
        {{- if $perNode }}
        - name: server-and-revoked
          projected:
            defaultMode: 256
            sources:
              - secret: {name: causeway-store-server-cert}
              # After a rollback, the ConfigMap may lack this key.
              - configMap: {name: causeway-store-users, optional: true, items: [{key: revoked-users, path: ca.revoked}]}
        {{- else }}
        - {name: server, secret: {secretName: causeway-store-server-cert, defaultMode: 256}}
        {{- end }}
        {{- if $announces }}
        - {name: peer-server, secret: {secretName: causeway-store-peer-server-cert, defaultMode: 256}}
        - {name: peer-client, secret: {secretName: causeway-store-peer-client-cert, defaultMode: 256}}
        {{- end }}
        - name: root
          projected:
            defaultMode: 256
            sources:
              - configMap: {name: causeway-store-client}
              - configMap: {name: causeway-store-users}
              - secret: {name: causeway-store-root-cert}
              - secret: {name: causeway-store-root-cert, items: [{key: tls.crt, path: root.crt}, {key: tls.key, path: root.key}]}
{{- end }}
