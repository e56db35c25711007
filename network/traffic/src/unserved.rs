//! Names what objects and pods ask for, and do not get on this node.

use std::collections::BTreeMap;
use std::sync::Arc;

use tables::{Alarm, FrontendKind, TrafficSpec};

use super::alarm::INTERVAL;
use crate::{Config, Tables};

const PREFIX: &str = "traffic/unserved/";

/// Runs until the future is dropped. An alarm needs two checks in a row, because other tasks may just be at work.
pub(super) async fn run(tables: Tables, config: Config) {
    let mut before = BTreeMap::new();
    loop {
        let now = check(&tables, &config);
        for name in before.keys().filter(|name| !now.contains_key(*name)) {
            tables.alarms.delete(name);
        }
        for alarm in now.values().filter(|alarm| before.contains_key(&alarm.name)) {
            tables.alarms.upsert(alarm.clone());
        }
        before = now;
        runtime::sleep(INTERVAL).await;
    }
}

fn check(tables: &Tables, config: &Config) -> BTreeMap<Arc<str>, Alarm> {
    let (options, mut found) = (&config.options, BTreeMap::new());
    let mut add = |kind: &str, name: &str, why: &str| {
        let alarm = Alarm::notice(format!("{PREFIX}{kind}/{name}"), format!("{kind} {name}: {why}"));
        found.insert(Arc::clone(&alarm.name), alarm.with_cause(format!("{PREFIX}{kind}")));
    };
    let needs = |option: &str| format!("has no effect without the agent's option {option}");
    for object in tables.traffic_objects.snapshot().iter() {
        let option = match object.spec {
            TrafficSpec::Announcement(_) if !options.announcements.enable_l2_announcements => "enable-l2-announcements",
            TrafficSpec::Egress(_) if !options.routing.enable_egress_gateway => "enable-egress-gateway",
            TrafficSpec::Redirect(_) if !options.enable_local_redirect_policy => "enable-local-redirect-policy",
            TrafficSpec::Bgp(_) if !config.has_bgp => "enable-bgp-control-plane",
            _ => continue,
        };
        add(object.kind, &object.name, &format!("it {}", needs(option)));
    }
    let rules = tables.rules.snapshot();
    let clusterwide = rules.range(|(namespace, ..)| (**namespace).cmp(""));
    for row in clusterwide.filter(|row| !config.has_host_firewall && row.rule.is_for_nodes()) {
        add(
            "CiliumClusterwideNetworkPolicy",
            &row.rule.resource.name,
            &format!("it {}", needs("enable-host-firewall")),
        );
    }
    let frontends = tables.frontends.snapshot();
    for pod in tables.endpoints.snapshot().iter().filter(|pod| !pod.host_ports.is_empty() && frontends.is_initialised())
    {
        let name = format!("{}/{}", pod.namespace, pod.pod_name);
        let is_served = |port| {
            frontends.by("service", name.as_str()).any(|at| at.kind == FrontendKind::HostPort && at.addr.port == port)
        };
        if let Some(port) = pod.host_ports.iter().find(|port| !is_served(port.port)) {
            let why = match options.serves_host_ports() {
                true => "is taken, or its address is not the node's, or is outside of --nodeport-addresses".to_owned(),
                false => needs("enable-host-port or kube-proxy-replacement"),
            };
            add("Pod", &name, &format!("its host port {port} {why}"));
        }
    }
    if options.kube_proxy_replacement && !config.has_kubernetes {
        let exposures = tables.service_exposures.snapshot();
        for row in tables.services.snapshot().iter().filter(|row| row.service.wants_exposure()) {
            let not_given =
                "no operator has given it node ports or an address: check that one runs, and reads this Service";
            match exposures.get(&row.service.name).map_or(not_given, |given| &given.assigned.problem) {
                "" => {}
                why => add("Service", &row.service.name.to_string(), why),
            }
        }
    }
    found
}
