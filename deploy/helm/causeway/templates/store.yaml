{{- include "causeway.complete" . }}
{{- if not .Values.etcd.enabled }}
{{- $store := .Values.store }}
{{- $node := include "causeway.store" . | fromJson }}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "causeway.metadata" (list . "causeway-store-users") | nindent 2 }}
data:
  # The user node:causeway, which may read and write the cluster's keys, and nothing else.
  hosts: causeway
---
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "causeway.metadata" (list . "causeway-store") | nindent 2 }}
spec:
  replicas: 1
  selector: {matchLabels: {k8s-app: causeway-store}}
  strategy: {type: Recreate}
  template:
    metadata:
      labels: {k8s-app: causeway-store, app.kubernetes.io/part-of: causeway}
    spec:
      {{- include "causeway.scheduling" (list . (dict "tolerations" (list (dict "operator" "Exists"))) "system-node-critical") | nindent 6 }}
      nodeName: {{ quote $node.nodeName }}
      automountServiceAccountToken: false
      securityContext: {seccompProfile: {type: RuntimeDefault}, seLinuxOptions: {type: spc_t, level: s0}}
      containers:
        - name: store
          {{- include "causeway.unprivileged" . | nindent 10 }}
          command: [causeway, kvstore, serve]
          args:
            - --data-dir=/var/lib/causeway-store/data
            - --listen-client-urls=https://{{ $node.address }}:{{ $store.port }}
            - --advertise-client-urls=https://causeway-store:{{ $store.port }}
            - --listen-metrics-urls=http://{{ ternary "0.0.0.0" "127.0.0.1" .Values.prometheus.enabled }}:{{ $store.metricsPort }}
            - --cert-file=/etc/causeway/server/tls.crt
            - --key-file=/etc/causeway/server/tls.key
            - --trusted-ca-file=/etc/causeway/server/ca.crt
            - --client-cert-auth
            {{- include "causeway.items" $store.extraArgs | nindent 12 }}
          {{- if .Values.prometheus.enabled }}
          ports: [{name: metrics, containerPort: {{ $store.metricsPort }}}]
          {{- end }}
          readinessProbe: {httpGet: {host: 127.0.0.1, port: {{ $store.metricsPort }}, path: /health}, periodSeconds: 3, timeoutSeconds: 5}
          resources: {{ toJson $store.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/causeway-store}
            - {name: server, mountPath: /etc/causeway/server, readOnly: true}
        - name: users
          {{- include "causeway.unprivileged" . | nindent 10 }}
          command: [causeway, chart, store-users, --store=/etc/causeway/store/client.yaml, --pki-dir=/etc/causeway/store]
          # `causeway kvstore` in this container is the user root.
          env: [{name: CAUSEWAY_KVSTORE_OPT, value: etcd.config=/etc/causeway/store/client.yaml}]
          volumeMounts: [{name: root, mountPath: /etc/causeway/store, readOnly: true}]
      volumes:
        - {name: data, hostPath: {path: /var/lib/causeway-store, type: DirectoryOrCreate}}
        - {name: server, secret: {secretName: causeway-store-server-cert, defaultMode: 0400}}
        - name: root
          projected:
            defaultMode: 0400
            sources:
              - configMap: {name: causeway-store-client}
              - configMap: {name: causeway-store-users}
              - secret: {name: causeway-store-root-cert}
              - secret: {name: causeway-store-root-cert, items: [{key: tls.crt, path: root.crt}, {key: tls.key, path: root.key}]}
{{- end }}
