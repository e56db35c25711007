{{/* Finds the values that have no effect. */}}

{{/* One line for each value below `values` that `known` lacks. Takes {values, known, fixed, path}. */}}
{{- define "causeway.unknownValues" }}
{{- range $key, $value := .values }}
  {{- $path := print $.path $key }}
  {{- $known := get $.known $key }}
  {{- if or (kindIs "invalid" $value) (has (toString $value) (list "" "[]")) (kindIs "bool" $known) (eq $path "global") }}
  {{- else if hasKey $.fixed $path }}
    {{- $fixed := get $.fixed $path }}
    {{- if ne (toString $value) (toString $fixed.is) }}{{ printf "%s=%v: %s\n" $path $value $fixed.otherwise }}{{ end }}
  {{- else if kindIs "map" $value }}
    {{- include "causeway.unknownValues" (dict "values" $value "known" ($known | default dict) "fixed" $.fixed "path" (print $path ".")) }}
  {{- else }}
    {{- println $path }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "causeway.valuesWithoutEffect" }}
{{- $known := .Files.Get "files/known-values.json" | fromJson }}
{{- $fixed := .Files.Get "files/fixed-values.yaml" | fromYaml }}
{{- include "causeway.unknownValues" (dict "values" .Values.AsMap "known" $known "fixed" $fixed "path" "") }}
{{- if include "causeway.isCiliumImage" . }}
  {{- printf "image: it is Cilium's, so %s is used\n" (include "causeway.imageName" .) }}
{{- end }}
{{- if not (has (.Values.cni.chainingMode | default "none") (list "none" "portmap")) }}
  {{- printf "cni.chainingMode=%s: Causeway is the first plugin, and connects the pods itself\n" .Values.cni.chainingMode }}
{{- end }}
{{- end }}
