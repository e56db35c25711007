{{- include "causeway.complete" . }}
{{- define "causeway.certificatesPod" -}}
{{ include "causeway.scheduling" (list . .Values.operator "system-cluster-critical") }}
{{ include "causeway.nonRoot" . }}
serviceAccountName: causeway-certificates
restartPolicy: OnFailure
containers:
  - name: certificates
    {{- include "causeway.unprivileged" . | nindent 4 }}
    command: [causeway, chart, certificates, {{ quote .Release.Namespace }}, causeway-certificates]
    env: {{- include "causeway.apiServerEnv" . | nindent 6 }}
    {{- include "causeway.helperResources" (list . .Values.certgen.resources) | nindent 4 }}
{{- end }}

{{- $requests := include "causeway.certificates" (list . "cronJob") }}
{{- $secrets := list }}
{{- range fromJsonArray $requests }}{{ $secrets = concat $secrets (list .secret .authority) }}{{ end }}
{{- if $secrets }}
{{- $pod := include "causeway.certificatesPod" . }}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "causeway.metadata" (list . "causeway-certificates") | nindent 2 }}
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
# A Job cannot be changed, so each version of it has another name.
apiVersion: batch/v1
kind: Job
{{- $version := print $requests $pod .Values.tls.ca.cert | sha256sum | trunc 8 }}
metadata: {{- include "causeway.metadata" (list . (print "causeway-certificates-" $version)) | nindent 2 }}
spec:
  template:
    spec: {{- $pod | nindent 6 }}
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
        spec: {{- $pod | nindent 10 }}
{{- end }}
{{- end }}
