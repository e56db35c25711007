//! Many routes on many Gateways: how soon a new one answers, and what they cost. `CAUSEWAY_TEST_GATEWAYS` says how many Gateways.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::http::{Client, PORT, loses_nothing};
use testbed::{Mesh, wait_until};

use super::gateways::{add_slice, address, object, path, start_shop};
use super::ingress::{SERVICES, start};
use super::objects::api;

/// Of each Gateway, which also has so many Services.
const ROUTES: usize = 20;
const SAMPLES: usize = 100;

fn route(gateway: usize, name: &str, host: &str, service: usize) -> Value {
    let rules = json!([{"backendRefs": [{"name": format!("shop-{service}"), "port": 80}]}]);
    object(
        "HTTPRoute",
        name,
        json!({"parentRefs": [{"name": format!("g{gateway}")}], "hostnames": [host], "rules": rules}),
    )
}

fn megabytes(pid: i32) -> Result<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).context("the process has no memory")?;
    Ok(line.trim().trim_end_matches(" kB").parse::<u64>()? / 1000)
}

pub(super) fn change_without_a_failed_request(mesh: &mut Mesh) -> Result<()> {
    let count = std::env::var("CAUSEWAY_TEST_GATEWAYS").map_or(Ok(50), |it| it.parse())?;
    start(mesh, "east", "client", false)?;
    start_shop(mesh, "east")?;
    for name in (0..ROUTES).map(|it| format!("shop-{it}")) {
        let spec = json!({"ports": [{"port": 80, "targetPort": PORT}]});
        api(mesh).apply(
            SERVICES,
            &json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec}),
        )?;
        add_slice(mesh, "east", &name)?;
    }
    let node = mesh.node("east-1")?;
    let memory = || {
        let envoy = testbed::envoy::processes(&node.netns).first().copied().context("no Envoy runs")?;
        let [operator, agent, envoy] =
            [mesh.operators["east"].pid(), mesh.agents["east-1"].pid(), envoy].map(megabytes);
        anyhow::Ok(format!("operator {} MB, agent {} MB, Envoy {} MB", operator?, agent?, envoy?))
    };
    let spec = json!({"gatewayClassName": "cilium", "listeners": [{"name": "http", "port": 80, "protocol": "HTTP"}]});
    api(mesh).create_all(&path("gateways"), (0..count).map(|it| object("Gateway", &format!("g{it}"), spec.clone())))?;
    let addresses = (0..count).map(|it| address(mesh, &format!("g{it}"))).collect::<Result<Vec<_>>>()?;
    println!("{count} Gateways: {}", memory()?);
    let (began, client) = (Instant::now(), &mesh.pod("client-east")?.netns);
    // The first of each Gateway has the host that a client names by default.
    let host = |number: usize| if number == 0 { "web".to_owned() } else { format!("h{number}.example") };
    let all = (0..count * ROUTES).map(|it| route(it / ROUTES, &format!("r{it}"), &host(it % ROUTES), it % ROUTES));
    api(mesh).create_all(&path("httproutes"), all)?;
    wait_until("all routes have a status", Duration::from_secs(900), || {
        // A list takes the API server long enough to delay the operator.
        std::thread::sleep(Duration::from_millis(40) * u32::try_from(count)?);
        let list = api(mesh).get(&path("httproutes"))?;
        ensure!(list["items"].as_array().into_iter().flatten().all(|it| !it["status"].is_null()));
        Ok(())
    })?;
    println!("{} routes have a status after {:.1?}: {}", count * ROUTES, began.elapsed(), memory()?);
    super::ingress::answered_by(client, addresses[0], "/", &["shop-east"])?;
    let mut times = Vec::new();
    let requests = loses_nothing(client, addresses[0], 200, || {
        for sample in 0..SAMPLES {
            let (gateway, host) = (if sample % 2 == 0 { 0 } else { sample % count }, format!("new{sample}.example"));
            let (mut connection, began) = (Client::connect(client, addresses[gateway])?, Instant::now());
            api(mesh).apply(&path("httproutes"), &route(gateway, &format!("new{sample}"), &host, sample % ROUTES))?;
            while let status @ 201.. = connection.ask(&format!("GET /\nhost: {host}"))?.status {
                ensure!(status == 404 && began.elapsed() < Duration::from_secs(60), "{host} answers {status}");
                std::thread::sleep(Duration::from_millis(5));
            }
            times.push(began.elapsed());
        }
        Ok(())
    })?;
    times.sort();
    let (median, p99) = (times[SAMPLES / 2], times[SAMPLES * 99 / 100 - 1]);
    println!(
        "a new route answers after {median:.2?}, p99 {p99:.2?}; none of {requests} requests has failed; {}",
        memory()?
    );
    Ok(())
}
