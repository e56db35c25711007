{{/*
A Deployment of relays, and its PodDisruptionBudget. Takes {root, name, values, args, ports}; values are shaped like hubble.relay.

A relay learns of the nodes from the agent of its own node, by address. So it needs neither DNS nor a Service, and no right in
Kubernetes.
*/}}
{{- define "causeway.hubbleRelay" }}
{{- $root := .root }}
{{- $values := .values }}
{{- $relay := $root.Values.hubble.relay }}
{{- $certificates := include "causeway.hubbleCertificates" $root | fromJson }}
{{- $secrets := pick $certificates "client" (ternary "relay" "" (eq .name "hubble-relay")) }}
{{- $labels := dict "k8s-app" .name "app.kubernetes.io/name" .name "app.kubernetes.io/part-of" "causeway" }}
{{- $ofPod := (include "causeway.nonRoot" $root | fromYaml).securityContext }}
{{- $container := include "causeway.unprivileged" $root | fromYaml }}
{{- $_ := mergeOverwrite $container.securityContext $values.securityContext }}
---
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "causeway.metadata" (list $root .name (merge (dict) $labels ($values.labels | default dict))) | nindent 2 }}
  annotations: {{ toJson $values.annotations }}
spec:
  replicas: {{ $values.replicas }}
  selector: {matchLabels: {k8s-app: {{ .name }}}}
  strategy: {{ toJson $values.updateStrategy }}
  template:
    metadata:
      labels: {{ merge (dict) $labels $values.podLabels | toJson }}
      annotations: {{ toJson $values.podAnnotations }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      imagePullSecrets: {{ toJson $root.Values.imagePullSecrets }}
      priorityClassName: {{ quote $values.priorityClassName }}
      nodeSelector: {{ toJson $values.nodeSelector }}
      tolerations: {{ toJson $values.tolerations }}
      {{- /* Cilium's values ask for a node with its agent. Every node that runs pods has ours. */}}
      affinity: {{ toJson $values.affinity | replace "\"k8s-app\":\"cilium\"" "\"k8s-app\":\"causeway\"" }}
      topologySpreadConstraints: {{ toJson $values.topologySpreadConstraints }}
      terminationGracePeriodSeconds: {{ $relay.terminationGracePeriodSeconds }}
      securityContext: {{ mergeOverwrite $ofPod (omit $values.podSecurityContext "enabled") | toJson }}
      containers:
        - name: {{ .name }}
          {{- toYaml $container | nindent 10 }}
          command: [causeway, hubble, relay]
          args:
            - --cluster-name={{ $root.Values.cluster.name }}
            - --peer-service=$(NODE_IP):{{ (include "causeway.hubble" $root | fromJson).port }}
            - --health-listen-address=:4222
            {{- if $secrets.client }}
            - --tls-hubble-client-cert-file=/etc/causeway/hubble/client/tls.crt
            - --tls-hubble-client-key-file=/etc/causeway/hubble/client/tls.key
            - --tls-hubble-server-ca-files=/etc/causeway/hubble/client/ca.crt,/etc/causeway/hubble/authorities
            {{- else }}
            - --disable-client-tls
            {{- end }}
            {{- range $flag, $value := dict
              "retry-timeout" $relay.retryTimeout "sort-buffer-len-max" $relay.sortBufferLenMax
              "sort-buffer-drain-timeout" $relay.sortBufferDrainTimeout "log-opt=format" $relay.logOptions.format
              "log-level" ($relay.logOptions.level | default (ternary "debug" "" $root.Values.debug.enabled))
            }}
            {{- if $value }}
            - --{{ $flag }}={{ ternary $value (toJson $value) (kindIs "string" $value) }}
            {{- end }}
            {{- end }}
            {{- toYaml .args | nindent 12 }}
          env:
            - {name: NODE_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
            {{- include "causeway.items" $values.extraEnv | nindent 12 }}
          ports: {{ toJson .ports }}
          # A relay that knows no node yet is not ready, and a restart would not help it.
          readinessProbe: {grpc: {port: 4222, service: hubble.server.Observer}, periodSeconds: 3, timeoutSeconds: 5}
          livenessProbe: {tcpSocket: {port: 4222}, periodSeconds: 30, timeoutSeconds: 5, failureThreshold: 10}
          resources: {{ toJson $values.resources }}
          volumeMounts:
            - {name: authorities, mountPath: /etc/causeway/hubble/authorities, readOnly: true}
            {{- range $role, $_ := $secrets }}
            - {name: {{ $role }}, mountPath: /etc/causeway/hubble/{{ $role }}, readOnly: true}
            {{- end }}
            {{- include "causeway.items" $values.extraVolumeMounts | nindent 12 }}
      volumes:
        - {name: authorities, configMap: {name: {{ include "causeway.meshAuthorities" $root }}, optional: true}}
        {{- range $role, $_ := $secrets }}
        - {name: {{ $role }}, secret: {secretName: {{ .secret }}, defaultMode: 256}}
        {{- end }}
        {{- include "causeway.items" $values.extraVolumes | nindent 8 }}
{{- include "causeway.disruptionBudget" (dict "root" $root "name" .name "labels" $labels "values" $values.podDisruptionBudget) }}
{{- end }}
