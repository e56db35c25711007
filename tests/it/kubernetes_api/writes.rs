//! What Kubernetes gets back.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::{Mesh, wait_until};

use super::multi_cluster::restart_operator;
use super::objects::{self, PODS, POLICIES, SERVICES, WITHIN, api, apply, causeway, shows};

const TAINT: &str = "node.cilium.io/agent-not-ready";

/// Also sets up what [`lost_and_unmanaged_pods_are_found`] checks, because agents need time for that.
pub(super) fn pods_get_objects(mesh: &mut Mesh) -> Result<()> {
    let second = netlink::Namespace::open(&mesh.node("east-2")?.netns)?;
    let kube_proxy = second.enter(|| std::net::TcpListener::bind("127.0.0.1:10256"))??;
    std::thread::spawn(move || kube_proxy.incoming().take(100).for_each(drop));
    objects::create_namespace(mesh)?;
    objects::start_pod(mesh, 0, "web", "web")?;
    let (ip, uid) = (mesh.pod("web")?.ipv4.to_string(), mesh.pod("web")?.spec.uid.clone());
    let endpoint = shows(&ip, || api(mesh).get("/apis/cilium.io/v2/namespaces/shop/ciliumendpoints/web"))?;
    ensure!(endpoint["metadata"]["ownerReferences"][0]["uid"] == json!(uid), "it would outlive its pod: {endpoint}");
    shows("app=web", || causeway(mesh, 0, &format!("identity get {}", endpoint["status"]["identity"]["id"])))?;

    objects::start_pod(mesh, 0, "exposed", "exposed")?;
    let exposed = mesh.pod("exposed")?.ipv4.to_string();
    for (name, ip) in [("web", ip.as_str()), ("exposed", &exposed), ("older", "10.244.0.9")] {
        with_status(mesh, PODS, objects::pod(0, name, name), json!({"phase": "Running", "podIP": ip}))?;
    }
    objects::start_pod(mesh, 1, "lost", "lost")?;
    shows("shop/lost", || causeway(mesh, 0, "statedb show ips"))?;
    testbed::run(&mesh.pod("lost")?.netns, &["ip", "link", "delete", "eth0"]).map(drop)
}

pub(super) fn lost_and_unmanaged_pods_are_found(mesh: &mut Mesh) -> Result<()> {
    let alarms =
        shows("Pod shop/older: this installation has not connected it", || causeway(mesh, 0, "statedb show alarms"))?;
    ensure!(!alarms.contains("Pod shop/web"), "{alarms}");
    has_event(mesh, "Pod", "delete the pod")?;
    has_event(mesh, "Pod", "hostPort has no effect")?;
    has_event(mesh, "Pod", "the pod gets another MAC address")?;
    has_event(mesh, "Node", "does not masquerade")?;
    shows("need kube-proxy", || causeway(mesh, 0, "statedb show alarms"))?;
    let beside_kube_proxy = shows("does not masquerade", || causeway(mesh, 1, "statedb show alarms"))?;
    ensure!(!beside_kube_proxy.contains("need kube-proxy"), "{beside_kube_proxy}");
    wait_until("the endpoint without a sandbox is deleted", WITHIN, || {
        let ips = causeway(mesh, 0, "statedb show ips")?;
        ensure!(!ips.contains("shop/lost") && ips.contains("shop/web"), "{ips}");
        Ok(())
    })
}

pub(super) fn ciliums_objects_follow_what_is_true(mesh: &mut Mesh) -> Result<()> {
    let endpoints = "/apis/cilium.io/v2/namespaces/shop/ciliumendpoints";
    for path in [&format!("{endpoints}/web"), "/apis/cilium.io/v2/ciliumnodes/east-1"] {
        api(mesh).delete(path)?;
        shows("uid", || api(mesh).get(path))?;
    }
    // An earlier installation has left this object, and its pod has ended since.
    let left = json!({"apiVersion": "cilium.io/v2", "kind": "CiliumEndpoint", "metadata": {"name": "job"}});
    apply(mesh, endpoints, left)?;
    with_status(mesh, PODS, objects::pod(0, "job", "job"), json!({"phase": "Succeeded"}))?;
    wait_until("only pods with a network have objects", WITHIN, || {
        let list = api(mesh).get(endpoints)?;
        let names: Vec<_> = list["items"].as_array().into_iter().flatten().map(|it| &it["metadata"]["name"]).collect();
        ensure!(names == ["exposed", "web"], "{names:?}");
        Ok(())
    })
}

/// Its keys used to stay until its lease ended.
pub(super) fn a_deleted_node_is_gone_once_its_agent_is(mesh: &mut Mesh) -> Result<()> {
    let keys = |mesh: &Mesh| mesh.stores["east"].etcdctl(&["get", "--prefix", "--keys-only", "c"]);
    objects::start_pod(mesh, 1, "stranded", "stranded")?;
    shows("cilium/state/ip/v1/default/10.1.2.", || keys(mesh))?;
    mesh.agents.get_mut("east-2").context("no agent")?.kill()?;
    api(mesh).delete("/api/v1/nodes/east-2")?;
    wait_until("the node is gone", WITHIN, || {
        let (keys, ips) = (keys(mesh)?, causeway(mesh, 0, "statedb show ips")?);
        ensure!(keys.contains("east-1") && !keys.contains("east-2") && !keys.contains("/10.1.2."), "{keys}");
        ensure!(!ips.contains("10.1.2."), "{ips}");
        Ok(())
    })
}

