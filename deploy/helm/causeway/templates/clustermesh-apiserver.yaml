{{- include "causeway.complete" . }}
{{- define "causeway.meshArgs" -}}
- --cluster-name={{ .Values.cluster.name }}
- --cluster-id={{ .Values.cluster.id }}
- --max-connected-clusters={{ .Values.clustermesh.maxConnectedClusters }}
- --kvstore-opt=etcd.config=/etc/causeway/store/client.yaml
- --health-address=127.0.0.1
{{- if .Values.debug.enabled }}
- --debug
{{- end }}
{{- end }}

{{- if .Values.clustermesh.useAPIServer }}
{{- $server := .Values.clustermesh.apiserver }}
{{- $port := $server.service.nodePort | default 32379 }}
{{- $users := list }}
{{- if ne $server.tls.authMode "legacy" }}
  {{- range $name, $_ := include "causeway.remoteClusters" . | fromJson }}
    {{- $users = append $users (dict "name" (print "remote-" $name) "role" "remote") }}
  {{- end }}
{{- end }}
{{- $roles := ternary (list . "server" "mirror") (list . "server") $server.kvstoremesh.enabled }}
{{ include "causeway.serviceAccount" (dict "root" . "name" "clustermesh-apiserver") }}
---
{{- if include "causeway.hasUserPerNode" . }}
{{ include "causeway.role" (dict "root" . "kind" "ClusterRole" "name" "clustermesh-apiserver") }}
rules: {{- include "causeway.certificateRule" . | nindent 2 }}
---
{{- end }}
{{ include "causeway.role" (dict "root" . "kind" "Role" "name" "clustermesh-apiserver") }}
rules: {{- include "causeway.meshRules" $roles | nindent 2 }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "causeway.metadata" (list . "clustermesh-remote-users") | nindent 2 }}
data:
  users.yaml: {{ dict "users" $users | toYaml | quote }}
{{- with $server.service }}{{ if not .externallyCreated }}
---
apiVersion: v1
kind: Service
metadata: {{- include "causeway.metadata" (list $ "clustermesh-apiserver" .labels) | nindent 2 }}
  annotations: {{ toJson .annotations }}
spec:
  type: {{ .type }}
  internalTrafficPolicy: {{ .internalTrafficPolicy }}
  {{- if ne .type "ClusterIP" }}
  externalTrafficPolicy: {{ .externalTrafficPolicy }}
  {{- end }}
  {{- if eq .type "LoadBalancer" }}
  {{- range $name, $value := pick . "loadBalancerClass" "loadBalancerIP" "loadBalancerSourceRanges" }}{{ if $value }}
  {{ $name }}: {{ toJson $value }}
  {{- end }}{{ end }}
  {{- end }}
  selector: {k8s-app: clustermesh-apiserver}
  ports:
    - port: 2379
      targetPort: {{ $port }}
      {{- if eq .type "NodePort" }}
      nodePort: {{ $port }}
      {{- end }}
{{- end }}{{ end }}
---
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "causeway.metadata" (list . "clustermesh-apiserver") | nindent 2 }}
spec:
  replicas: {{ $server.replicas }}
  selector: {matchLabels: {k8s-app: clustermesh-apiserver}}
  {{- include "causeway.strategy" . | nindent 2 }}
  template:
    metadata: {{- include "causeway.podMetadata" (list . "clustermesh-apiserver" $server) | nindent 6 }}
    spec:
      {{- include "causeway.scheduling" (list . $server "system-cluster-critical") | nindent 6 }}
      {{- include "causeway.nonRoot" . | nindent 6 }}
      # Of Kubernetes it reads only what it has mounted anyway.
      serviceAccountName: clustermesh-apiserver
      {{- if include "causeway.hasUserPerNode" . }}
      initContainers:
        {{- include "causeway.storeUserContainer" (list . false) | nindent 8 }}
      {{- end }}
      containers:
        - name: apiserver
          {{- include "causeway.unprivileged" . | nindent 10 }}
          command: [causeway, clustermesh-apiserver, clustermesh]
          args:
            {{- include "causeway.meshArgs" . | nindent 12 }}
            - --listen-client-urls=https://{{ include "causeway.anyAddress" . }}:{{ $port }}
            - --cert-file=/etc/causeway/server/tls.crt
            - --key-file=/etc/causeway/server/tls.key
            - --trusted-ca-file=/etc/causeway/server/ca.crt
            - --cluster-users-enabled
            - --cluster-users-config-path=/etc/causeway/server/users.yaml
            {{- include "causeway.meshFileArgs" (list . "server") | nindent 12 }}
            - --health-port={{ $server.healthPort }}
            {{- if $server.metrics.enabled }}
            - --prometheus-serve-addr=:{{ $server.metrics.port }}
            {{- end }}
            {{- include "causeway.items" $server.extraArgs | nindent 12 }}
          env:
            {{- include "causeway.apiServerEnv" . | nindent 12 }}
            {{- include "causeway.items" $server.extraEnv | nindent 12 }}
          ports:
            - {name: etcd, containerPort: {{ $port }}}
            {{- if $server.metrics.enabled }}
            - {name: metrics, containerPort: {{ $server.metrics.port }}}
            {{- end }}
          {{- include "causeway.probes" $server.healthPort | nindent 10 }}
          resources: {{ toJson $server.resources }}
          volumeMounts:
            {{- include "causeway.storeMount" . | nindent 12 }}
            {{- include "causeway.meshMounts" (list . "server") | nindent 12 }}
            - {name: run, mountPath: /var/run/causeway}
            {{- include "causeway.items" $server.extraVolumeMounts | nindent 12 }}
        {{- if $server.kvstoremesh.enabled }}
        - name: kvstoremesh
          {{- include "causeway.unprivileged" . | nindent 10 }}
          command: [causeway, clustermesh-apiserver, kvstoremesh]
          args:
            {{- include "causeway.meshArgs" . | nindent 12 }}
            - --clustermesh-config=/etc/causeway/mesh
            {{- include "causeway.meshFileArgs" (list . "mirror") | nindent 12 }}
            - --clustermesh-cache-ttl={{ .Values.clustermesh.cacheTTL }}
            - --health-port={{ $server.kvstoremesh.healthPort }}
            {{- if $server.metrics.enabled }}
            - --prometheus-serve-addr=:{{ $server.metrics.kvstoremesh.port }}
            {{- end }}
            {{- include "causeway.items" $server.kvstoremesh.extraArgs | nindent 12 }}
          env: {{- include "causeway.apiServerEnv" . | nindent 12 }}
          {{- if $server.metrics.enabled }}
          ports: [{name: mirror-metrics, containerPort: {{ $server.metrics.kvstoremesh.port }}}]
          {{- end }}
          # No readiness probe: a remote cluster that is down must not take this one's API server out of its Service.
          {{- include "causeway.liveness" $server.kvstoremesh.healthPort | nindent 10 }}
          resources: {{ toJson $server.kvstoremesh.resources }}
          volumeMounts:
            {{- include "causeway.storeMount" . | nindent 12 }}
            {{- include "causeway.meshMounts" (list . "mirror") | nindent 12 }}
        {{- end }}
      volumes:
        - {name: run, emptyDir: {}}
        {{- include "causeway.storeVolume" . | nindent 8 }}
        {{- include "causeway.meshVolumes" $roles | nindent 8 }}
        {{- include "causeway.items" $server.extraVolumes | nindent 8 }}
{{- include "causeway.disruptionBudget" (dict "root" . "name" "clustermesh-apiserver" "values" $server.podDisruptionBudget) }}
{{- end }}
