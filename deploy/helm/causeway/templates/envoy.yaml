{{- include "causeway.complete" . }}
{{- /* Its pods depend neither on the agents' image nor on their options, so that an upgrade of those ends no connection. */}}
{{- if .Values.l7Proxy }}
{{- $envoy := .Values.envoy }}
{{- $bootstrap := .Files.Get "files/envoy-bootstrap.json" }}
{{- $digest := "" }}
{{- if and $envoy.image.useDigest (not $envoy.image.override) (not (contains "cilium-envoy" $envoy.image.repository)) }}
  {{- $digest = required "envoy.image.useDigest needs envoy.image.digest" $envoy.image.digest | print "@" }}
{{- end }}
{{- $image := $envoy.image.override | default (print $envoy.image.repository ":" $envoy.image.tag $digest) }}
{{- /* Cilium's build has other programs and filters. */}}
{{- if contains "cilium-envoy" $image }}
  {{- $default := (.Files.Get "files/defaults.json" | fromJson).envoy.image }}
  {{- $image = print $default.repository ":" $default.tag }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "causeway.metadata" (list . "causeway-envoy") | nindent 2 }}
data:
  bootstrap.json: {{ quote $bootstrap }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {{- include "causeway.metadata" (list . "causeway-envoy") | nindent 2 }}
spec:
  selector: {matchLabels: {k8s-app: causeway-envoy}}
  updateStrategy: {{ toJson $envoy.updateStrategy }}
  template:
    metadata:
      labels: {{ merge (dict "k8s-app" "causeway-envoy" "app.kubernetes.io/part-of" "causeway") $envoy.podLabels | toJson }}
      annotations: {{ merge (dict "causeway/config-checksum" (sha256sum $bootstrap)) $envoy.podAnnotations | toJson }}
    spec:
      {{- include "causeway.scheduling" (list . .Values "system-node-critical") | nindent 6 }}
      automountServiceAccountToken: false
      containers:
        - name: envoy
          image: {{ quote $image }}
          imagePullPolicy: {{ $envoy.image.pullPolicy }}
          terminationMessagePolicy: FallbackToLogsOnError
          command: [envoy, --config-path, /etc/envoy/bootstrap.json, --disable-hot-restart]
          args:
            {{- range $flag, $value := dict "--log-level" "warn" "--drain-time-s" "5" "--drain-strategy" "immediate" }}
            {{- if not (contains $flag (join " " $envoy.extraArgs)) }}{{ toYaml (list $flag $value) | nindent 12 }}{{ end }}
            {{- end }}
            {{- include "causeway.items" $envoy.extraArgs | nindent 12 }}
          {{- with include "causeway.envoyMetricsPort" . }}
          ports: [{name: metrics, containerPort: {{ . }}}]
          {{- end }}
          resources: {{ toJson $envoy.resources }}
          securityContext:
            # The agent's socket belongs to root. Envoy marks its sockets, and takes the addresses of clients and servers.
            runAsUser: 0
            capabilities: {drop: [ALL], add: [NET_ADMIN]}
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            seLinuxOptions: {{ toJson .Values.securityContext.seLinuxOptions }}
          volumeMounts:
            - {name: bootstrap, mountPath: /etc/envoy, readOnly: true}
            - {name: sockets, mountPath: /var/run/causeway/envoy}
      volumes:
        - {name: bootstrap, configMap: {name: causeway-envoy}}
        - {name: sockets, hostPath: {path: /var/run/causeway/envoy, type: DirectoryOrCreate}}
{{- $byNamespace := dict }}
{{- range $envoy.secrets }}
  {{- if not (regexMatch "^[-a-z0-9]+(/[-.a-z0-9]+)?$" .) }}{{ fail (printf "envoy.secrets: %q is neither NAMESPACE/NAME nor NAMESPACE" .) }}{{ end }}
  {{- $parts := splitList "/" . }}
  {{- $_ := set $byNamespace (first $parts) (append (get $byNamespace (first $parts) | default list) (rest $parts)) }}
{{- end }}
{{- range $namespace, $all := $byNamespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: causeway-policy-secrets, namespace: {{ quote $namespace }}, labels: {app.kubernetes.io/part-of: causeway}}
rules:
  {{- range $all }}
  - {apiGroups: [""], resources: [secrets], resourceNames: {{ toJson . }}, verbs: [list, watch]}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: causeway-policy-secrets, namespace: {{ quote $namespace }}, labels: {app.kubernetes.io/part-of: causeway}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: causeway-policy-secrets}
subjects: [{kind: ServiceAccount, name: causeway, namespace: {{ $.Release.Namespace }}}]
{{- end }}
{{- end }}
