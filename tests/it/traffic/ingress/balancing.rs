//! Services that are balanced by request.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::demo::SETTLE;
use testbed::http::Client;
use testbed::wait_until;

use super::{Cluster, Objects, Peer, Policy, addresses, allow, expect, gets, ingress_ip, service, spec, until};

const STORE: u16 = 2379;

fn balanced(name: &str, selector: &Value) -> Value {
    let mut object = service(name, selector);
    object["metadata"]["annotations"] = json!({"service.cilium.io/lb-l7": "enabled"});
    object["spec"]["type"] = "LoadBalancer".into();
    object
}

/// cilium/cilium#27935 is a target port that differs, and #39531 the client that is its own backend.
pub(crate) fn keeps_the_source_and_its_policy(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { client, near, nodes, outside, .. } = cluster;
    let web = json!({"tier": "web"});
    let file =
        Objects::new(cluster, "balanced", &[balanced("web", &web), balanced("only-far", &json!({"app": "far"}))])?;
    let (at, only_far) =
        (addresses(cluster, "demo/web", ipv6, 3)?, addresses(cluster, "demo/only-far", ipv6, 1)?.cluster_ip);
    // Who answers on one connection, and whom they see.
    let spreads = |from: &Peer, to, wanted: &[(&str, std::net::IpAddr)]| {
        wait_until(&format!("requests from {} to {to} are spread", from.netns), SETTLE * 2, || {
            let mut connection = Client::connect(&from.netns, to)?;
            let answers = (0..6).map(|_| expect(&mut connection, "GET /public", 200)).collect::<Result<Vec<_>>>()?;
            let seen: BTreeSet<_> = answers.iter().filter_map(|answer| answer.ends()).collect();
            ensure!(seen.len() == 2 && wanted.iter().all(|it| seen.contains(it)), "{seen:?}");
            Ok(())
        })
    };
    let (own, envoy) = (client.ip(ipv6), ingress_ip(cluster, "east-1", ipv6)?);
    spreads(client, at.cluster_ip, &[("near", own), ("far", own)])?;
    spreads(near, at.cluster_ip, &[("far", near.ip(ipv6))])?;
    spreads(outside, at.balancer.context("it has one")?, &[("near", envoy), ("far", envoy)])?;
    spreads(&nodes[0], at.cluster_ip, &[("near", envoy), ("far", envoy)])?;

    let only = |field: &str, key: &str, value: &str, mut element: Value| {
        element[field] = json!([{"matchLabels": {key: value}}]);
        element
    };
    let of_client = spec("tier=web", "ingress", &[only("fromEndpoints", "app", "client", json!({}))]);
    let rules = only("toEndpoints", "tier", "web", allow(&json!([{"path": "/public"}])));
    let policy = Policy::new(cluster, &[of_client, spec("app=client", "egress", &[rules])])?;
    until(client, at.cluster_ip, "GET /admin", 403)?;
    spreads(client, at.cluster_ip, &[("near", own), ("far", own)]).context("under HTTP rules")?;
    policy.change(&[spec("app=client", "egress", &[only("toEndpoints", "app", "near", json!({}))])])?;
    wait_until("the client's policy keeps Envoy from far", SETTLE, || {
        let mut connection = Client::connect(&client.netns, only_far)?;
        connection.0.get_ref().set_read_timeout(Some(SETTLE / 20))?;
        ensure!(connection.ask("GET /public").is_err(), "it is answered");
        Ok(())
    })?;
    drop(policy);
    file.change(&[service("only-far", &json!({"app": "far"}))])?;
    cluster.shows("statedb show frontends", &cluster.far.at(ipv6, testbed::http::PORT).to_string())?;
    gets(client, only_far, "GET /", "far").map(drop)
}

/// Two stores that know nothing of each other show which one a call has reached.
pub(crate) fn spreads_the_calls_of_one_grpc_connection(cluster: &Cluster) -> Result<()> {
    let Cluster { client, near, far, mesh, .. } = cluster;
    let (folder, causeway) = (tempfile::tempdir()?, mesh.binaries.causeway.display());
    let mut object = balanced("stores", &json!({"tier": "web"}));
    object["spec"]["ports"] = json!([{"port": 80, "targetPort": STORE}]);
    let _file = Objects::new(cluster, "stores", &[object])?;
    let to = addresses(cluster, "demo/stores", false, 1)?.cluster_ip;
    let start = |pod: &Peer| {
        let (dir, at) = (folder.path().join(&pod.netns), pod.at(false, STORE));
        pod.run(&format!(
            "{causeway} kvstore serve --data-dir={0} --listen-client-urls=http://{at} >{0}.log 2>&1 & echo $!",
            dir.display()
        ))
    };
    let stores = [start(near)?, start(far)?];
    let etcdctl = |at| format!("ETCDCTL_API=3 NO_PROXY='*' etcdctl --command-timeout=2s --endpoints=http://{at}");
    let [at_near, at_far] = [near, far].map(|pod| etcdctl(pod.at(false, STORE)));
    // A mirror has one connection to its destination, and puts each key with a call of its own.
    let result = wait_until("both stores get calls of one connection", SETTLE * 2, || {
        client
            .run(&format!(
                "set -e; for key in 1 2 3 4; do {at_near} put from/$key x; done
                 timeout 3 env {at_near} make-mirror --prefix=from/ --dest-prefix=to/$$/ http://{to} || true
                 {at_near} get --prefix to/$$/ | grep to/; {at_far} get --prefix to/$$/ | grep to/"
            ))
            .map(drop)
    });
    stores.iter().try_for_each(|pid| near.run(&format!("kill -9 {pid}")).map(drop)).and(result)
}
