//! The commands for a whole cluster. No pod runs, so the tests write the status that Kubernetes would write.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testbed::kubernetes::Administrator;
use testbed::{Binaries, Mesh};

use super::objects::{self, api};

const APPS: &str = "/apis/apps/v1/namespaces/kube-system";
const PODS: &str = "/api/v1/namespaces/kube-system/pods";

fn administrator(mesh: &Mesh) -> Result<Administrator> {
    Administrator::new(mesh.kubernetes.iter().map(|(name, api)| (name.as_str(), api)))
}

pub(super) fn status_and_bugtool_show_a_cluster(mesh: &mut Mesh) -> Result<()> {
    let (admin, api) = (administrator(mesh)?, api(mesh));
    let waiting = ["add --context east", "waiting: cannot reach the agent"];
    admin.is_refused("status --wait --timeout=1s --socket-path=/nonexistent", &waiting)?;
    admin.is_refused("status --context east -n default", &["has no Causeway in namespace default"])?;
    admin.is_refused("status --context east --wait --wait-duration=3s", &["waiting: causeway", "gave up after 3s"])?;
    for kind in ["daemonsets", "deployments"] {
        for object in api.get(&format!("{APPS}/{kind}"))?["items"].as_array().into_iter().flatten() {
            let counts = match kind {
                "daemonsets" => [
                    "desiredNumberScheduled",
                    "currentNumberScheduled",
                    "updatedNumberScheduled",
                    "numberReady",
                    "numberAvailable",
                ]
                .as_slice(),
                _ => &["replicas", "updatedReplicas", "readyReplicas", "availableReplicas"],
            };
            let count = object["spec"]["replicas"].as_u64().unwrap_or(2);
            let mut status = Value::from_iter(counts.iter().map(|field| (*field, count)));
            status["observedGeneration"] = object["metadata"]["generation"].clone();
            let (kind_name, name) =
                (if kind == "daemonsets" { "DaemonSet" } else { "Deployment" }, &object["metadata"]["name"]);
            let object =
                json!({"apiVersion": "apps/v1", "kind": kind_name, "metadata": {"name": name}, "status": status});
            api.apply_status(&format!("{APPS}/{kind}"), &object)?;
        }
    }
    let status = admin.causeway("status --context east --wait")?;
    for part in ["Operator:           OK", "Desired: 2, Ready: 2/2", "Helm chart version: 0.", "managed by Causeway"] {
        ensure!(status.contains(part), "{status}");
    }

    // An agent that cannot be reached fails the status, but not the archive.
    let mut agent = objects::pod(0, "causeway-x", "agent");
    agent["metadata"]["labels"] = json!({"k8s-app": "causeway", "app.kubernetes.io/part-of": "causeway"});
    agent["spec"]["serviceAccountName"] = "causeway".into();
    agent["spec"]["containers"][0]["name"] = "agent".into();
    agent["spec"]["containers"][0]["env"] = json!([{"name": "ETCD_PASSWORD", "value": "open-sesame"}]);
    api.apply(PODS, &agent)?;
    agent["status"] = json!({"phase": "Running"});
    api.apply_status(PODS, &agent)?;
    ensure!(admin.causeway("status --context east").is_err(), "a silent agent is an error");
    admin.is_refused("bugtool --context east --node-list east-9", &["no pod on \"east-9\""])?;
    let archive = admin.causeway(&format!("bugtool --context east --tmp {}", mesh.plan.dir.display()))?;
    let node = &mesh.cluster("east")?.nodes[0];
    let tar = |flags: &str| testbed::run(&node.netns, &["tar", flags, archive.trim()]);
    let (names, content) = (tar("-tzf")?, tar("-xzOf")?);
    for name in [
        "/status.txt\n",
        "/kubernetes/ciliumnodes.json\n",
        "/kubernetes/configmaps.json\n",
        "/nodes/east-1/agent.error\n",
    ] {
        ensure!(names.contains(name), "{names}");
    }
    ensure!(content.contains("causeway-x on east-1: its agent does not answer"), "the status is missing");
    ensure!(content.contains("ETCD_PASSWORD") && !content.contains("open-sesame"), "a password is in the archive");

    // What runs in the pod of each agent.
    let (causeway, socket) = (Binaries::beside_us()?.causeway, node.socket.display());
    let script =
        format!("{} bugtool -t - --socket-path={socket} | tar -xzO --wildcards '*/status.txt'", causeway.display());
    ensure!(testbed::run(&node.netns, &["sh", "-c", &script])?.contains("east-1"));
    api.delete(&format!("{PODS}/causeway-x"))
}

