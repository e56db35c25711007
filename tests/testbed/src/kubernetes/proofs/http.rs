//! HTTP rules and Ingress, by the chart's Envoy.

use anyhow::{Result, ensure};
use serde_json::json;

use super::super::stage::Stage;
use super::super::workload;
use crate::demo::{SETTLE, http};
use crate::http::{Client, PORT, Server};
use crate::{Binaries, wait_until};

/// A client of east calls a pod of west.
pub(super) fn rules_hold_across_clusters(stage: &mut Stage) -> Result<String> {
    let (admin, west) = (stage.administrator()?, &stage.west);
    west.apply(workload::pod_on(west, 0, "api"))?;
    let (client, pod) = (stage.east.pods("client", 2)?.remove(0), west.pods("api", 1)?.remove(0));
    let server = Server::start(&pod.netns, "api", PORT)?;
    let mut policy = workload::policy("api");
    policy["spec"] = http::spec("api", "east");
    west.apply(&policy)?;
    west.shows("get cnp api", "True")?;
    http::is_enforced(&client, &pod, &server)?;
    let causeway = Binaries::beside_us()?.causeway.display().to_string();
    let observed =
        http::is_shown(|filters| admin.run(&causeway, &format!("hubble observe --context east -o json {filters}")))?;

    let token = json!({"name": "x-token", "secret": {"name": "token"}});
    policy["spec"]["ingress"][0]["toPorts"][0]["rules"]["http"] = json!([{"headerMatches": [token]}]);
    west.kubectl("create secret generic token --from-literal=value=sesame --dry-run=client -o json")
        .and_then(|it| west.apply(it))?;
    west.apply(&policy)?;
    let gets = |token: &str, status| {
        wait_until(&format!("the token {token} gets {status}"), SETTLE, || {
            let answer = Client::connect(&client.netns, (pod.ip(false), PORT).into())?
                .ask(&format!("GET /\nx-token: {token}"))?;
            ensure!(answer.status == status, "{answer:?}");
            Ok(())
        })
    };
    gets("sesame", 200).and_then(|()| gets("other", 403))?;
    west.kubectl("delete secret token")?;
    gets("sesame", 403)?;
    workload::remove(west, "api")?;
    Ok(format!("{observed}; a header is compared with a Secret"))
}

/// West has the controller. A client outside asks its shared Service.
pub(super) fn an_ingress_leads_to_both_clusters(stage: &mut Stage) -> Result<String> {
    let (west, mut servers) = (&stage.west, Vec::new());
    let mut service = workload::service("details", true);
    service["spec"] = json!({"selector": {"app": "details"}, "ports": [{"port": 9080, "targetPort": PORT}]});
    for cluster in stage.clusters() {
        cluster.apply(workload::pod_on(cluster, 0, "details")).and_then(|()| cluster.apply(&service))?;
        servers.push(Server::start(&cluster.pods("details", 1)?[0].netns, &cluster.plan.name, PORT)?);
    }
    let rule = "--class=cilium --rule=/details*=details:9080 --annotation=ingress.cilium.io/loadbalancer-mode=shared";
    west.kubectl(&format!("create ingress books {rule}"))?;
    west.shows("get ccec cilium-ingress", "True")?;
    for node in &west.nodes {
        wait_until("pods of both clusters answer", SETTLE * 3, || {
            let mut client = Client::connect(&west.plan.store_netns, (node.plan.ipv4, 30080).into())?;
            let answers = [client.ask("GET /details/1")?, client.ask("GET /details/1")?, client.ask("GET /detailsX")?];
            let names = answers.each_ref().map(|answer| answer.ends().map(|(name, _)| name));
            ensure!(
                names.contains(&Some("east")) && names.contains(&Some("west")) && answers[2].status == 404,
                "{answers:?}"
            );
            Ok(())
        })?;
    }
    west.kubectl("delete ingress books")?;
    for cluster in stage.clusters() {
        cluster.kubectl("delete service details").and_then(|_| workload::remove(cluster, "details"))?;
    }
    Ok("a client outside reaches pods of both clusters through the Ingress, at each node".to_owned())
}
