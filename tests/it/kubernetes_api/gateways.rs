//! What the operator writes for Gateway API, and a canary in another cluster.

use std::net::SocketAddr;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::http::{Client, PORT, loses_nothing};
use testbed::kubernetes::{Administrator, CHART};
use testbed::{Authority, Mesh, authority_file, wait_until};

use super::ingress::{SERVICES, SLICES, answered_by, goes, has, start};
use super::multi_cluster::restart_operator;
use super::objects::{WITHIN, api};

const GROUP: &str = "gateway.networking.k8s.io";
const CANARY: &str = include_str!("../../../docs/canary.md");

pub(super) fn path(plural: &str) -> String {
    format!("/apis/{GROUP}/v1/namespaces/default/{plural}")
}

pub(super) fn object(kind: &str, name: &str, spec: Value) -> Value {
    json!({"apiVersion": format!("{GROUP}/v1"), "kind": kind, "metadata": {"name": name}, "spec": spec})
}

pub(super) fn address(mesh: &Mesh, gateway: &str) -> Result<SocketAddr> {
    let object = has(mesh, &format!("{}/{gateway}", path("gateways")), "/status/addresses/0/type", "IPAddress")?;
    Ok((object["status"]["addresses"][0]["value"].as_str().unwrap_or_default().parse::<std::net::IpAddr>()?, 80).into())
}

/// Waits until the conditions at a place have the object's generation, and say this: `Accepted=True/Accepted`.
fn says(mesh: &Mesh, plural_and_name: &str, pointer: &str, wanted: &str) -> Result<Value> {
    wait_until(&format!("{plural_and_name} says {wanted} in {pointer}"), WITHIN, || {
        let object = api(mesh).get(&path(plural_and_name))?;
        let all =
            object.pointer(&format!("/status{pointer}/conditions")).and_then(Value::as_array).into_iter().flatten();
        let mut current = all.filter(|it| it["observedGeneration"] == object["metadata"]["generation"]);
        ensure!(
            current.any(|it| format!("{}={}/{}", it["type"], it["status"], it["reason"]).replace('"', "") == wanted),
            "{}",
            object["status"]
        );
        Ok(object)
    })
}

pub(super) fn definitions_are_missed_and_picked_up(mesh: &mut Mesh) -> Result<()> {
    wait_until("the operator names the kinds", WITHIN, || {
        let log = std::fs::read_to_string(mesh.operators["east"].log())?;
        ensure!(log.contains("the API server has no GatewayClass, Gateway, ListenerSet, HTTPRoute"), "{log}");
        Ok(())
    })?;
    api(mesh).install_gateway_api()?;
    api(mesh).helm(&["upgrade", "causeway", CHART, "--reuse-values"])?;
    has(mesh, &format!("/apis/{GROUP}/v1/gatewayclasses/cilium"), "/status/supportedFeatures", "HTTPRouteRetry")?;
    let spec = json!({"blocks": [{"cidr": "203.0.112.0/22"}]});
    let pool = json!({"apiVersion": "cilium.io/v2", "kind": "CiliumLoadBalancerIPPool", "metadata": {"name": "all"}, "spec": spec});
    api(mesh).apply("/apis/cilium.io/v2/ciliumloadbalancerippools", &pool).map(drop)
}

/// No controller makes them here.
pub(super) fn add_slice(mesh: &Mesh, cluster: &str, service: &str) -> Result<()> {
    let slice = json!({
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
        "metadata": {"name": service, "labels": {"kubernetes.io/service-name": service}},
        "endpoints": [{"addresses": [mesh.pod(&format!("shop-{cluster}"))?.ip(false)]}], "ports": [{"port": PORT}],
    });
    mesh.kubernetes[cluster].apply(SLICES, &slice).map(drop)
}

pub(super) fn start_shop(mesh: &mut Mesh, cluster: &str) -> Result<()> {
    start(mesh, cluster, "shop", false)?;
    let name = format!("shop-{cluster}");
    std::mem::forget(testbed::http::Server::start(&mesh.pod(&name)?.netns, &name, PORT)?);
    Ok(())
}

/// A client, and a Service with one backend.
pub(super) fn a_shop_opens(mesh: &mut Mesh) -> Result<()> {
    start(mesh, "east", "client", false)?;
    start_shop(mesh, "east")?;
    let spec = json!({"ports": [{"port": 80, "targetPort": PORT}]});
    api(mesh)
        .apply(SERVICES, &json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "shop"}, "spec": spec}))?;
    add_slice(mesh, "east", "shop")
}

