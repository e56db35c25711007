{{- /* The method cronJob: a pod issues the certificates, and a CronJob renews them. */}}
{{- include "causeway.complete" . }}
{{- /* Takes (list $ ARGUMENTS...). */}}
{{- define "causeway.certificatesPod" -}}
{{- $root := first . -}}
{{- /* What keeps operators apart would keep this pod off their nodes. */}}
{{- $placement := pick $root.Values.operator "priorityClassName" "nodeSelector" "tolerations" }}
{{- $_ := set $placement "affinity" (omit ($root.Values.operator.affinity | default dict) "podAntiAffinity") }}
{{- /* It reads the keys of the store's root and authority, which only the nodes of members may have. */}}
{{- if and (include "causeway.hasUserPerNode" $root) (eq $root.Values.store.tls.method "cronJob") }}
  {{- $placement = dict "priorityClassName" $placement.priorityClassName "nodeSelector" (dict "causeway/store" "true") "tolerations" (list (dict "operator" "Exists")) }}
{{- end -}}
{{ include "causeway.scheduling" (list $root $placement "system-cluster-critical") }}
{{ include "causeway.nonRoot" $root }}
serviceAccountName: causeway-certificates
containers:
  - name: certificates
    {{- include "causeway.unprivileged" $root | nindent 4 }}
    command: [causeway, chart, certificates, {{ quote $root.Release.Namespace }}, causeway-certificates]
    args: {{ rest . | toJson }}
    env: {{- include "causeway.apiServerEnv" $root | nindent 6 }}
    {{- include "causeway.helperResources" (list $root $root.Values.certgen.resources) | nindent 4 }}
{{- end }}

{{- $requests := include "causeway.certificates" (list . "cronJob") }}
{{- $secrets := list }}
{{- range fromJsonArray $requests }}{{ $secrets = concat $secrets (list .secret .authority) }}{{ end }}
{{- if $secrets }}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "causeway.metadata" (list . "causeway-certificates") | nindent 2 }}
  annotations: {{ include "causeway.requestsAnnotations" . }}
data:
  requests.json: {{ quote $requests }}
---
{{ include "causeway.serviceAccount" (dict "root" . "name" "causeway-certificates") }}
---
{{ include "causeway.role" (dict "root" . "kind" "Role" "name" "causeway-certificates") }}
rules:
  - {apiGroups: [""], resources: [configmaps], resourceNames: [causeway-certificates], verbs: [get]}
  # Server-side apply names the Secret that it creates, so this right can be limited by name.
  - {apiGroups: [""], resources: [secrets], resourceNames: {{ uniq $secrets | toJson }}, verbs: [get, create, patch]}
---
# Not a Job, because Helm or a prune may delete a Secret after that has run, and nothing would run it again.
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "causeway.metadata" (list . "causeway-certificates") | nindent 2 }}
spec:
  replicas: 1
  selector: {matchLabels: {k8s-app: causeway-certificates}}
  {{- include "causeway.strategy" . | nindent 2 }}
  template:
    metadata:
      labels: {k8s-app: causeway-certificates, app.kubernetes.io/part-of: causeway}
      annotations:
        causeway/requests: {{ print $requests .Values.tls.ca.cert | sha256sum | trunc 8 | quote }}
        cluster-autoscaler.kubernetes.io/safe-to-evict: "true"
    spec: {{- include "causeway.certificatesPod" (list . "--replace-missing") | nindent 6 }}
{{- $schedules := dict "causeway-certificates" .Values.clustermesh.apiserver.tls.auto.schedule }}
{{- if eq (include "causeway.hubbleIssuer" . | fromJson).method "cronJob" }}
  {{- with .Values.hubble.tls.auto.schedule }}
    {{- if not (has . (values $schedules)) }}{{ $_ := set $schedules "hubble-generate-certs" . }}{{ end }}
  {{- end }}
{{- end }}
{{- range $name, $schedule := $schedules }}
---
# It renews the certificates of which half the validity has passed.
apiVersion: batch/v1
kind: CronJob
metadata: {{- include "causeway.metadata" (list $ $name) | nindent 2 }}
spec:
  schedule: {{ quote $schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      template:
        spec: {{- include "causeway.certificatesPod" (list $) | nindent 10 }}
          restartPolicy: OnFailure
{{- end }}
{{- end }}
