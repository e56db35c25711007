//! Starts mutual authentication, if it is wanted.

use super::Base;

pub(super) fn start(Base { process, args, own, tables, .. }: Base<'_>) {
    if !args.policy.mesh_auth_mutual_enabled {
        return;
    }
    let (mut options, hubble) = (args.authentication.clone(), args.hubble.clone());
    options.mesh_auth_cert_file = options.mesh_auth_cert_file.or(hubble.hubble_tls_cert_file);
    options.mesh_auth_key_file = options.mesh_auth_key_file.or(hubble.hubble_tls_key_file);
    // The others are of clusters that may read flows, which must not speak for this one.
    options.mesh_auth_ca_file = options.mesh_auth_ca_file.or(hubble.hubble_tls_client_ca_files.into_iter().next());
    let config = authentication::Config {
        options,
        cluster: own.cluster.clone(),
        remote_clusters: args.clustermesh_config.clone(),
        name_of: |node| hubble_recorder::server_name(node.cluster.as_str(), node.name.as_str()),
        bpf_root: args.bpf_root.clone(),
    };
    let tables = authentication::Tables {
        nodes: tables.nodes.read.clone(),
        ipcache: tables.ipcache.read.clone(),
        policy: tables.policy_map.read.clone(),
        endpoints: tables.endpoints.read.clone(),
        alarms: tables.alarms.write.clone(),
    };
    authentication::start(&process.tasks, config, tables);
}
