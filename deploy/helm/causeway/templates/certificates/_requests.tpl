{{/*
The certificates that one method issues, as a JSON list. Takes (list $ METHOD).

The store has an authority of its own. That of the mesh is shared with other clusters, which must never write here.
Its members have one more, so that no client can act as a member.
*/}}
{{- define "causeway.certificates" }}
{{- $values := (first .).Values }}
{{- $all := list }}
{{- if and (not $values.etcd.enabled) (eq $values.store.tls.method (last .)) }}
  {{- $all = list
    (dict "secret" "causeway-store-server-cert" "authority" "causeway-store-ca" "commonName" "causeway-store" "hosts" (list "causeway-store"))
    (dict "secret" "causeway-store-client-cert" "authority" "causeway-store-ca" "commonName" "node:causeway")
    (dict "secret" "causeway-store-root-cert" "authority" "causeway-store-ca" "commonName" "root")
  }}
  {{- if include "causeway.storeAnnounces" (first .) }}
    {{- $peer := dict "authority" "causeway-store-peer-ca" "commonName" "causeway-store-peer" }}
    {{- $all = append $all (merge (dict "secret" "causeway-store-peer-server-cert" "hosts" (list "causeway-store-peer")) $peer) }}
    {{- $all = append $all (merge (dict "secret" "causeway-store-peer-client-cert") $peer) }}
  {{- end }}
{{- end }}
{{- $mesh := $values.clustermesh }}
{{- $tls := $mesh.apiserver.tls }}
{{- if and (or $mesh.useAPIServer $mesh.config.enabled) $tls.auto.enabled (eq $tls.auto.method (last .)) }}
  {{- $name := "clustermesh-apiserver.cilium.io" }}
  {{- $hosts := list $name (print "*." $mesh.config.domain) (printf "clustermesh-apiserver.%s.svc" (first .).Release.Namespace) "127.0.0.1" }}
  {{- $hosts = concat $hosts $tls.auto.server.extraDnsNames $tls.auto.server.extraIpAddresses }}
  {{- $days := int $tls.auto.certValidityDuration }}
  {{- $user := ternary (print "remote-" $values.cluster.name) "remote" (eq $tls.authMode "cluster") }}
  {{- $all = append $all (dict "secret" "clustermesh-apiserver-server-cert" "authority" "cilium-ca" "commonName" $name "hosts" $hosts "days" $days) }}
  {{- $all = append $all (dict "secret" "clustermesh-apiserver-remote-cert" "authority" "cilium-ca" "commonName" $user "days" $days) }}
{{- end }}
{{- $ofHubble := include "causeway.hubbleIssuer" (first .) | fromJson }}
{{- if eq $ofHubble.method (last .) }}
  {{- range include "causeway.hubbleCertificates" (first .) | fromJson }}
    {{- if not .isGiven }}{{ $all = append $all (merge (pick . "secret" "commonName" "hosts") (omit $ofHubble "method")) }}{{ end }}
  {{- end }}
{{- end }}
{{- toJson $all }}
{{- end }}

{{/* Splits the hosts of a certificate into {ips, names}, as JSON. */}}
{{- define "causeway.hosts" }}
{{- $ips := list }}
{{- $names := list }}
{{- range . }}
  {{- if regexMatch "^[0-9.]+$|:" . }}{{ $ips = append $ips . }}{{ else }}{{ $names = append $names . }}{{ end }}
{{- end }}
{{- dict "ips" $ips "names" $names | toJson }}
{{- end }}

{{/* Takes (list $ OBJECT). Whether Helm counts an object of the cluster as part of this release. */}}
{{- define "causeway.isOfRelease" }}
{{- if eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" (last .)) (first .).Release.Name }}true{{ end }}
{{- end }}

{{/* Takes a Secret of the cluster. Whether the Job of an earlier release has written it, and Kubernetes deletes it with that ConfigMap. */}}
{{- define "causeway.isOfJob" }}
{{- range dig "metadata" "ownerReferences" list . }}{{ if eq .name "causeway-certificates" }}true{{ end }}{{ end }}
{{- end }}

{{/* Takes a Secret of the cluster. The method that has written it; nothing for those of earlier releases. */}}
{{- define "causeway.issuedBy" }}
{{- dig "metadata" "labels" "causeway/issued-by" "" . }}
{{- end }}

{{/* Takes a Secret of the cluster. Whether cert-manager has written it. It stays when its Certificate goes, and nobody renews it. */}}
{{- define "causeway.isOfCertManager" }}
{{- if dig "metadata" "annotations" "cert-manager.io/certificate-name" "" . }}true{{ end }}
{{- end }}

{{/*
The annotations of the ConfigMap causeway-certificates. Only the issuer's pod frees Secrets from this owner, and after a failed
upgrade it may never have run.
*/}}
{{- define "causeway.requestsAnnotations" }}
{{- $annotations := dict }}
{{- range concat (include "causeway.certificates" (list . "helm") | fromJsonArray) (include "causeway.certificates" (list . "cronJob") | fromJsonArray) }}
  {{- if not $annotations }}
    {{- range list .authority .secret }}
      {{- if include "causeway.isOfJob" (lookup "v1" "Secret" $.Release.Namespace .) }}{{ $_ := set $annotations "helm.sh/resource-policy" "keep" }}{{ end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- toJson $annotations }}
{{- end }}
