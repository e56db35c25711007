{{/* Completes the values, and finds those that have no effect. */}}

{{/*
Every template begins with this. It gives absent values their defaults: `helm upgrade --reuse-values` leaves out what the earlier
chart did not have, and Helm removes a value that is set to null.
*/}}
{{- define "causeway.complete" }}
{{- include "causeway.addDefaults" (list .Values (.Files.Get "files/defaults.json" | fromJson)) }}
{{- /* A copy, because other charts of the release share the original. */}}
{{- with .Values.namespaceOverride }}{{ $_ := set $ "Release" (set (deepCopy $.Release) "Namespace" .) }}{{ end }}
{{- include "causeway.applyDefaultsOf" . }}
{{- end }}

{{/* Takes (list VALUES DEFAULTS). */}}
{{- define "causeway.addDefaults" }}
{{- $values := first . }}
{{- range $key, $default := last . }}
  {{- $value := index $values $key }}
  {{- if kindIs "invalid" $value }}
    {{- $_ := set $values $key $default }}
  {{- else if and (kindIs "map" $value) (kindIs "map" $default) }}
    {{- include "causeway.addDefaults" (list $value $default) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* The entries of files/missing-features.yaml that the values ask for, each with its `value`, as a JSON object. */}}
{{- define "causeway.missingFeatures" }}
{{- $found := dict }}
{{- range $path, $feature := .Files.Get "files/missing-features.yaml" | fromYaml }}
  {{- $value := $.Values.AsMap }}
  {{- range splitList "." $path }}
    {{- if kindIs "map" $value }}{{ $value = get $value . }}{{ else }}{{ $value = "" }}{{ end }}
  {{- end }}
  {{- if hasPrefix "extraConfig." $path }}
    {{- $variable := trimPrefix "extraConfig." $path | replace "-" "_" | upper }}
    {{- range $.Values.extraEnv }}
      {{- if has .name (list (print "CILIUM_" $variable) (print "CAUSEWAY_" $variable)) }}{{ $value = .value }}{{ end }}
    {{- end }}
  {{- end }}
  {{- $usual := $feature.usual | default (list false) | toStrings | concat (list "" "[]" "<nil>") }}
  {{- if not (has (toString $value | lower) $usual) }}
    {{- $_ := set $found $path (set (deepCopy $feature) "value" (ternary (join "," $value) (toString $value) (kindIs "slice" $value))) }}
  {{- end }}
{{- end }}
{{- toJson $found }}
{{- end }}

{{/* One line for each value that is turned on and that the chart does not read: "tuning PATH" or "unknown PATH". Takes {values, known, other, path}. */}}
{{- define "causeway.unreadValues" }}
{{- range $key, $value := .values }}
  {{- $path := print $.path $key }}
  {{- $known := get $.known $key }}
  {{- $kind := get $.other $path | default "unknown" }}
  {{- $isSection := and (kindIs "map" $known) $known }}
  {{- if or (not $value) (eq $kind "idle") (and (hasKey $.known $key) (not $isSection)) }}
  {{- else if not (kindIs "map" $value) }}
    {{- println $kind $path }}
  {{- else if eq $kind "tuning" }}
    {{- if and (dig "enabled" true $value) (values $value | compact) }}{{ println $kind $path }}{{ end }}
  {{- else }}
    {{- include "causeway.unreadValues" (dict "values" $value "known" ($known | default dict) "other" $.other "path" (print $path ".")) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* {tuning, unknown}: the names of those values, as JSON. */}}
{{- define "causeway.valuesWithoutEffect" }}
{{- $other := dict }}
{{- range $kind, $paths := .Files.Get "files/other-values.yaml" | fromYaml }}
  {{- range splitList " " $paths }}{{ $_ := set $other . $kind }}{{ end }}
{{- end }}
{{- range .Files.Get "files/missing-features.yaml" | fromYaml | keys }}{{ $_ := set $other . "idle" }}{{ end }}
{{- $_ := set $other "valuesLeftOut" "idle" }}
{{- $known := .Files.Get "files/defaults.json" | fromJson }}
{{- $found := dict "tuning" list "unknown" list }}
{{- range include "causeway.unreadValues" (dict "values" .Values.AsMap "known" $known "other" $other "path" "") | splitList "\n" | compact }}
  {{- $line := splitn " " 2 . }}
  {{- $_ := set $found $line._0 (append (get $found $line._0) $line._1) }}
{{- end }}
{{- toJson $found }}
{{- end }}
