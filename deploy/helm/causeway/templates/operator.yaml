{{- include "causeway.complete" . }}
{{- $operator := .Values.operator }}
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "causeway.metadata" (list . "causeway-operator") | nindent 2 }}
spec:
  replicas: {{ $operator.replicas }}
  selector: {matchLabels: {k8s-app: causeway-operator}}
  {{- include "causeway.strategy" . | nindent 2 }}
  template:
    metadata: {{- include "causeway.podMetadata" (list . "causeway-operator" $operator) | nindent 6 }}
    spec:
      {{- include "causeway.scheduling" (list . $operator "system-cluster-critical") | nindent 6 }}
      {{- include "causeway.nonRoot" . | nindent 6 }}
      serviceAccountName: causeway-operator
      {{- if include "causeway.hasUserPerNode" . }}
      initContainers:
        {{- include "causeway.storeUserContainer" (list . false) | nindent 8 }}
      {{- end }}
      containers:
        - name: operator
          {{- include "causeway.unprivileged" . | nindent 10 }}
          command: [causeway, operator]
          args:
            - --config-dir=/etc/causeway/config
            {{- include "causeway.meshFileArgs" (list . "reader") | nindent 12 }}
            {{- include "causeway.items" $operator.extraArgs | nindent 12 }}
          env:
            {{- include "causeway.apiServerEnv" . | nindent 12 }}
            {{- include "causeway.items" $operator.extraEnv | nindent 12 }}
          # By the ports the scheduler keeps replicas on different nodes.
          ports:
            - {name: health, containerPort: 9234}
            {{- if $operator.prometheus.enabled }}
            - {name: metrics, containerPort: {{ $operator.prometheus.port }}}
            {{- end }}
          {{- include "causeway.probes" 9234 | nindent 10 }}
          resources: {{ toJson $operator.resources }}
          volumeMounts:
            - {name: config, mountPath: /etc/causeway/config, readOnly: true}
            {{- include "causeway.storeMount" . | nindent 12 }}
            {{- include "causeway.meshMounts" (list . "reader") | nindent 12 }}
            {{- include "causeway.items" $operator.extraVolumeMounts | nindent 12 }}
      volumes:
        - {name: config, configMap: {name: causeway-config}}
        {{- include "causeway.storeVolume" . | nindent 8 }}
        {{- include "causeway.meshVolumes" (list . "reader") | nindent 8 }}
        {{- include "causeway.items" $operator.extraVolumes | nindent 8 }}
{{- include "causeway.disruptionBudget" (dict "root" . "name" "causeway-operator" "values" $operator.podDisruptionBudget) }}
