{{- /* What must stay in the release when the method changes between helm and cronJob, so that no authority is deleted. */}}
{{- include "causeway.complete" . }}
{{- $ofHelm := list }}
{{- $hasJob := false }}
{{- $isOwnedByJob := false }}
{{- range include "causeway.certificates" (list . "helm") | fromJsonArray }}{{ $ofHelm = concat $ofHelm (list .secret .authority) }}{{ end }}

{{- /* The issuer goes on with Helm's authorities, and with those certificates that it would issue for ten years, too. */}}
{{- $inherited := list }}
{{- range include "causeway.certificates" (list . "cronJob") | fromJsonArray }}
  {{- $hasJob = true }}
  {{- $inherited = append $inherited .authority }}
  {{- if not .days }}{{ $inherited = append $inherited .secret }}{{ end }}
{{- end }}
{{- /* helm.yaml keeps the mesh's authority. */}}
{{- range without (uniq $inherited) "cilium-ca" }}
{{- $secret := lookup "v1" "Secret" $.Release.Namespace . }}
{{- if and (include "causeway.isOfRelease" (list $ $secret)) (ne (include "causeway.issuedBy" $secret) "cronJob") (not (include "causeway.isOfCertManager" $secret)) (not (has . $ofHelm)) }}
---
apiVersion: v1
kind: Secret
type: {{ $secret.type }}
metadata: {{- include "causeway.metadata" (list $ . (dict "causeway/issued-by" "helm")) | nindent 2 }}
  annotations: {{ set (pick $secret.metadata.annotations "causeway/issued-for") "helm.sh/resource-policy" "keep" | toJson }}
data: {{ toJson $secret.data }}
{{- end }}
{{- end }}

{{- /* Kubernetes deletes the Secrets of an earlier release's Job together with its ConfigMap. */}}
{{- range uniq $ofHelm }}
  {{- if include "causeway.isOfJob" (lookup "v1" "Secret" $.Release.Namespace .) }}{{ $isOwnedByJob = true }}{{ end }}
{{- end }}
{{- if and $isOwnedByJob (not $hasJob) }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "causeway.metadata" (list . "causeway-certificates") | nindent 2 }}
  annotations: {{ include "causeway.requestsAnnotations" . }}
data: {requests.json: "[]"}
{{- end }}
