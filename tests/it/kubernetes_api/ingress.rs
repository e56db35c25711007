//! What the operator writes for Ingresses, and that agents serve it.

use std::net::{IpAddr, SocketAddr};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::http::{Client, PORT, Server};
use testbed::{Authority, Mesh, PodSpec, authority_file, wait_until};

use super::objects::{WITHIN, api};

const INGRESSES: &str = "/apis/networking.k8s.io/v1/namespaces/default/ingresses";
const CONFIGS: &str = "/apis/cilium.io/v2/namespaces/default/ciliumenvoyconfigs";
pub(super) const SERVICES: &str = "/api/v1/namespaces/default/services";
pub(super) const SLICES: &str = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices";
const CONFIG: &str = "cilium-ingress-default-basic-ingress";
const BALANCER: [u8; 4] = [203, 0, 113, 7];

fn ingress() -> Value {
    let path = |path: &str, name: &str| json!({"path": path, "pathType": "Prefix", "backend": {"service": {"name": name, "port": {"number": 9080}}}});
    let rules = json!([{"http": {"paths": [path("/details", "details"), path("/", "productpage")]}}]);
    json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": {"name": "basic-ingress"},
        "spec": {"ingressClassName": "cilium", "rules": rules},
    })
}

fn service(name: &str, annotations: &Value) -> Value {
    let ports = json!([{"port": 9080, "targetPort": PORT}]);
    json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name, "annotations": annotations}, "spec": {"ports": ports}})
}

/// Starts a pod, and gives it a global Service if it serves.
pub(super) fn start(mesh: &mut Mesh, cluster: &str, app: &str, serves: bool) -> Result<Option<Server>> {
    let name = format!("{app}-{cluster}");
    let spec = json!({"nodeName": format!("{cluster}-1"), "containers": [{"name": "main", "image": "none"}]});
    let object =
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": {"app": app}}, "spec": spec});
    let account = json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "default"}});
    mesh.kubernetes[cluster].apply("/api/v1/namespaces/default/serviceaccounts", &account)?;
    mesh.kubernetes[cluster].apply("/api/v1/namespaces/default/pods", &object)?;
    let pod = mesh.add_pod(cluster, 0, PodSpec::new("default", &name, app))?;
    let (ip, netns) = (pod.ip(false), pod.netns.clone());
    if !serves {
        return Ok(None);
    }
    let slice = json!({
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
        "metadata": {"name": app, "labels": {"kubernetes.io/service-name": app}},
        "endpoints": [{"addresses": [ip]}], "ports": [{"port": PORT}],
    });
    mesh.kubernetes[cluster].apply(SERVICES, &service(app, &json!({"service.cilium.io/global": "true"})))?;
    mesh.kubernetes[cluster].apply(SLICES, &slice)?;
    Server::start(&netns, &name, PORT).map(Some)
}

/// Waits until exactly these servers answer the requests of one connection.
pub(super) fn answered_by(netns: &str, to: SocketAddr, path: &str, wanted: &[&str]) -> Result<()> {
    wait_until(&format!("{wanted:?} answer {path} at {to}"), WITHIN, || {
        let mut client = Client::connect(netns, to)?;
        let answers = (0..6).map(|_| client.ask(&format!("GET {path}"))).collect::<Result<Vec<_>>>()?;
        let mut names: Vec<_> = answers.iter().map(|answer| answer.ends().map_or("Envoy", |(name, _)| name)).collect();
        names.sort_unstable();
        names.dedup();
        ensure!(names == wanted, "{answers:?}");
        Ok(())
    })
}

pub(super) fn has(mesh: &Mesh, path: &str, pointer: &str, part: &str) -> Result<Value> {
    wait_until(&format!("{path} has {part} in {pointer}"), WITHIN, || {
        let object = api(mesh).get(path)?;
        ensure!(object.pointer(pointer).is_some_and(|found| found.to_string().contains(part)), "{object}");
        Ok(object)
    })
}

pub(super) fn goes(mesh: &Mesh, path: &str) -> Result<()> {
    wait_until(&format!("{path} is gone"), WITHIN, || {
        let found = api(mesh).get(path);
        ensure!(found.as_ref().is_err_and(|error| error.to_string().contains("404")), "{found:?}");
        Ok(())
    })
}