pub(super) fn a_node_is_opened_when_its_agent_is_ready(mesh: &mut Mesh) -> Result<()> {
    for (index, ready) in ["False", "True"].into_iter().enumerate() {
        let name = format!("east-{}", index + 1);
        let spec = json!({"taints": [{"key": TAINT, "effect": "NoExecute"}, {"key": "gpu", "effect": "NoSchedule"}]});
        apply(
            mesh,
            "/api/v1/nodes",
            json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}, "spec": spec}),
        )?;
        let mut agent = objects::pod(index, &name, "agent");
        agent["metadata"]["labels"]["k8s-app"] = "causeway".into();
        agent["spec"]["serviceAccountName"] = "causeway".into();
        with_status(
            mesh,
            "/api/v1/namespaces/kube-system/pods",
            agent,
            json!({"conditions": [{"type": "Ready", "status": ready}]}),
        )?;
    }
    let node = |name: &str| api(mesh).get(&format!("/api/v1/nodes/{name}"));
    let opened = shows("CiliumIsUp", || node("east-2"))?;
    ensure!(opened["spec"]["taints"] == json!([{"key": "gpu", "effect": "NoSchedule"}]), "{opened}");
    ensure!(node("east-1")?["spec"]["taints"][0]["key"] == TAINT, "the agent of east-1 is not ready");
    shows(r#""network.cilium.io/ipv4-pod-cidr":"10.1.2.0/24""#, || node("east-2"))?;
    shows(r#"{"ip":"10.1.2.1","type":"CiliumInternalIP"}"#, || api(mesh).get("/apis/cilium.io/v2/ciliumnodes/east-2"))
        .map(drop)
}

pub(super) fn authors_learn_what_became_of_their_objects(mesh: &mut Mesh) -> Result<()> {
    let mut clusterwide = objects::unsupported_policy();
    clusterwide["kind"] = "CiliumClusterwideNetworkPolicy".into();
    for (path, policy, valid, message) in [
        (POLICIES, objects::invalid_policy(), "False", "combining"),
        (POLICIES, objects::policy_for("client"), "True", "enforce"),
        ("/apis/cilium.io/v2/ciliumclusterwidenetworkpolicies", clusterwide, "True", "fromGroups[0]: groups of cloud"),
    ] {
        let kind = apply(mesh, path, policy)?["kind"].take();
        let conditions = shows(message, || Ok(api(mesh).get(&format!("{path}/web"))?["status"]["conditions"].take()))?;
        ensure!(
            conditions[0]["type"] == "Valid" && conditions[0]["status"] == valid && conditions[1].is_null(),
            "{conditions}"
        );
        if message != "enforce" {
            has_event(mesh, kind.as_str().unwrap_or_default(), message)?;
        }
    }
    let object = |version: &str, kind: &str, spec: Value| json!({"apiVersion": version, "kind": kind, "metadata": {"name": "web"}, "spec": spec});
    apply(mesh, SERVICES, object("v1", "Service", super::pools::load_balancer()))?;
    has_event(mesh, "Service", "LoadBalancer has no address yet")?;
    let policy = object(
        "networking.k8s.io/v1",
        "NetworkPolicy",
        json!({"podSelector": {"matchLabels": {"app": "none"}}, "policyTypes": ["Egress"], "ingress": [{}]}),
    );
    apply(mesh, "/apis/networking.k8s.io/v1/namespaces/shop/networkpolicies", policy)?;
    has_event(mesh, "NetworkPolicy", "although policyTypes does not have Ingress")
}

/// Regression: the status called a policy invalid that agents with the defaults of 0.2.0 enforce.
pub(super) fn verdicts_follow_the_defaults_of_the_agents(mesh: &mut Mesh) -> Result<()> {
    let mut policy = objects::policy_for("");
    let wrong_secret = json!({"http": [{"headerMatches": [{"name": "X", "secret": {"name": "s", "key": "k"}}]}]});
    policy["metadata"]["name"] = "tolerated".into();
    policy["spec"]["endpointSelector"] = json!({"matchLabels": {"app": "none"}});
    policy["spec"]["ingress"] =
        json!([{"toPorts": [{"ports": [{"port": "80", "protocol": "TCP"}], "rules": wrong_secret}]}]);
    apply(mesh, POLICIES, policy)?;
    let is_valid = |mesh: &Mesh| {
        let policy = api(mesh).get(&format!("{POLICIES}/tolerated"))?;
        Ok(policy["status"]["conditions"][0]["status"].clone())
    };
    shows("False", || is_valid(mesh))?;

    restart_operator(mesh, "east", &["--defaults-of=0.2.0".to_owned()])?;
    shows("True", || is_valid(mesh)).map(drop)
}

fn with_status(mesh: &Mesh, path: &str, mut object: Value, status: Value) -> Result<()> {
    api(mesh).apply(path, &object)?;
    object["status"] = status;
    api(mesh).apply_status(path, &object).map(drop)
}

fn has_event(mesh: &Mesh, kind: &str, text: &str) -> Result<()> {
    shows(text, || api(mesh).get(&format!("/api/v1/events?fieldSelector=involvedObject.kind={kind}"))).map(drop)
}
