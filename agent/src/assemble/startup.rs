//! What an agent checks and learns before it changes anything.

use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use model::{ClusterIdLayout, Node, PodRange};
use netlink::Netlink;
use runtime::Tasks;
use tables::{Export, NodeRow};

use super::Base;
use crate::{
    Args, cni_configuration, defaults, exports, missing_features, node, pod_ranges, preflight, prepared_for_downgrade,
    range_check, remembered_defaults, snapshots,
};

pub(super) struct Startup {
    /// With what was left to the agent: devices, addresses and pod ranges.
    pub(super) args: Args,
    pub(super) own: Node,
    pub(super) layout: ClusterIdLayout,
    /// Those that the operator or Kubernetes has handed out.
    pub(super) ranges: Vec<PodRange>,
    pub(super) are_ranges_saved: bool,
    pub(super) objects: k8s::Source,
    pub(super) cni_file: Option<cni_configuration::File>,
    pub(super) held: preflight::Held,
}

impl Startup {
    pub(super) async fn check(tasks: &Tasks, given: &Args, netlink: &mut Netlink) -> Result<Self> {
        given.encryption.kind()?;
        let layout = preflight::layout(given)?;
        let mut args = defaults::complete(given, netlink)?;
        args.policy.enable_l7_proxy &= args.envoy.provider().is_some();
        if !args.policy.enable_l7_proxy {
            args.gateway.turn_off();
        }
        let held = preflight::check(&args, netlink)?;
        args.defaults_of = Some(remembered_defaults::resolve(&args)?);
        // One of these files may have the address of the store.
        args.k8s_files.start(tasks, &args.api_server).await?;
        // After the checks: an agent that cannot start must not get ranges from the operator.
        let pod_ranges::Resolved { args, ranges, are_saved: are_ranges_saved } =
            pod_ranges::resolve(&args, netlink).await?;
        let own = node::own(&args)?;
        range_check::check(&args, netlink)?;
        let manifests =
            k8s::Manifests { directory: args.k8s_manifests.clone(), copies: Some(args.lib_dir.join("manifests")) };
        let kinds = k8s::WatchedKind::of_agent(&own.name).into_iter().chain(k8s::WatchedKind::of_envoy(&args.gateway));
        let of_bgp = args.bgp.enable_bgp_control_plane.then(|| k8s::WatchedKind::of_bgp_agent(&own.name));
        let kinds = kinds.chain(of_bgp.into_iter().flatten());
        let objects = k8s::Source::open(&args.api_server, manifests, kinds.collect()).await?;
        let objects = objects.with_journal(Arc::clone(&own.boot_id));
        let cni_file = cni_configuration::File::of(&args)?;
        Ok(Self { args, own, layout, ranges, are_ranges_saved, objects, cni_file, held })
    }
}

/// Inserts the rows that are known without a store, and those that the last run has saved.
pub(super) fn fill_tables(
    Base { args, own, tables, .. }: Base<'_>,
    held: &preflight::Held,
    saved: &Path,
) -> Result<()> {
    tables.nodes.write.upsert(NodeRow { node: Arc::new(own.clone()) });
    for identity in exports::reserved_identities(&args.own.name, &args.fixed_identity_mapping) {
        tables.identities.write.upsert(identity);
    }
    for alarm in missing_features::alarms(args)?.into_iter().chain(prepared_for_downgrade::alarm(&args.config)) {
        tables.alarms.write.upsert(alarm);
    }
    snapshots::restore(saved, tables);
    if let Some((name, id)) = &held.former {
        let key = wire::own::former_key(&own.cluster, name, *id, own.name.as_str()).into();
        tables.exports.write.upsert(Export { key, value: [].into(), leased: true });
    }
    Ok(())
}