pub(super) fn bookinfo_is_served_by_two_clusters(mesh: &mut Mesh) -> Result<()> {
    for (cluster, app, serves) in
        [("east", "client", false), ("east", "productpage", true), ("east", "details", true), ("west", "details", true)]
    {
        std::mem::forget(start(mesh, cluster, app, serves)?);
    }
    let spec = json!({"blocks": [{"start": IpAddr::from(BALANCER)}]});
    let pool = json!({"apiVersion": "cilium.io/v2", "kind": "CiliumLoadBalancerIPPool", "metadata": {"name": "one"}, "spec": spec});
    let mut ingress = ingress();
    ingress["metadata"]["annotations"] = json!({"lbipam.cilium.io/ips": IpAddr::from(BALANCER), "other": "1"});
    api(mesh).apply(INGRESSES, &ingress)?;
    let own = has(mesh, &format!("{SERVICES}/cilium-ingress-basic-ingress"), "/metadata/annotations", "lbipam")?;
    ensure!(
        own["spec"]["type"] == "LoadBalancer" && own["metadata"]["ownerReferences"][0]["name"] == "basic-ingress",
        "{own}"
    );
    // Otherwise the chart's shared Service could get the address.
    api(mesh).delete("/api/v1/namespaces/kube-system/services/cilium-ingress")?;
    api(mesh).apply("/apis/cilium.io/v2/ciliumloadbalancerippools", &pool)?;
    has(mesh, &format!("{INGRESSES}/basic-ingress"), "/status/loadBalancer/ingress/0/ip", "203.0.113.7")?;

    let path = format!("{CONFIGS}/{CONFIG}");
    let spec = has(mesh, &path, "/status/conditions/0/status", "True")?["spec"].take();
    let backend = |name: &str| json!({"name": name, "namespace": "default", "number": ["9080"]});
    ensure!(
        spec["services"] == json!([{"name": "cilium-ingress-basic-ingress", "namespace": "default", "ports": [80]}]),
        "{spec}"
    );
    ensure!(spec["backendServices"] == json!([backend("details"), backend("productpage")]), "{spec}");
    let names: Vec<_> = spec["resources"].as_array().into_iter().flatten().map(|it| &it["name"]).collect();
    ensure!(names == ["listener", "listener-insecure", "default:details:9080", "default:productpage:9080"], "{spec}");
    let route = |condition: Value, name: &str| json!({"match": condition, "route": {"cluster": format!("default:{name}:9080"), "max_stream_duration": {"max_stream_duration": "0s"}}});
    let routes =
        [route(json!({"path_separated_prefix": "/details"}), "details"), route(json!({"prefix": "/"}), "productpage")];
    ensure!(
        spec["resources"][1]["virtual_hosts"] == json!([{"name": "*", "domains": ["*"], "routes": routes}]),
        "{spec}"
    );

    let (client, to) = (mesh.pod("client-east")?.netns.clone(), (BALANCER, 80).into());
    answered_by(&client, to, "/details/1", &["details-east", "details-west"])?;
    answered_by(&client, to, "/detailsX", &["productpage-east"])?;
    let near = json!({"service.cilium.io/global": "true", "service.cilium.io/affinity": "local", "service.cilium.io/lb-l7": "enabled"});
    api(mesh).apply(SERVICES, &service("details", &near))?;
    answered_by(&client, to, "/details/1", &["details-east"])?;
    has(mesh, &format!("{CONFIGS}/cilium-envoy-lb-details"), "/spec/services", "9080")?;
    api(mesh).delete(&format!("{SLICES}/details"))?;
    api(mesh).delete("/api/v1/namespaces/default/pods/details-east")?;
    answered_by(&client, to, "/details/1", &["details-west"])?;
    // What somebody deletes comes back.
    api(mesh).delete(&path)?;
    has(mesh, &path, "/spec/services", "80").map(drop)
}