pub(super) fn a_canary_moves_to_another_cluster_which_dies(mesh: &mut Mesh) -> Result<()> {
    start(mesh, "east", "client", false)?;
    ["east", "west"].iter().try_for_each(|cluster| start_shop(mesh, cluster))?;
    let administrator = Administrator::new(mesh.kubernetes.iter().map(|(name, api)| (name.as_str(), api)))?;
    let blocks: Vec<_> = CANARY.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next()).collect();
    blocks[..2].iter().try_for_each(|block| administrator.shell(block).map(drop))?;
    [("east", "shop"), ("east", "shop-west"), ("west", "shop-west")]
        .iter()
        .try_for_each(|(cluster, name)| add_slice(mesh, cluster, name))?;
    let (client, to) = (mesh.pod("client-east")?.netns.clone(), address(mesh, "shop")?);
    answered_by(&client, to, "/", &["shop-east"])?;
    let (east, west) = (mesh.node("east-1")?.clone(), mesh.pod("shop-west")?.ip(false).to_string());
    let knows_west = |wanted: bool| {
        wait_until(&format!("Envoy's backends have west: {wanted}"), WITHIN, || {
            ensure!(mesh.causeway(&east, &["statedb", "show", "envoy-backends"])?.contains(&west) == wanted);
            Ok(())
        })
    };
    let has_share = |percent: u32| {
        wait_until(&format!("west has {percent} %"), WITHIN, || {
            let mut connection = Client::connect(&client, to)?;
            let answers = (0..400).map(|_| connection.ask("GET /")).collect::<Result<Vec<_>>>()?;
            let share = u32::try_from(answers.iter().filter(|it| it.body.starts_with("shop-west")).count())? / 4;
            ensure!(share.abs_diff(percent) <= percent.min(100 - percent) / 5, "it has {share} %");
            Ok(())
        })
    };
    let count = loses_nothing(&client, to, 200, || {
        for percent in [10, 50, 100] {
            administrator.shell(&blocks[2].replace("move 10", &format!("move {percent}")))?;
            knows_west(true).and_then(|()| has_share(percent))?;
        }
        let (link, cut) = (&mesh.cluster("west")?.mesh_out, Instant::now());
        mesh.network.set_blackhole(link, true)?;
        knows_west(false)?;
        println!("west is left after {:.1?}", cut.elapsed());
        has_share(0)?;
        mesh.network.set_blackhole(link, false)
    })?;
    println!("none of {count} requests has failed");
    Ok(())
}

pub(super) fn an_import_is_a_backend(mesh: &mut Mesh) -> Result<()> {
    let exports = "/apis/multicluster.x-k8s.io/v1beta1/namespaces/default/serviceexports";
    for cluster in ["east", "west"] {
        let api = &mesh.kubernetes[cluster];
        api.helm(&["upgrade", "causeway", CHART, "--reuse-values", "--set=clustermesh.mcsapi.enabled=true"])?;
        wait_until("there are ServiceExports", WITHIN, || api.get(exports))?;
        let remotes = format!("--clustermesh-config={}", mesh.cluster(cluster)?.mesh.display());
        restart_operator(mesh, cluster, &["--clustermesh-enable-mcs-api".to_owned(), remotes])?;
    }
    let export = json!({"apiVersion": "multicluster.x-k8s.io/v1beta1", "kind": "ServiceExport", "metadata": {"name": "shop-west"}});
    let backend = json!({"group": "multicluster.x-k8s.io", "kind": "ServiceImport", "name": "shop-west", "port": 80});
    let rules = json!([{"matches": [{"path": {"value": "/imported"}}], "backendRefs": [backend]}]);
    api(mesh).apply(
        &path("httproutes"),
        &object("HTTPRoute", "imported", json!({"parentRefs": [{"name": "shop"}], "rules": rules})),
    )?;
    let (client, to) = (&mesh.pod("client-east")?.netns, address(mesh, "shop")?);
    answered_by(client, to, "/imported", &["Envoy"])?;
    mesh.kubernetes["west"].apply(exports, &export)?;
    answered_by(client, to, "/imported", &["shop-west"])
}

