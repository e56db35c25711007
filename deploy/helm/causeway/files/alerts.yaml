groups:
- name: causeway
  rules:
  - alert: CausewayAlarm
    expr: causeway_alarms > 0 or causeway_apiserver_alarms > 0
    for: 5m
    annotations: {summary: "{{ $labels.instance }} has an alarm: run `causeway status` there"}
  - alert: CausewayStoreUnreachable
    expr: causeway_kvstore_connected == 0
    for: 2m
    annotations: {summary: "The agent on {{ $labels.instance }} cannot reach its store"}
  - alert: CausewayRemoteClusterNotReady
    expr: cilium_clustermesh_remote_cluster_readiness_status == 0
    for: 5m
    annotations: {summary: "{{ $labels.instance }} is not connected to cluster {{ $labels.target_cluster }}"}
  - alert: CausewayOperatorGone
    expr: causeway_kvstore_heartbeat_age_seconds > 180
    for: 2m
    annotations: {summary: "No operator has written a heartbeat in cluster {{ $labels.source_cluster }} for 3 minutes"}
  - alert: CausewayControllerFailing
    expr: cilium_controllers_failing > 0
    for: 10m
    annotations: {summary: "A controller on {{ $labels.instance }} keeps failing: run `causeway status --verbose` there"}
  - alert: CausewayMapAlmostFull
    expr: cilium_bpf_map_pressure > 0.9
    for: 5m
    annotations: {summary: "BPF map {{ $labels.map_name }} on {{ $labels.instance }} is over 90 % full"}
  - alert: CausewayPodAddressesAlmostUsedUp
    expr: cilium_ip_addresses / cilium_ipam_capacity > 0.9
    for: 5m
    annotations: {summary: "{{ $labels.instance }} has few {{ $labels.family }} addresses left for pods"}
  - alert: CausewayStoreAlmostFull
    expr: etcd_mvcc_db_total_size_in_bytes / etcd_server_quota_backend_bytes > 0.8
    for: 5m
    annotations: {summary: "The store {{ $labels.instance }} refuses writes when it reaches its quota"}
  - alert: CausewayStoreHasNoLeader
    expr: etcd_server_has_leader == 0
    for: 1m
    annotations: {summary: "The member {{ $labels.instance }} of the store has no leader, and refuses writes"}
  - alert: CausewayStoreMemberDown
    expr: causeway_store_peer_active == 0 and on (instance) etcd_server_is_leader == 1
    for: 5m
    annotations: {summary: "The leader {{ $labels.instance }} does not hear the member {{ $labels.peer }}"}
  - alert: CausewayStoreMemberLags
    expr: causeway_store_peer_lag_entries > 5000 and on (instance) etcd_server_is_leader == 1
    for: 10m
    annotations: {summary: "The member {{ $labels.peer }} does not catch up with the leader {{ $labels.instance }}"}
  - alert: CausewayStoreSyncsSlowly
    expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m])) > 0.5
    for: 10m
    annotations: {summary: "The disk of the store {{ $labels.instance }} takes over 0.5 s per sync"}
  - alert: CausewayStoreBackupFails
    expr: causeway_store_backup_failed == 1
    annotations: {summary: "The store {{ $labels.instance }} has not saved its last scheduled snapshot"}
  - alert: CausewayOpenFiles
    expr: process_open_fds / process_max_fds > 0.8
    for: 5m
    annotations: {summary: "{{ $labels.instance }} has four fifths of its open files in use"}
  - alert: CausewayStoreCertificateExpires
    expr: causeway_store_tls_certificate_expires_timestamp_seconds > 0 and causeway_store_tls_certificate_expires_timestamp_seconds - time() < 14 * 86400
    annotations: {summary: "The certificate of the store {{ $labels.instance }} expires within 14 days"}
  - alert: CausewayStorePeerCertificateExpires
    expr: causeway_store_peer_certificate_expires_timestamp_seconds > 0 and causeway_store_peer_certificate_expires_timestamp_seconds - time() < 14 * 86400
    annotations: {summary: "The certificate that the store {{ $labels.instance }} shows to other members expires within 14 days"}
  - alert: CausewayStoreCertificateRefused
    expr: causeway_store_tls_files_refused == 1
    for: 5m
    annotations: {summary: "New certificate files of the store {{ $labels.instance }} are invalid; the old ones are in use"}
  - alert: CausewayCertificateExpires
    expr: causeway_certificate_expires_timestamp_seconds - time() < 30 * 86400 >= 7 * 86400
    labels: {severity: info}
    annotations: {summary: "Certificate {{ $labels.file }} of {{ $labels.instance }} expires within 30 days"}
  - alert: CausewayCertificateExpires
    expr: causeway_certificate_expires_timestamp_seconds - time() < 7 * 86400 >= 86400
    labels: {severity: warning}
    annotations: {summary: "Certificate {{ $labels.file }} of {{ $labels.instance }} expires within 7 days"}
  - alert: CausewayCertificateExpires
    expr: causeway_certificate_expires_timestamp_seconds - time() < 86400
    labels: {severity: critical}
    annotations: {summary: "Certificate {{ $labels.file }} of {{ $labels.instance }} expires within a day"}