pub(super) fn secrets_are_copied_while_they_are_needed(mesh: &mut Mesh) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (chain, key) = Authority::new(folder.path(), vec!["books.example".to_owned()])?.issue("books")?;
    let data =
        json!({"tls.crt": std::fs::read_to_string(chain)?, "tls.key": std::fs::read_to_string(key)?, "password": "a"});
    let mut secure = ingress();
    secure["spec"]["tls"] = json!([{"hosts": ["books.example"], "secretName": "books"}]);
    api(mesh).apply(INGRESSES, &secure)?;
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "books"}, "stringData": data});
    api(mesh).apply("/api/v1/namespaces/default/secrets", &secret)?;
    let copy = "/api/v1/namespaces/causeway-secrets/secrets/default.books";
    ensure!(has(mesh, copy, "/data", "tls.key")?["data"]["password"].is_null(), "more is copied than Envoy needs");
    let (ca, resolve) =
        (authority_file(folder.path()).display().to_string(), format!("books.example:443:{}", IpAddr::from(BALANCER)));
    wait_until("the certificate is served", WITHIN, || {
        let curl = [
            "curl",
            "-fsS",
            "-m",
            "3",
            "--noproxy",
            "*",
            "--cacert",
            &ca,
            "--resolve",
            &resolve,
            "https://books.example/",
        ];
        testbed::run(&mesh.pod("client-east")?.netns, &curl)
    })?;
    api(mesh).apply(INGRESSES, &ingress())?;
    goes(mesh, copy)
}

pub(super) fn authors_learn_of_their_mistakes(mesh: &mut Mesh) -> Result<()> {
    let events = "/api/v1/namespaces/default/events";
    let config = |name: &str, cluster: Value| {
        let mut cluster = cluster;
        (cluster["@type"], cluster["name"]) =
            ("type.googleapis.com/envoy.config.cluster.v3.Cluster".into(), "default/details".into());
        json!({"apiVersion": "cilium.io/v2", "kind": "CiliumEnvoyConfig", "metadata": {"name": name}, "spec": {"resources": [cluster]}})
    };
    api(mesh).apply(CONFIGS, &config("misspelt", json!({"type": "EDS", "conect_timeout": "1s"})))?;
    // Only Envoy knows that these two do not go together.
    api(mesh).apply(CONFIGS, &config("refused", json!({"type": "ORIGINAL_DST", "lb_policy": "ROUND_ROBIN"})))?;
    has(mesh, &format!("{CONFIGS}/misspelt"), "/status/conditions/0/message", "spec.resources[0].conect_timeout")?;
    let mut wrong = ingress();
    wrong["metadata"]["annotations"] = json!({"ingress.cilium.io/request-timeout": "soon"});
    api(mesh).apply(INGRESSES, &wrong)?;
    has(mesh, events, "/items", "is not a time such as 30s")?;
    // The new operator has never seen the valid version.
    mesh.operators.get_mut("east").context("no operator")?.stop()?;
    mesh.restart(|parts| parts.operators.get_mut("east"))?;
    api(mesh).apply(SERVICES, &service("details", &json!({"service.cilium.io/global": "true"})))?;
    goes(mesh, &format!("{CONFIGS}/cilium-envoy-lb-details"))?;
    has(mesh, events, "/items", "Envoy refuses the cluster")?;
    answered_by(&mesh.pod("client-east")?.netns, (BALANCER, 80).into(), "/", &["productpage-east"])?;
    api(mesh).apply(INGRESSES, &ingress()).map(drop)
}

pub(super) fn nodes_listen_themselves(mesh: &mut Mesh) -> Result<()> {
    let words = [mesh.operators["east"].command_line(), &["--ingress-hostnetwork-enabled".to_owned()]].concat();
    mesh.operators.get_mut("east").context("no operator")?.stop()?;
    mesh.restart_as(|parts| parts.operators.get_mut("east"), words)?;
    let (east, path) = (mesh.cluster("east")?, format!("{INGRESSES}/basic-ingress"));
    for node in &east.nodes {
        has(mesh, &path, "/status/loadBalancer/ingress", &node.ipv4.to_string())?;
        answered_by(&east.store_netns, (node.ipv4, 8080).into(), "/", &["productpage-east"])?;
    }
    has(mesh, &format!("{SERVICES}/cilium-ingress-basic-ingress"), "/spec/type", "ClusterIP")?;
    goes(mesh, &format!("{CONFIGS}/{CONFIG}"))?;
    let mut foreign = ingress();
    foreign["spec"]["ingressClassName"] = "other".into();
    api(mesh).apply(INGRESSES, &foreign)?;
    goes(mesh, &format!("{SERVICES}/cilium-ingress-basic-ingress"))?;
    goes(mesh, "/apis/cilium.io/v2/ciliumclusterwideenvoyconfigs/cilium-ingress.default.basic-ingress")?;
    wait_until("it has lost its addresses", WITHIN, || {
        let status = api(mesh).get(&path)?["status"].take();
        ensure!(status["loadBalancer"]["ingress"][0].is_null(), "{status}");
        Ok(())
    })
}
