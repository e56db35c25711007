{{- /* Refuses values that promise protection and would give none. Notes are not enough: `helm template` does not print them. */}}
{{- include "causeway.complete" . }}
{{- $broken := include "causeway.brokenPromises" . | fromJson }}
{{- /* Release 0.2.0 took them, so its installations get the notes. */}}
{{- if and $broken (ne .Values.defaultsOf "0.2.0") }}
  {{- $lines := list }}
  {{- range $path, $why := $broken }}{{ $lines = append $lines (printf "%s has no effect: %s" $path $why) }}{{ end }}
  {{- $names := concat .Values.waive (keys $broken | sortAlpha) | join "," }}
  {{- fail (printf "%s. Remove the value, or do without the protection: --set 'waive={%s}'" (join "; " $lines) $names) }}
{{- end }}
