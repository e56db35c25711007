//! Cilium's packages publish a cluster. Our agents must show it in their tables and kernel maps: an agent of another
//! cluster, and one that shares the same etcd. The same applies to updates, deletions and expired leases.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use testbed::{Mesh, StoreKind, wait_until};

use super::peer::{self, Peer};
use super::simulated_nodes;
use super::tables::{self, Of};

/// Time limit for published data to appear.
const SHOWN: Duration = Duration::from_secs(20);
/// Time limit for deleted data to disappear. Deletions of nodes, and mass deletions, are held for 30 s.
const GONE: Duration = Duration::from_secs(60);
/// The lease TTL of the writer.
const TTL: Duration = Duration::from_secs(10);

#[test]
fn what_cilium_writes_our_agents_show() {
    let test = "what_cilium_writes_our_agents_show";
    let Some(_machine) = crate::lock_machine(test) else { return };
    if peer::binary(test, "interop-cilium").is_none() {
        return;
    }
    for kind in simulated_nodes::kinds(test) {
        let folder = tempfile::tempdir_in("/dev/shm").unwrap();
        let mut fixture = Fixture::start(kind, folder.path()).expect("the mesh comes up");
        fixture.run(kind).expect("our agent shows what Cilium writes");
    }
}

/// An agent of east. East shares its etcd with nodes of a Cilium cluster, and connects to Cilium's cluster north.
struct Fixture {
    mesh: Mesh,
    north: Peer,
    within: Peer,
}

const NORTH: Of<'static> = Of { cluster: "north", id: 3, source: "clustermesh" };
const EAST: Of<'static> = Of { cluster: "east", id: 1, source: "kvstore" };

impl Fixture {
    fn start(kind: StoreKind, folder: &std::path::Path) -> Result<Self> {
        let mut plan = simulated_nodes::plan(kind, folder, &["east", "north"]);
        // Cluster north has no nodes of ours. It consists only of what Cilium writes to its store.
        plan.clusters.iter_mut().filter(|cluster| cluster.name == "north").for_each(|north| north.nodes.clear());
        let mesh = crate::mesh(plan)?;
        for number in 1..=50 {
            let ips = [format!("10.96.0.{number}"), format!("fd96::{number}")];
            let annotations = [("service.cilium.io/global", "true")];
            mesh.manifests("east")?.service("shop", &format!("svc-{number}"), "none", &ips, &annotations)?;
        }
        let publish = |of: Of<'_>, more: &[String]| {
            let flags = [
                format!("-endpoint={}", mesh.stores[of.cluster].endpoint),
                format!("-cluster={}", of.cluster),
                format!("-id={}", of.id),
            ];
            Peer::start(&mesh.cluster(of.cluster)?.store_netns, "publish", &[&flags, more].concat())
        };
        let north = publish(NORTH, &[format!("-ttl={}s", TTL.as_secs())])?;
        let within = publish(EAST, &["-within".to_owned()])?;
        Ok(Self { mesh, north, within })
    }

    fn run(&mut self, kind: StoreKind) -> Result<()> {
        let started = Instant::now();
        let step = |what: &str, counts: &str| {
            println!("{kind}: {what}: {counts} ({:.1} s)", started.elapsed().as_secs_f64());
        };
        let (mut north, mut within) = (self.north.ask("publish")?, self.within.ask("publish")?);
        self.mesh.connect("east", "north")?;
        step("another cluster's", &self.shows(NORTH, &north, SHOWN)?);
        step("our cluster's", &self.shows(EAST, &within, SHOWN)?);
        (north, within) = (self.north.ask("update")?, self.within.ask("update")?);
        step("updated", &format!("{}; {}", self.shows(NORTH, &north, SHOWN)?, self.shows(EAST, &within, SHOWN)?));
        self.twin(&north)?;
        (north, within) = (self.north.ask("delete")?, self.within.ask("delete")?);
        step("deleted", &format!("{}; {}", self.shows(NORTH, &north, GONE)?, self.shows(EAST, &within, GONE)?));
        self.north.check_silent()?;
        self.within.check_silent()?;
        step("lease ended", &self.expires(&north)?);
        // The end of one cluster must not affect the other one.
        self.shows(EAST, &within, SHOWN)?;
        Ok(())
    }

    /// Waits until our agent shows the expected data; returns how much was compared.
    fn shows(&self, of: Of<'_>, lines: &[String], within: Duration) -> Result<String> {
        let mut meant = tables::meant(lines, of)?;
        if of.source == "kvstore" {
            // Agents know the services of their own cluster from its Kubernetes objects, not from the store.
            for table in ["global-services", "bpf lb"] {
                meant.entry(table).or_default().clear();
            }
        }
        // A Service without backends also has a row, which is not compared.
        let node = &self.mesh.cluster("east")?.nodes[0];
        wait_until(&format!("{} shows as Cilium wrote it", of.cluster), within, || {
            let mut shown = tables::shown(&self.mesh, node, of)?;
            shown.entry("bpf lb").or_default().retain(|line| !line.ends_with("-> "));
            tables::compare(&meant, &shown)
        })
    }

    /// Counter-check: one address that differs from Cilium's must be noticed.
    fn twin(&mut self, lines: &[String]) -> Result<()> {
        let key = "cilium/state/ip/v1/default/10.103.1.10";
        let store = &self.mesh.stores["north"];
        let honest = store.etcdctl(&["get", "--print-value-only", key])?;
        let id = honest.split("\"ID\":").nth(1).and_then(|rest| rest.split(',').next()).context("an ID")?;
        let other = if id == "196608" { "196609" } else { "196608" };
        store.etcdctl(&[
            "put",
            key,
            honest.trim().replace(&format!("\"ID\":{id},"), &format!("\"ID\":{other},")).as_str(),
        ])?;
        let node = &self.mesh.cluster("east")?.nodes[0];
        let meant = tables::meant(lines, NORTH)?;
        wait_until("a planted address turns the check red", SHOWN, || {
            match tables::compare(&meant, &tables::shown(&self.mesh, node, NORTH)?) {
                Err(error) if error.to_string().contains("10.103.1.10") => Ok(()),
                other => bail!("it is {other:?}"),
            }
        })?;
        let lines = self.north.ask("update")?;
        self.shows(NORTH, &lines, SHOWN).map(drop)
    }

    /// When the writer dies, all keys with its lease are deleted, including the service's backends. Identities have no
    /// lease, so they remain.
    fn expires(&mut self, lines: &[String]) -> Result<String> {
        self.north.crash();
        let stay: Vec<String> = lines.iter().filter(|line| line.starts_with("identity ")).cloned().collect();
        ensure!(stay.len() >= 100 && stay.len() < lines.len(), "{} of {} lines stay", stay.len(), lines.len());
        self.shows(NORTH, &stay, TTL + GONE)
    }
}
