//! Cilium's identities are CiliumIdentity objects, and the clusters meet through stock API servers and mirrors.
//!
//! All the time a pod of north asks every backend that north has of east's global Service. None may fail to answer.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use parking_lot::Mutex;
use serde_json::json;
use testbed::server::{self, Server};
use testbed::{Cilium, Ledger, Mesh, Network, Plan, PodSpec, Process, wait_until};

use super::super::peer::Peer;
use super::{identities, number_of, remove_causeway, start_causeway, stop_causeway};

/// Cilium's mirror notices late that an API server was replaced.
const SHOWN: Duration = Duration::from_secs(200);

/// Who has answered north's pod last.
type Answers = Mutex<Option<BTreeSet<String>>>;

#[test]
#[ignore = "needs --long: Cilium's clustermesh-apiserver takes minutes to build"]
fn a_cluster_in_crd_mode_keeps_its_numbers_and_its_service_there_and_back() {
    let test = "a_cluster_in_crd_mode_keeps_its_numbers_and_its_service_there_and_back";
    let Some(_machine) = crate::lock_machine(test) else { return };
    let folder = tempfile::tempdir().unwrap();
    whole(crate::plan(folder.path(), 3)).unwrap_or_else(|error| panic!("{error:#}"));
}

fn whole(mut plan: Plan) -> Result<()> {
    let north = plan.clusters.remove(2);
    plan.clusters.truncate(1);
    plan.clusters[0].nodes.truncate(1);
    let mut mesh = crate::mesh(Plan { kubernetes: true, agent_flags: vec!["--ipam=kubernetes".to_owned()], ..plan })?;
    remove_causeway(&mut mesh)?;
    let (plan, api) = (mesh.plan.clone(), mesh.kubernetes.remove("east").context("east has Kubernetes")?);
    Network::attach(&plan)?.add_store(ledger(&mut mesh)?, &north)?;
    let north = Cilium::start(&plan, &north, ledger(&mut mesh)?)?;
    let mut east = Cilium::start_beside(&api, &plan.clusters[0], ledger(&mut mesh)?)?;
    mesh.kubernetes.insert("east".to_owned(), api);
    east.kubectl("delete ciliumnodes --all")?;
    let (old_pod, _pod) = (east.add_node()?, north.add_node()?);
    for (own, other) in [(&east, &north), (&north, &east)] {
        own.connect(&other.plan.name, other.plan.store_ip, other.admit(&own.plan.name)?)?;
        own.set_service("web", own.pod_ip(), true)?;
    }
    wait_until("both clusters run Cilium, and reach each other", SHOWN, || {
        north.route()?;
        ensure!(east.ask_backends("web")?.len() == 1 && north.ask_backends("web")?.len() == 1, "a backend is missing");
        Ok(())
    })?;
    let (answers, is_over) = (Answers::default(), AtomicBool::new(false));
    std::thread::scope(|scope| {
        let asking = scope.spawn(|| {
            let mut rounds = 0;
            while !is_over.load(Ordering::Relaxed) {
                *answers.lock() = Some(north.ask_backends("web")?);
                rounds += 1;
                std::thread::sleep(Duration::from_millis(100));
            }
            anyhow::Ok(rounds)
        });
        let migrated = there_and_back(&mut mesh, &mut east, &north, old_pod, &answers);
        is_over.store(true, Ordering::Relaxed);
        println!(
            "north asked its backends {} times, and each answered",
            asking.join().map_err(|_| anyhow!("it died"))??
        );
        migrated.map(drop)
    })
}

