{{- /* The store's own pods mount no such volume: its driver may need the pod network, which needs the store. */}}
{{- include "causeway.complete" . }}
{{- $backups := .Values.store.backups }}
{{- if $backups.volume }}
{{- if .Values.etcd.enabled }}{{ fail "store.backups cannot stand beside etcd.enabled: back up that etcd with its own tools" }}{{ end }}
{{- if lt (int $backups.keep) 1 }}{{ fail "store.backups.keep must be 1 or more" }}{{ end }}
{{- $announces := include "causeway.storeAnnounces" . }}
apiVersion: batch/v1
kind: CronJob
metadata: {{- include "causeway.metadata" (list . "causeway-store-backup") | nindent 2 }}
spec:
  schedule: {{ quote $backups.schedule }}
  # With Replace, a Job that cannot succeed would be gone before anything shows that it has failed.
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # One that hangs would hold up all later ones.
      activeDeadlineSeconds: 1800
      template:
        spec:
          {{- /* It has the key of root, which only the nodes of members may have. */}}
          {{- /* To tolerate every taint would send it to a node that is down. */}}
          {{- $tolerations := ternary ($backups.tolerations | default list) (list (dict "operator" "Exists")) (not (not $announces)) }}
          {{- range without (include "causeway.harmlessTaints" . | fromYamlArray) "node.kubernetes.io/unreachable" }}
            {{- $tolerations = append $tolerations (dict "key" . "operator" "Exists") }}
          {{- end }}
          {{- $place := dict "tolerations" $tolerations "nodeSelector" (ternary dict (dict "causeway/store" "true") (not $announces)) }}
          {{- include "causeway.scheduling" (list . $place "system-cluster-critical") | nindent 10 }}
          {{- if not $announces }}
          nodeName: {{ include "causeway.storeNode" . | quote }}
          {{- end }}
          automountServiceAccountToken: false
          restartPolicy: OnFailure
          securityContext: {seccompProfile: {type: RuntimeDefault}, seLinuxOptions: {type: spc_t, level: s0}}
          containers:
            - name: backup
              {{- include "causeway.unprivileged" . | nindent 14 }}
              command: [causeway, chart, back-up-store]
              args: [--store=/etc/causeway/store/client.yaml, --dir=/var/backups/causeway, --keep={{ $backups.keep }}]
              {{- include "causeway.helperResources" (list . dict) | nindent 14 }}
              volumeMounts:
                - {name: root, mountPath: /etc/causeway/store, readOnly: true}
                - {name: backups, mountPath: /var/backups/causeway}
                {{- if $announces }}
                - {name: announced, mountPath: /etc/causeway/announced, readOnly: true}
                {{- end }}
          volumes:
            - {{ merge (dict "name" "backups") $backups.volume | toJson }}
            {{- if $announces }}
            - {name: announced, configMap: {name: causeway-store-address}}
            {{- end }}
            - name: root
              projected:
                defaultMode: 256
                sources: [configMap: {name: causeway-store-client}, secret: {name: causeway-store-root-cert}]
{{- end }}
