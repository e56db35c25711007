apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: edge}
spec:
  gatewayClassName: cilium
  allowedListeners: {namespaces: {from: Selector, selector: {matchLabels: {kubernetes.io/metadata.name: shop}}}}
  tls:
    backend: {clientCertificateRef: {name: client}}
    frontend: {default: {}, perPort: [{port: 8443, tls: {validation: {caCertificateRefs: [{group: "", kind: ConfigMap, name: ca}]}}}]}
  listeners:
    - {name: wide, port: 443, protocol: HTTPS, hostname: "*.example", tls: {certificateRefs: [{name: a}, {name: b}, {name: a}]}}
    - {name: passed, port: 443, protocol: TLS, hostname: passed.example, tls: {mode: Passthrough}}
    - {name: clients, port: 8443, protocol: TLS, tls: {certificateRefs: [{name: a}]}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: ListenerSet
metadata: {name: books, namespace: shop}
spec:
  parentRef: {name: edge, namespace: default}
  listeners:
    - {name: stolen, port: 443, protocol: HTTPS, hostname: "*.example", tls: {certificateRefs: [{name: own}]}}
    - {name: foreign, port: 443, protocol: HTTPS, hostname: books.example, tls: {certificateRefs: [{name: a, namespace: default}]}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: secure}
spec: {parentRefs: [{name: edge}], rules: [{backendRefs: [{name: web, port: 443}]}]}
---
apiVersion: gateway.networking.k8s.io/v1
kind: TLSRoute
metadata: {name: streams}
spec: {parentRefs: [{name: edge}], hostnames: ["*.example"], rules: [{backendRefs: [{name: next, port: 80}]}]}
---
apiVersion: gateway.networking.k8s.io/v1
kind: BackendTLSPolicy
metadata: {name: web}
spec:
  targetRefs: [{group: "", kind: Service, name: web, sectionName: tls}]
  validation: {hostname: web.example, caCertificateRefs: [{group: "", kind: ConfigMap, name: ca}], subjectAltNames: [{type: URI, uri: "spiffe://example/web"}]}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: ca}
data:
  ca.crt: |
    -----BEGIN CERTIFICATE-----
    MIIBMDCB46ADAgECAhQxXG7Ghq6lUfOL6jlSk7yHVmoTyzAFBgMrZXAwDTELMAkG
    A1UEAwwCY2EwIBcNMjYxMjI5MTc0MjU5WhgPMjEyNjEyMDUxNzQyNTlaMA0xCzAJ
    BgNVBAMMAmNhMCowBQYDK2VwAyEADuJRztRTG5GP/Uu/80/K/PB1HfhQDi/LHYpb
    6AdEhOqjUzBRMB0GA1UdDgQWBBTGejSD44PKjB31cz4/0nUzyMxLFTAfBgNVHSME
    GDAWgBTGejSD44PKjB31cz4/0nUzyMxLFTAPBgNVHRMBAf8EBTADAQH/MAUGAytl
    cANBABzyG+6kBMJJiRVrIvd1nvWswxgEkf3BUOO3jqkU+N9yaiaqJeJJKLrAxnpz
    +easVrY8opdne1DkXpQC5z2UUwc=
    -----END CERTIFICATE-----