/// Returns the server in the new pod, which must outlive the questions.
fn there_and_back(
    mesh: &mut Mesh,
    east: &mut Cilium,
    north: &Cilium,
    old_pod: Server,
    answers: &Answers,
) -> Result<Server> {
    let (started, number) = (Instant::now(), east.identity().to_string());
    let share = |east: &Cilium, backend: Ipv4Addr, name: Option<&str>| {
        east.set_service("web", backend, name.is_some())?;
        *answers.lock() = None;
        wait_until(&format!("north is answered by {name:?}"), SHOWN, || {
            let names = answers.lock().clone();
            ensure!(names == Some(name.map(str::to_owned).into_iter().collect()), "{names:?} answer");
            println!("{:.0} s: east's backends in north: {names:?}", started.elapsed().as_secs_f64());
            Ok(())
        })
    };
    std::fs::create_dir(north.home.join("agent"))?;
    north.own_client_file("local", "agent/east")?;
    let flags = ["-cluster=north".to_owned(), "-id=3".to_owned(), format!("-mesh={}/agent", north.home.display())];
    let mut agent = Peer::start(&north.plan.store_netns, "stock", &flags)?;
    knows(&mut agent, east.pod_ip(), &number)?;
    let before = identities(&mut agent)?;

    share(east, east.pod_ip(), None)?;
    drop(old_pod);
    east.remove_node()?;
    east.uninstall()?;
    let mut api_server = install_causeway(mesh, east)?;
    east.kubectl("create serviceaccount default")?;
    let [client, web] = [start_pod(mesh, east, "client")?, start_pod(mesh, east, "web")?];
    let pod = Server::start(mesh.pod("web")?)?;
    ensure!(number_of(mesh, "web")? == number, "web had identity {number} and has {}", number_of(mesh, "web")?);
    let new = number_of(mesh, "client")?;
    knows(&mut agent, web, &number)?;
    knows(&mut agent, client, &new)?;
    share(east, web, Some("web"))?;
    let service: IpAddr = east.kubectl("get service web -o jsonpath={.spec.clusterIP}")?.parse()?;
    wait_until("east's client is answered by both clusters", SHOWN, || {
        let ask = |_| server::ask(mesh.pod("client")?, (service, server::PORT).into(), Duration::from_secs(5));
        let names = (0..30).map(ask).collect::<Result<Vec<_>>>()?;
        ensure!(["web", "web-north"].iter().all(|name| names.contains(&(*name).to_owned())), "{names:?} answer");
        Ok(())
    })?;

    share(east, web, None)?;
    api_server.stop()?;
    stop_causeway(mesh)?;
    east.install(ledger(mesh)?)?;
    share(east, web, Some("web"))?;
    // North has read the new API server by now, which has only the objects that Causeway has left.
    knows(&mut agent, web, &number)?;
    knows(&mut agent, client, &new)?;
    let after = identities(&mut agent)?;
    ensure!(after.len() == 2 && after[&number] == before[&number], "{before:?} became {after:?}");
    ensure!(
        east.kubectl(&format!("get ciliumidentity {new} -o yaml"))?.contains("k8s:app: client"),
        "{new} has no object"
    );
    ensure!(agent.counts("status", "count")?["identity"][1] == 0, "north has lost an identity on the way");
    Ok(pod)
}

/// Starts Causeway with Cilium's address, certificates, users and client file. Returns its API server.
fn install_causeway(mesh: &mut Mesh, east: &Cilium) -> Result<Process> {
    std::fs::copy(east.home.join("remotes/north"), east.plan.mesh.join("north"))?;
    start_causeway(mesh, &["--identity-allocation-mode=crd".to_owned()])?;
    let line = format!(
        "{} clustermesh-apiserver clustermesh --cluster-name=east --cluster-id=1 --kvstore-opt=etcd.address={} \
         --listen-client-urls=https://0.0.0.0:32379 --cert-file={home}/pki/server.crt --key-file={home}/pki/server.key \
         --trusted-ca-file={home}/pki/ca.crt --cluster-users-enabled --cluster-users-config-path={home}/users.yaml \
         --state-dir={home}/causeway --health-address=127.0.0.1",
        mesh.binaries.causeway.display(),
        mesh.stores["east"].endpoint,
        home = east.home.display()
    );
    let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
    mesh.spawn("apiserver", &east.plan.store_netns, &east.home.join("causeway.log"), &words)
}

/// Creates a Pod and connects it, as a kubelet does.
fn start_pod(mesh: &mut Mesh, east: &Cilium, app: &str) -> Result<Ipv4Addr> {
    east.apply(&json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": app, "labels": {"app": app}},
        "spec": {"nodeName": "east-1", "containers": [{"name": "main", "image": "none"}]},
    }))?;
    let uid = Some(east.kubectl(&format!("get pod {app} -o jsonpath={{.metadata.uid}}"))?);
    Ok(mesh.add_pod("east", 0, PodSpec { uid, ..PodSpec::new("default", app, app) })?.ipv4)
}

/// Waits until Cilium's agent code in north has this identity, and has it for this address.
fn knows(agent: &mut Peer, ip: Ipv4Addr, number: &str) -> Result<()> {
    wait_until(&format!("north knows {ip} as {number}"), SHOWN, || {
        let lines = agent.ask("show")?;
        let is_it =
            |line: &String| line.starts_with(&format!("ip {ip} ")) && line.contains(&format!("\"id\":{number},"));
        ensure!(lines.iter().any(is_it) && identities(agent)?.contains_key(number), "{lines:#?}");
        Ok(())
    })
}

fn ledger(mesh: &mut Mesh) -> Result<&mut Ledger> {
    Ok(mesh.store("east")?.1)
}
