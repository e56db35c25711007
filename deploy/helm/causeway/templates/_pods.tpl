{{/* What the pods of all processes have in common. */}}

{{/* Takes (list $ NAME), and optionally further labels. */}}
{{- define "causeway.metadata" -}}
name: {{ index . 1 }}
namespace: {{ (first .).Release.Namespace }}
labels: {{ merge (dict "app.kubernetes.io/part-of" "causeway") (slice . 2 | first | default dict) (first .).Values.commonLabels | toJson }}
{{- end }}

{{- define "causeway.isCiliumImage" }}
{{- if regexMatch "(^|/)cilium(-ci)?([:@].*)?$" (.Values.image.override | default .Values.image.repository) }}true{{ end }}
{{- end }}

{{- define "causeway.imageName" }}
{{- if include "causeway.isCiliumImage" . }}
  {{- print "localhost/causeway:" .Chart.AppVersion }}
{{- else }}
  {{- $digest := "" }}
  {{- if .Values.image.useDigest }}{{ $digest = required "image.useDigest needs image.digest" .Values.image.digest | print "@" }}{{ end }}
  {{- .Values.image.override | default (print .Values.image.repository ":" (.Values.image.tag | default .Chart.AppVersion) $digest) }}
{{- end }}
{{- end }}

{{- define "causeway.image" -}}
image: {{ include "causeway.imageName" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
{{- end }}

{{- define "causeway.unprivileged" -}}
{{ include "causeway.image" . }}
securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
{{- end }}

{{- define "causeway.nonRoot" -}}
securityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532, seccompProfile: {type: RuntimeDefault}}
{{- end }}

{{/* Takes (list $ RESOURCES), for a helper container. The limits of initResources are not taken: they may be too low for it. */}}
{{- define "causeway.helperResources" -}}
resources: {{ last . | default (pick (first .).Values.initResources "requests") | toJson }}
{{- end }}

{{/* Takes (list $ NAME VALUES). Processes read their options once, so a pod is replaced when they change. */}}
{{- define "causeway.podMetadata" -}}
{{- $ours := dict "k8s-app" (index . 1) "app.kubernetes.io/part-of" "causeway" -}}
{{- /* The shared user of the store stays until all of its clients have this label. */ -}}
{{- if and (include "causeway.hasUserPerNode" (first .)) (has (index . 1) (list "causeway" "causeway-operator" "clustermesh-apiserver")) }}
  {{- $_ := set $ours "causeway/store-user" "node" }}
{{- end -}}
{{- $checksum := include (print (first .).Template.BasePath "/config.yaml") (first .) | sha256sum -}}
labels: {{ merge $ours ((last .).podLabels | default dict) | toJson }}
{{- /* The cluster autoscaler keeps the node of a pod in kube-system unless it is told otherwise. Other clusters may know the API server by its node. */}}
{{- $evictable := ternary dict (dict "cluster-autoscaler.kubernetes.io/safe-to-evict" "true") (ne (index . 1) "causeway-operator") }}
annotations: {{ merge (dict "causeway/config-checksum" $checksum) ((last .).podAnnotations | default dict) $evictable | toJson }}
{{- end }}

{{/* Takes (list $ VALUES PRIORITY). All pods run before there is a pod network, so they use that of the host. */}}
{{- define "causeway.scheduling" -}}
{{- $values := index . 1 -}}
hostNetwork: true
enableServiceLinks: false
priorityClassName: {{ $values.priorityClassName | default (last .) }}
imagePullSecrets: {{ (first .).Values.imagePullSecrets | toJson }}
nodeSelector: {{ $values.nodeSelector | toJson }}
{{- /* Pods that could run on any node get no certificate on a revoked one, or would bring keys there. */}}
{{- $revoked := ternary (first .).Values.store.users.revokedNodes list (eq (last .) "system-cluster-critical") }}
affinity: {{ include "causeway.affinityAvoiding" (list $values.affinity $revoked) }}
tolerations:
  - {key: node-role.kubernetes.io/control-plane, operator: Exists}
  - {key: node-role.kubernetes.io/master, operator: Exists}
  - {key: node-role.kubernetes.io/etcd, operator: Exists}
  - {key: CriticalAddonsOnly, operator: Exists}
  - {key: node.kubernetes.io/not-ready, operator: Exists}
  - {key: node.kubernetes.io/network-unavailable, operator: Exists}
  - {key: node.cloudprovider.kubernetes.io/uninitialized, operator: Exists}
  - {key: {{ (first .).Values.agentNotReadyTaintKey | quote }}, operator: Exists}
  {{- include "causeway.items" $values.tolerations | nindent 2 }}
{{- end }}

{{/* Takes (list AFFINITY NODES), and gives JSON. A requirement on a node's name can have only one value. */}}
{{- define "causeway.affinityAvoiding" }}
{{- $affinity := first . }}
{{- if last . }}
  {{- $affinity = deepCopy ($affinity | default dict) }}
  {{- $ofNodes := $affinity.nodeAffinity | default dict }}
  {{- $terms := ($ofNodes.requiredDuringSchedulingIgnoredDuringExecution).nodeSelectorTerms | default (list dict) }}
  {{- range $node := last . }}
    {{- $elsewhere := dict "key" "metadata.name" "operator" "NotIn" "values" (list (toString $node)) }}
    {{- range $terms }}{{ $_ := set . "matchFields" (append (.matchFields | default list) $elsewhere) }}{{ end }}
  {{- end }}
  {{- $_ := set $ofNodes "requiredDuringSchedulingIgnoredDuringExecution" (dict "nodeSelectorTerms" $terms) }}
  {{- $_ := set $affinity "nodeAffinity" $ofNodes }}
{{- end }}
{{- toJson $affinity }}
{{- end }}

{{/* The annotations of an object that Helm and Argo CD must not delete, as JSON. */}}
{{- define "causeway.kept" }}
{{- dict "helm.sh/resource-policy" "keep" "argocd.argoproj.io/sync-options" "Prune=false,Delete=false" | toJson }}
{{- end }}

{{/* Takes a name or an address. */}}
{{- define "causeway.urlHost" }}{{ ternary (printf "[%s]" .) . (and (contains ":" .) (not (hasPrefix "[" .))) }}{{ end }}

{{/* Further items of a list; nothing if there are none. */}}
{{- define "causeway.items" }}{{ with . }}{{ toYaml . }}{{ end }}{{ end }}

{{/* Takes a port. Liveness does not depend on any store. */}}
{{- define "causeway.liveness" -}}
startupProbe: {httpGet: {host: 127.0.0.1, port: {{ . }}, path: /healthz}, periodSeconds: 2, failureThreshold: 300}
livenessProbe: {httpGet: {host: 127.0.0.1, port: {{ . }}, path: /healthz}, periodSeconds: 30, timeoutSeconds: 5, failureThreshold: 10}
{{- end }}

{{- define "causeway.probes" -}}
{{ include "causeway.liveness" . }}
readinessProbe: {httpGet: {host: 127.0.0.1, port: {{ . }}, path: /readyz}, periodSeconds: 3, timeoutSeconds: 5}
{{- end }}

{{/* Each replica has the ports of its node, so an old one must end before its successor can start there. */}}
{{- define "causeway.strategy" -}}
strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 0, maxUnavailable: 1}}
{{- end }}

{{/* The PodDisruptionBudget of a Deployment, if its values ask for one. Takes {root, name, labels, values}. */}}
{{- define "causeway.disruptionBudget" }}
{{- if .values.enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "causeway.metadata" (list .root .name .labels) | nindent 2 }}
spec:
  selector: {matchLabels: {k8s-app: {{ .name }}}}
  {{- if kindIs "invalid" .values.minAvailable }}
  maxUnavailable: {{ ternary 1 .values.maxUnavailable (kindIs "invalid" .values.maxUnavailable) }}
  {{- else }}
  minAvailable: {{ .values.minAvailable }}
  {{- end }}
  {{- with .values.unhealthyPodEvictionPolicy }}
  unhealthyPodEvictionPolicy: {{ . }}
  {{- end }}
{{- end }}
{{- end }}