pub(super) fn install_finds_values_and_upgrade_keeps_them(mesh: &mut Mesh) -> Result<()> {
    let (admin, api) = (administrator(mesh)?, &mesh.kubernetes["west"]);
    let values = || anyhow::Ok(serde_json::from_str::<Value>(&api.helm(&["get", "values", "causeway", "-o=json"])?)?);
    admin.is_refused("install --context west", &["`causeway upgrade` changes it"])?;
    api.helm(&["uninstall", "causeway", "--no-hooks"])?;
    admin.is_refused("upgrade --context west", &["`causeway install` makes one"])?;
    admin.is_refused("install --context west --version 1.19.0", &["--version is 1.19.0, but the chart is"])?;
    ensure!(admin.causeway("install --context west --dry-run")?.contains("kind: DaemonSet") && values().is_err());
    admin.causeway("install --context west --set cluster.id=2,ipv6.enabled=false,operator.nodeSelector=null")?;
    let mut expected = json!({
        "cluster": {"name": "west", "id": 2}, "kubeProxyReplacement": true, "k8sServiceHost": "auto",
        "ipam": {"mode": "kubernetes"}, "ipv6": {"enabled": false}, "operator": {"nodeSelector": null},
        "defaultsOf": env!("CARGO_PKG_VERSION"),
    });
    ensure!(values()? == expected, "{}", values()?);

    let definition = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/ciliumpodippools.cilium.io";
    api.delete(definition)?;
    admin.causeway("upgrade --context west --set kubeProxyReplacement=false --restart")?;
    expected["kubeProxyReplacement"] = false.into();
    ensure!(values()? == expected, "{}", values()?);
    api.get(definition)?;
    ensure!(admin.causeway("upgrade --context west --dry-run")?.contains(r#"kube-proxy-replacement: "false""#));
    ensure!(api.get(&format!("{APPS}/daemonsets/causeway"))?.to_string().contains("restartedAt"));

    let older = mesh.plan.dir.join("older");
    std::fs::create_dir(&older)?;
    std::fs::write(older.join("Chart.yaml"), "apiVersion: v2\nname: causeway\nversion: 0.0.9\n")?;
    admin
        .is_refused(&format!("upgrade --context west --chart-directory {}", older.display()), &["give --version 0.0.9"])
}

pub(super) fn a_proxy_is_used_where_kubectl_would_use_it(mesh: &mut Mesh) -> Result<()> {
    let (api, netns) = (api(mesh), &mesh.cluster("east")?.store_netns);
    let namespace = netlink::Namespace::open(netns)?;
    let listener = namespace.enter(|| TcpListener::bind("127.0.0.1:0"))??;
    let proxy = format!("http://{}", listener.local_addr()?);
    let causeway = Binaries::beside_us()?.causeway.display().to_string();
    let run = |kubeconfig: &str, variables: &[&str]| {
        let command = [causeway.as_str(), "bugtool", "--dry-run", "--kubeconfig", kubeconfig];
        testbed::run(netns, &[&["env", "-i"], variables, &command].concat())
    };
    let (direct, dead) = (api.kubeconfig("admin"), "HTTPS_PROXY=http://127.0.0.1:1");
    ensure!(run(&direct, &[dead]).is_err(), "the proxy was not used");
    let (server, mut file) =
        (mesh.cluster("east")?.store_ip, serde_json::from_slice::<Value>(&std::fs::read(&direct)?)?);
    run(&direct, &[dead, "NO_PROXY=*"])?;
    run(&direct, &[dead, &format!("no_proxy=.example.com,[::1], {server}/32,")])?;

    file["clusters"][0]["cluster"]["proxy-url"] = proxy.into();
    std::fs::write(api.kubeconfig("proxy"), file.to_string())?;
    let upstream = namespace.enter(|| TcpStream::connect((server, 6443)))??;
    let tunnel = std::thread::spawn(move || -> Result<String> {
        let (mut client, _) = listener.accept()?;
        let head: Vec<_> =
            BufReader::new(&client).lines().map_while(Result::ok).take_while(|it| !it.is_empty()).collect();
        client.write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;
        let (mut from, mut to) = (upstream.try_clone()?, client.try_clone()?);
        std::thread::spawn(move || std::io::copy(&mut from, &mut to));
        std::io::copy(&mut client, &mut &upstream).ok();
        Ok(head.join("\n"))
    });
    run(&api.kubeconfig("proxy"), &["NO_PROXY=*"])?;
    testbed::wait_until("the proxy has been used", objects::WITHIN, || {
        ensure!(tunnel.is_finished());
        Ok(())
    })?;
    let head = tunnel.join().unwrap_or_else(|_| anyhow::bail!("the proxy has panicked"))?;
    ensure!(head.starts_with(&format!("CONNECT {server}:6443")), "{head}");
    Ok(())
}