pub(super) fn status_follows_the_objects_and_spares_other_controllers(mesh: &mut Mesh) -> Result<()> {
    let listeners =
        json!([{"name": "https", "port": 443, "protocol": "HTTPS", "tls": {"certificateRefs": [{"name": "shop"}]}}]);
    let spec = |backend: &str| json!({"parentRefs": [{"name": "theirs"}, {"name": "secure"}], "rules": [{"backendRefs": [{"name": backend, "port": 80}]}]});
    api(mesh).apply(&path("httproutes"), &object("HTTPRoute", "both", spec("missing")))?;
    let condition = json!({"type": "Accepted", "status": "True", "reason": "Accepted", "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"});
    let theirs = json!({"parentRef": {"group": GROUP, "kind": "Gateway", "name": "theirs"}, "controllerName": "example.com/other", "conditions": [condition]});
    let status = json!({"apiVersion": format!("{GROUP}/v1"), "kind": "HTTPRoute", "metadata": {"name": "both"}, "status": {"parents": [theirs]}});
    api(mesh).apply_status(&path("httproutes"), &status)?;
    api(mesh).apply(
        &path("gateways"),
        &object("Gateway", "secure", json!({"gatewayClassName": "cilium", "listeners": listeners})),
    )?;
    says(mesh, "gateways/secure", "/listeners/0", "ResolvedRefs=False/InvalidCertificateRef")?;
    says(mesh, "httproutes/both", "/parents/1", "ResolvedRefs=False/BackendNotFound")?;

    let folder = tempfile::tempdir()?;
    let (chain, key) = Authority::new(folder.path(), vec!["shop.example".to_owned()])?.issue("shop")?;
    let data = json!({"tls.crt": std::fs::read_to_string(chain)?, "tls.key": std::fs::read_to_string(key)?});
    api(mesh).apply(
        "/api/v1/namespaces/default/secrets",
        &json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "shop"}, "stringData": data}),
    )?;
    api(mesh).apply(&path("httproutes"), &object("HTTPRoute", "both", spec("shop")))?;
    says(mesh, "gateways/secure", "", "Programmed=True/Programmed")?;
    let before = says(mesh, "httproutes/both", "/parents/1", "ResolvedRefs=True/ResolvedRefs")?;
    let (ca, resolve) = (
        authority_file(folder.path()).display().to_string(),
        format!("shop.example:443:{}", address(mesh, "secure")?.ip()),
    );
    let curl =
        ["curl", "-fsS", "-m", "3", "--noproxy", "*", "--cacert", &ca, "--resolve", &resolve, "https://shop.example/"];
    wait_until("the certificate is served", WITHIN, || testbed::run(&mesh.pod("client-east")?.netns, &curl))?;
    has(mesh, "/api/v1/namespaces/gateway-secrets/secrets/default.shop", "/data", "tls.key")?;

    // Another operator writes nothing anew, and a class with a mistake takes nothing down.
    mesh.operators.get_mut("east").context("no operator")?.stop()?;
    let set_parameters = |mesh: &Mesh, named: Value| {
        let spec = json!({"controllerName": "io.cilium/gateway-controller", "parametersRef": named});
        api(mesh).apply(&format!("/apis/{GROUP}/v1/gatewayclasses"), &object("GatewayClass", "cilium", spec))
    };
    set_parameters(
        mesh,
        json!({"group": "cilium.io", "kind": "CiliumGatewayClassConfig", "namespace": "default", "name": "local"}),
    )?;
    mesh.restart(|parts| parts.operators.get_mut("east"))?;
    says(mesh, "gateways/secure", "", "Accepted=False/InvalidParameters")?;
    testbed::run(&mesh.pod("client-east")?.netns, &curl)?;
    let spec_of_class = json!({"service": {"externalTrafficPolicy": "Local"}});
    let parameters = json!({"apiVersion": "cilium.io/v2alpha1", "kind": "CiliumGatewayClassConfig", "metadata": {"name": "local"}, "spec": spec_of_class});
    api(mesh).apply("/apis/cilium.io/v2alpha1/namespaces/default/ciliumgatewayclassconfigs", &parameters)?;
    has(mesh, &format!("{SERVICES}/cilium-gateway-secure"), "/spec/externalTrafficPolicy", "Local")?;
    ensure!(api(mesh).get(&path("httproutes/both"))? == before, "the route has been written again");

    api(mesh).delete(&path("gateways/secure"))?;
    goes(mesh, "/apis/cilium.io/v2/ciliumclusterwideenvoyconfigs/cilium-gateway.default.secure.443")?;
    goes(mesh, "/api/v1/namespaces/gateway-secrets/secrets/default.shop")?;
    wait_until("only the other controller's status is left", WITHIN, || {
        let parents = api(mesh).get(&path("httproutes/both"))?["status"]["parents"].take();
        ensure!(parents == json!([theirs]), "{parents}");
        Ok(())
    })
}

