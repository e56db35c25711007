{{- include "causeway.complete" . }}
{{- if and (not .Values.etcd.enabled) (eq .Values.store.tls.method "certmanager") }}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {{- include "causeway.metadata" (list . "causeway-self-signed") | nindent 2 }}
spec: {selfSigned: {}}
{{- range $name := compact (list "causeway-store-ca" (and (include "causeway.storeAnnounces" .) "causeway-store-peer-ca")) }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{- include "causeway.metadata" (list $ $name) | nindent 2 }}
spec:
  isCA: true
  commonName: {{ $name }}
  secretName: {{ $name }}
  duration: 87600h
  privateKey: {algorithm: ECDSA, rotationPolicy: Never}
  issuerRef: {name: causeway-self-signed}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {{- include "causeway.metadata" (list $ $name) | nindent 2 }}
spec: {ca: {secretName: {{ $name }}}}
{{- end }}
{{- end }}
{{- range include "causeway.certificates" (list . "certmanager") | fromJsonArray }}
{{- $hosts := include "causeway.hosts" .hosts | fromJson }}
{{- $issuer := ternary $.Values.clustermesh.apiserver.tls.auto.certManagerIssuerRef (dict "name" .authority) (eq .authority "cilium-ca") }}
{{- $value := "clustermesh.apiserver.tls.auto.certManagerIssuerRef" }}
{{- if hasKey . "issuer" }}{{ $issuer = .issuer }}{{ $value = "hubble.tls.auto.certManagerIssuerRef" }}{{ end }}
{{- if not $issuer }}{{ fail (print "the method certmanager needs " $value) }}{{ end }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{- include "causeway.metadata" (list $ .secret) | nindent 2 }}
spec:
  secretName: {{ .secret }}
  commonName: {{ quote .commonName }}
  dnsNames: {{ toJson $hosts.names }}
  ipAddresses: {{ toJson $hosts.ips }}
  {{- with .days }}
  duration: {{ mul . 24 }}h
  {{- end }}
  usages: [digital signature, {{ if .hosts }}server{{ else }}client{{ end }} auth]
  privateKey: {{ .privateKey | default (dict "algorithm" "ECDSA") | toJson }}
  {{- with .subject }}
  subject: {{ toJson . }}
  {{- end }}
  issuerRef: {{ toJson $issuer }}
{{- end }}
