{{- include "causeway.complete" . }}
{{- if not .Values.etcd.enabled }}
{{- $store := .Values.store }}
{{- $announces := include "causeway.storeAnnounces" . }}
{{- $node := include "causeway.storeNode" . }}
{{- $announcement := list (print "--announce-in=" .Release.Namespace "/causeway-store-address") "--address-file=/etc/causeway/announced/store.address" }}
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
      labels: {k8s-app: causeway-store, app.kubernetes.io/part-of: causeway{{ if $node }}, cluster.x-k8s.io/drain: skip{{ end }}}
      # Agents refill a store that has moved, but new pods wait meanwhile. Saving a node is not worth that.
      annotations: {cluster-autoscaler.kubernetes.io/safe-to-evict: "false", karpenter.sh/do-not-disrupt: "true"}
    spec:
      {{- $place := dict "tolerations" (list (dict "operator" "Exists")) "nodeSelector" (ternary (dict "causeway/store" "true") dict (not $node)) }}
      {{- include "causeway.scheduling" (list . $place "system-node-critical") | nindent 6 }}
      {{- with $node }}
      nodeName: {{ quote . }}
      {{- end }}
      {{- if $announces }}
      serviceAccountName: causeway-store
      {{- else }}
      automountServiceAccountToken: false
      {{- end }}
      securityContext: {seccompProfile: {type: RuntimeDefault}, seLinuxOptions: {type: spc_t, level: s0}}
      containers:
        - name: store
          {{- include "causeway.unprivileged" . | nindent 10 }}
          {{- if $announces }}
          command: {{ concat (list "causeway" "chart" "serve-store" (print "--port=" $store.port)) $announcement | toJson }}
          env:
            - {name: K8S_NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            {{- include "causeway.apiServerEnv" . | nindent 12 }}
          {{- else }}
          command: [causeway, kvstore, serve]
          {{- end }}
          args:
            - --data-dir=/var/lib/causeway-store/data
            {{- if $announces }}
            - --
            {{- else }}
            - --listen-client-urls=https://{{ include "causeway.urlHost" $store.address }}:{{ $store.port }}
            {{- end }}
            - --advertise-client-urls=https://causeway-store:{{ $store.port }}
            - --listen-metrics-urls=http://{{ ternary "[::]" "127.0.0.1" .Values.prometheus.enabled }}:{{ $store.metricsPort }}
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
            - {name: announced, mountPath: /etc/causeway/announced}
        - name: users
          {{- include "causeway.unprivileged" . | nindent 10 }}
          command: [causeway, chart, store-users, --store=/etc/causeway/store/client.yaml, --pki-dir=/etc/causeway/store]
          args: {{ ternary list $announcement (not $announces) | toJson }}
          env:
            # `causeway kvstore` in this container is the user root.
            - {name: CAUSEWAY_KVSTORE_OPT, value: etcd.config=/etc/causeway/store/client.yaml}
            - {name: K8S_NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            {{- include "causeway.apiServerEnv" . | nindent 12 }}
          volumeMounts:
            - {name: root, mountPath: /etc/causeway/store, readOnly: true}
            - {name: announced, mountPath: /etc/causeway/announced, readOnly: true}
      volumes:
        - {name: announced, emptyDir: {}}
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
