{{/* What the chart knows about the cluster, and how pods reach its API server. */}}

{{/* Whether `lookup` finds nothing, as under `helm template`. */}}
{{- define "causeway.isOffline" }}{{ if not (lookup "v1" "Namespace" "" "kube-system") }}true{{ end }}{{ end }}

{{/* Older charts of Cilium had the word strict. */}}
{{- define "causeway.replacesKubeProxy" }}
{{- if has (toString .Values.kubeProxyReplacement | lower) (list "true" "t" "1" "strict") }}true{{ end }}
{{- end }}

{{/* The API server as JSON: {host, port}, or {urls} with commas, or {} for its Service. */}}
{{- define "causeway.apiServer" }}
{{- $found := dict }}
{{- $urls := get .Values.extraConfig "k8s-api-server-urls" | default .Values.k8s.apiServerURLs | join "," }}
{{- $urls = regexSplit "[\\s,]+" $urls -1 | compact }}
{{- if ne .Values.k8sServiceHost "auto" }}
  {{- $found = dict "host" .Values.k8sServiceHost "port" (.Values.k8sServicePort | default 6443) }}
{{- else if not $urls }}
  {{- $namespace := .Values.k8sServiceLookupNamespace | default "kube-public" }}
  {{- $name := .Values.k8sServiceLookupConfigMapName | default "cluster-info" }}
  {{- $kubeconfig := lookup "v1" "ConfigMap" $namespace $name | dig "data" "kubeconfig" "" | fromYaml }}
  {{- with $kubeconfig.clusters | default list | first | default dict | dig "cluster" "server" "" }}
    {{- $url := urlParse . }}
    {{- $found = dict "host" $url.hostname "port" (regexFind ":[0-9]+$" $url.host | trimPrefix ":" | default 443) }}
  {{- else }}
    {{- $slice := lookup "discovery.k8s.io/v1" "EndpointSlice" "default" "kubernetes" }}
    {{- range $slice.endpoints }}
      {{- $urls = append $urls (printf "https://%s:%v" (include "causeway.urlHost" (first .addresses)) (first $slice.ports).port) }}
    {{- end }}
    {{- if and (not $urls) (include "causeway.replacesKubeProxy" $) }}
      {{- fail (printf "k8sServiceHost=auto: cannot read the ConfigMap %s/%s, as under `helm template`: set the API server's address" $namespace $name) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- range $urls }}
  {{- if not (regexMatch "^https?://[^/]" .) }}{{ fail (printf "k8s.apiServerURLs: %q is not a URL such as https://192.0.2.1:6443" .) }}{{ end }}
{{- end }}
{{- set $found "urls" (join "," $urls) | toJson }}
{{- end }}

{{/* Environment variables that say where the API server is. */}}
{{- define "causeway.apiServerEnv" }}
{{- $server := include "causeway.apiServer" . | fromJson }}
{{- $reference := .Values.k8sServiceHostRef }}
{{- if $reference.name }}
- {name: KUBERNETES_SERVICE_HOST, valueFrom: {configMapKeyRef: {name: {{ quote $reference.name }}, key: {{ required "k8sServiceHostRef.name needs k8sServiceHostRef.key" $reference.key | quote }}}}}
{{- else if $server.host }}
- {name: KUBERNETES_SERVICE_HOST, value: {{ trimAll "[]" $server.host | quote }}}
{{- end }}
{{- if or $reference.name $server.host }}
- {name: KUBERNETES_SERVICE_PORT, value: {{ $server.port | default 6443 | quote }}}
{{- end }}
{{- with $server.urls }}
- {name: CAUSEWAY_K8S_API_SERVER_URLS, value: {{ quote . }}}
{{- end }}
{{- end }}