pub(super) fn nodes_listen_themselves(mesh: &mut Mesh) -> Result<()> {
    restart_operator(mesh, "east", &["--gateway-api-hostnetwork-enabled".to_owned()])?;
    let rules = json!([{"backendRefs": [{"name": "shop", "port": 80}]}]);
    api(mesh).apply(
        &path("httproutes"),
        &object("HTTPRoute", "shop", json!({"parentRefs": [{"name": "shop"}], "rules": rules})),
    )?;
    let listeners = json!([{"name": "http", "port": 80, "protocol": "HTTP"}]);
    api(mesh).apply(
        &path("gateways"),
        &object("Gateway", "younger", json!({"gatewayClassName": "cilium", "listeners": listeners})),
    )?;
    says(mesh, "gateways/younger", "/listeners/0", "Accepted=False/PortUnavailable")?;
    let east = mesh.cluster("east")?;
    east.nodes.iter().try_for_each(|node| {
        has(mesh, &path("gateways/shop"), "/status/addresses", &node.ipv4.to_string())?;
        answered_by(&east.store_netns, (node.ipv4, 80).into(), "/", &["shop-east"])
    })
}

/// Regression: one route kept the object of its port from being written, so no other route came or went, and all statuses were good.
pub(super) fn no_route_freezes_its_gateway(mesh: &mut Mesh) -> Result<()> {
    let listeners = json!([{"name": "http", "port": 80, "protocol": "HTTP"}]);
    let gateway = object("Gateway", "open", json!({"gatewayClassName": "cilium", "listeners": listeners}));
    api(mesh).apply(&path("gateways"), &gateway)?;
    let add_route = |name: &str, matches: &[Value]| {
        let rule = json!({"matches": matches, "backendRefs": [{"name": "shop", "port": 80}]});
        let spec = json!({"parentRefs": [{"name": "open"}], "rules": [rule]});
        let text = object("HTTPRoute", name, spec).to_string();
        let as_yaml = text.replace('\u{fffe}', r"\ufffe").replace('\u{85}', r"\u0085");
        api(mesh).request("POST", &path("httproutes"), Some(&as_yaml))
    };
    let with_header = |value: &str| json!({"headers": [{"name": "a", "value": value}]});
    let config = "/apis/cilium.io/v2/ciliumclusterwideenvoyconfigs/cilium-gateway.default.open.80";
    add_route("a-letters", &[json!({"queryParams": [{"name": "a", "value": "odd\u{fffe}\u{85}\u{1f600}"}]})])?;
    has(mesh, config, "/spec/resources", "odd\u{fffe}\u{85}\u{1f600}")?;
    for name in ["b-large", "c-large", "d-large"] {
        add_route(name, &vec![with_header(&"&".repeat(4096)); 25])?;
    }
    says(mesh, "httproutes/d-large", "/parents/0", "Accepted=False/NoRoom")?;
    ["a-letters", "b-large", "c-large", "d-large"]
        .iter()
        .try_for_each(|name| api(mesh).delete(&path(&format!("httproutes/{name}"))))?;

    // No controller counts the quota here, so the API server admits no Service.
    let quota = json!({"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "none"}, "status": {"hard": {"services": "0"}}, "spec": {"hard": {"services": "0"}}});
    let quotas = "/api/v1/namespaces/default/resourcequotas";
    api(mesh).delete(&path("gateways/open"))?;
    goes(mesh, &format!("{SERVICES}/cilium-gateway-open"))?;
    api(mesh).apply(quotas, &quota)?;
    api(mesh).apply_status(quotas, &quota)?;
    api(mesh).apply(&path("gateways"), &gateway)?;
    has(mesh, &path("gateways/open"), "/status/conditions", "the operator cannot write")?;
    api(mesh).delete(&format!("{quotas}/none"))?;
    says(mesh, "gateways/open", "", "Programmed=True/Programmed")?;
    api(mesh).delete(&path("gateways/open"))
}
