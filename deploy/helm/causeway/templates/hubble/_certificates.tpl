{{/* Hubble's certificates. Pods mount their Secrets, and read the files again for each new connection. */}}

{{/* Those that are in use, as a JSON object by role. Each has {secret, commonName, hosts, isGiven, cert, key}. */}}
{{- define "causeway.hubbleCertificates" }}
{{- $hubble := .Values.hubble }}
{{- $all := dict }}
{{- if and $hubble.enabled $hubble.tls.enabled }}
  {{- $_ := set $all "server" (list $hubble.tls.server "hubble-server-certs" (printf "*.%s.hubble-grpc.cilium.io" .Values.cluster.name)) }}
  {{- if or $hubble.relay.enabled $hubble.ui.enabled }}
    {{- $_ := set $all "client" (list $hubble.relay.tls.client "hubble-relay-client-certs" "*.hubble-relay.cilium.io") }}
  {{- end }}
{{- end }}
{{- if and $hubble.enabled $hubble.relay.enabled $hubble.relay.tls.server.enabled }}
  {{- $_ := set $all "relay" (list $hubble.relay.tls.server "hubble-relay-server-certs" "*.hubble-relay.cilium.io") }}
{{- end }}
{{- if and (include "causeway.hubble" . | fromJson).metricsPort $hubble.metrics.tls.enabled }}
  {{- $_ := set $all "metrics" (list $hubble.metrics.tls.server "hubble-metrics-server-certs" (print .Values.cluster.name ".hubble-metrics.cilium.io")) }}
{{- end }}
{{- $found := dict }}
{{- range $role, $_ := $all }}
  {{- $values := first . }}
  {{- $one := dict "secret" ($values.existingSecret | default (index . 1)) "commonName" (last .) }}
  {{- if ne $role "client" }}{{ $_ := set $one "hosts" (concat (list (last .)) $values.extraDnsNames $values.extraIpAddresses) }}{{ end }}
  {{- if not $values.existingSecret }}{{ $one = merge $one (pick $values "cert" "key") }}{{ end }}
  {{- $_ := set $found $role (set $one "isGiven" (or $values.existingSecret $values.cert (not $hubble.tls.auto.enabled))) }}
{{- end }}
{{- toJson $found }}
{{- end }}

{{/*
Who issues them, as JSON: {method, authority, days}, and for cert-manager {issuer, subject, privateKey}.

In a mesh they come from its authority, which other clusters trust. Before that Hubble has its own, so that cilium-ca is still
free for the authority that the clusters will share.
*/}}
{{- define "causeway.hubbleIssuer" }}
{{- $auto := .Values.hubble.tls.auto }}
{{- $mesh := .Values.clustermesh.apiserver.tls.auto }}
{{- $isMeshed := include "causeway.isMeshed" . }}
{{- $ofMesh := and $isMeshed (ternary $mesh.method "cronJob" $mesh.enabled) }}
{{- $method := $auto.method }}
{{- if not (and .Values.hubble.enabled $auto.enabled) }}
  {{- $method = "none" }}
{{- else if not $method }}
  {{- $method = $ofMesh | default (ternary "helm" "cronJob" (eq .Values.store.tls.method "helm")) }}
  {{- /* An upgrade leaves the method as it is. */}}
  {{- with and (ne $method "certmanager") (or (not $isMeshed) $mesh.enabled) (lookup "v1" "Secret" .Release.Namespace "hubble-server-certs") }}
    {{- $method = include "causeway.issuedBy" . | default (ternary "cronJob" "helm" (empty (include "causeway.isOfRelease" (list $ .)))) }}
  {{- end }}
{{- else if and (eq $method "helm") $ofMesh (ne $ofMesh "helm") (not .Values.tls.ca.cert) (include "causeway.isOffline" .) }}
  {{- /* Each rendering would replace the authority of the mesh. */}}
  {{- $method = $ofMesh }}
{{- end }}
{{- $authority := ternary "cilium-ca" "causeway-hubble-ca" (not (empty (or $isMeshed .Values.tls.ca.cert))) }}
{{- $found := dict "method" $method "authority" $authority "days" (int $auto.certValidityDuration) }}
{{- if eq $method "certmanager" }}
  {{- $found = set (merge $found (pick $auto "subject" "privateKey")) "issuer" ($auto.certManagerIssuerRef | default $mesh.certManagerIssuerRef) }}
{{- end }}
{{- toJson $found }}
{{- end }}
