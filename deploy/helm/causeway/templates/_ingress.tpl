{{/* Not empty if agents give CiliumEnvoyConfigs to Envoy. */}}
{{- define "causeway.usesEnvoyConfigs" }}
{{- if or .Values.envoyConfig.enabled .Values.ingressController.enabled .Values.gatewayAPI.enabled (eq .Values.loadBalancer.l7.backend "envoy") }}true{{ end }}
{{- end }}

{{/* Why Envoy does not get the connections that the values ask for; empty if it does. */}}
{{- define "causeway.ingressLoss" }}
{{- $ingress := .Values.ingressController }}
{{- if and (include "causeway.usesEnvoyConfigs" .) (not .Values.l7Proxy) -}}
ingressController, gatewayAPI, envoyConfig and loadBalancer.l7 have no effect without Envoy: set l7Proxy=true.
{{- else if and $ingress.enabled (not $ingress.hostNetwork.enabled) (not (include "causeway.replacesKubeProxy" .)) -}}
Only pods reach Ingresses: set kubeProxyReplacement=true, or ingressController.hostNetwork.enabled=true.
{{- else if and .Values.gatewayAPI.enabled (not .Values.gatewayAPI.hostNetwork.enabled) (not (include "causeway.replacesKubeProxy" .)) -}}
Only pods reach Gateways: set kubeProxyReplacement=true, or gatewayAPI.hostNetwork.enabled=true.
{{- end }}
{{- end }}

{{/* The options for Ingress, Gateway API and CiliumEnvoyConfig, as a JSON object. */}}
{{- define "causeway.ingressOptions" }}
{{- $options := dict }}
{{- if include "causeway.usesEnvoyConfigs" . }}
  {{- $_ := set $options "enable-envoy-config" true }}
{{- end }}
{{- with .Values.loadBalancer.l7 }}
  {{- if eq .backend "envoy" }}
    {{- $options = merge $options (dict "loadbalancer-l7" "envoy" "loadbalancer-l7-ports" (join "," .ports) "loadbalancer-l7-algorithm" .algorithm) }}
  {{- end }}
{{- end }}
{{- with and .Values.ingressController.enabled .Values.ingressController }}
  {{- $all := dict
    "enable-ingress-controller" true
    "ingress-default-lb-mode" .loadbalancerMode
    "ingress-shared-lb-service-name" .service.name
    "ingress-lb-annotation-prefixes" (join "," .ingressLBAnnotationPrefixes | default ",")
    "enforce-ingress-https" .enforceHttps
    "enable-ingress-proxy-protocol" .enableProxyProtocol
    "ingress-default-secret-namespace" .defaultSecretNamespace
    "ingress-default-secret-name" .defaultSecretName
    "enable-ingress-secrets-sync" .secretsNamespace.sync
    "ingress-secrets-namespace" .secretsNamespace.name
    "ingress-hostnetwork-enabled" .hostNetwork.enabled
    "ingress-hostnetwork-shared-listener-port" (int .hostNetwork.sharedListenerPort)
    "ingress-hostnetwork-nodelabelselector" (include "causeway.labelOption" .hostNetwork.nodes.matchLabels)
  }}
  {{- range $name, $value := $all }}{{ $_ := set $options $name $value }}{{ end }}
{{- end }}
{{- with and .Values.gatewayAPI.enabled .Values.gatewayAPI }}
  {{- $all := dict
    "enable-gateway-api" true
    "enable-gateway-api-alpn" .enableAlpn
    "enable-gateway-api-app-protocol" .enableAppProtocol
    "enable-gateway-api-proxy-protocol" .enableProxyProtocol
    "enable-gateway-api-secrets-sync" .secretsNamespace.sync
    "gateway-api-secrets-namespace" .secretsNamespace.name
    "gateway-api-use-remote-address" .useRemoteAddress
    "gateway-api-xff-num-trusted-hops" (int .xffNumTrustedHops)
    "gateway-api-service-externaltrafficpolicy" .externalTrafficPolicy
    "gateway-api-service-labels" (include "causeway.labelOption" .serviceLabels)
    "gateway-api-hostnetwork-enabled" .hostNetwork.enabled
    "gateway-api-hostnetwork-nodelabelselector" (include "causeway.labelOption" .hostNetwork.nodes.matchLabels)
  }}
  {{- range $name, $value := $all }}{{ $_ := set $options $name $value }}{{ end }}
{{- end }}
{{- toJson $options }}
{{- end }}

{{/* A map of labels as KEY=VALUE,... */}}
{{- define "causeway.labelOption" }}
{{- $labels := list }}
{{- range $key, $value := . }}{{ $labels = append $labels (print $key "=" $value) }}{{ end }}
{{- join "," $labels }}
{{- end }}

{{/* The namespaces for copies of Secrets, each with whether the chart creates it, as a JSON object. */}}
{{- define "causeway.secretCopies" }}
{{- $all := dict }}
{{- range list .Values.ingressController .Values.gatewayAPI }}
  {{- with and .enabled .secretsNamespace.sync .secretsNamespace }}{{ $_ := set $all .name (or .create (get $all .name)) }}{{ end }}
{{- end }}
{{- toJson $all }}
{{- end }}
