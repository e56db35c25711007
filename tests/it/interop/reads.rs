//! Cilium reads our running cluster. The readers are those of an agent in the same cluster, and the complete
//! remote-cluster code of an agent in another one. They must accept all values without complaints, and each value must
//! be as Cilium would write it. The second agent must keep its data when our processes or the store restart, all leases
//! are lost, or the store is wiped.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use testbed::{Mesh, Process, StoreKind, wait_until};

use super::peer::{self, Peer};
use super::simulated_nodes;

/// Time limit for Cilium's readers to get all data.
const SHOWN: Duration = Duration::from_secs(40);
/// Time limit after an outage. Cilium's client notices late that a store is gone.
const BACK: Duration = Duration::from_secs(120);

const KINDS: [&str; 4] = ["node", "ip", "identity", "service"];

#[test]
fn cilium_reads_what_we_write_and_keeps_it_through_outages() {
    let test = "cilium_reads_what_we_write_and_keeps_it_through_outages";
    let Some(_machine) = crate::lock_machine(test) else { return };
    if peer::binary(test, "interop-cilium").is_none() {
        return;
    }
    for kind in simulated_nodes::kinds(test) {
        let folder = tempfile::tempdir_in("/dev/shm").unwrap();
        let mut fixture = Fixture::start(kind, folder.path()).expect("our cluster comes up");
        for (what, step) in [
            ("inside our cluster", Fixture::inside as fn(&mut Fixture) -> Result<String>),
            ("planted values", Fixture::twins),
            ("an agent of another cluster", Fixture::joins),
            ("values planted before it", Fixture::stock_twins),
            ("agents, operator restarted", Fixture::restarts),
            ("store restarted", Fixture::store_restarts),
            ("every lease revoked", Fixture::leases_end),
            ("store wiped", Fixture::wiped),
        ] {
            let started = Instant::now();
            let observed = step(&mut fixture).unwrap_or_else(|error| panic!("{kind}: {what}: {error:#}"));
            println!("{kind}: {what}: {observed} ({:.1} s)", started.elapsed().as_secs_f64());
        }
    }
}

/// For each kind, the number of objects that Cilium's agent has, and the number of deletions that it received.
type Counts = BTreeMap<String, Vec<usize>>;

struct Fixture {
    mesh: Mesh,
    simulated: Process,
    inside: Peer,
    stock: Peer,
    client_files: std::path::PathBuf,
    /// What the agent of the other cluster had before any outage.
    full: Counts,
}

impl Fixture {
    fn start(kind: StoreKind, folder: &std::path::Path) -> Result<Self> {
        let plan = simulated_nodes::plan(kind, folder, &["east"]);
        let mut mesh = crate::mesh(plan)?;
        let simulated = simulated_nodes::start(&mut mesh)?;
        let client_files = mesh.plan.dir.join("stock-mesh");
        std::fs::create_dir_all(&client_files)?;
        let (netns, endpoint) = (mesh.cluster("east")?.store_netns.clone(), mesh.stores["east"].endpoint.clone());
        std::fs::write(client_files.join("east"), format!("endpoints:\n- {endpoint}\n"))?;
        let flags = ["-cluster=east".to_owned(), "-id=1".to_owned(), format!("-endpoint={endpoint}")];
        let inside = Peer::start(&netns, "inside", &flags)?;
        let flags = ["-cluster=stock".to_owned(), "-id=99".to_owned(), format!("-mesh={}", client_files.display())];
        let stock = Peer::start(&netns, "stock", &flags)?;
        Ok(Self { mesh, simulated, inside, stock, client_files, full: Counts::new() })
    }

    /// Readers must accept all objects, and each value must be as Cilium would write it.
    fn inside(&mut self) -> Result<String> {
        let inside = &mut self.inside;
        wait_until("Cilium's readers have what we wrote", SHOWN, || complete(&inside.counts("counts", "count")?))?;
        let lines = wait_until("every value is as Cilium writes it", SHOWN, || {
            let lines = inside.ask("bytes")?;
            let differs: Vec<_> = lines.iter().filter(|line| line.starts_with("differs ")).take(5).collect();
            ensure!(differs.is_empty(), "{differs:#?}");
            Ok(lines)
        })?;
        let mut said = Vec::new();
        for line in lines {
            let words: Vec<&str> = line.split(' ').collect();
            let ["equal", kind, equal, all, other_lease] = words[..] else { bail!("what is {line:?}?") };
            ensure!(equal == all && all.parse::<usize>()? >= simulated_nodes::least(kind), "{line}");
            // The operator writes these keys without a lease: see docs/compatibility.md.
            let expected = if matches!(kind, "service" | "config") { all } else { "0" };
            ensure!(
                other_lease == expected,
                "{other_lease} of {all} keys of kind {kind} have a lease where they should not, or none"
            );
            said.push(format!("{equal} {kind}"));
        }
        self.inside.check_silent()?;
        Ok(format!("equal byte for byte: {}", said.join(", ")))
    }

    /// Counter-checks: a value that Cilium would write differently, and one that it rejects, must be noticed.
    fn twins(&mut self) -> Result<String> {
        let store = &self.mesh.stores["east"];
        let node = "cilium/state/nodes/v1/east/planted";
        let honest = simulated_nodes::dump(&self.mesh, "east", "cilium/state/nodes/v1/east/east-f1")?;
        let honest = honest.get("cilium/state/nodes/v1/east/east-f1").context("a node")?.replace("east-f1", "planted");
        let address = "cilium/state/ip/v1/default/10.201.1.250";
        let pair = r#"{"IP":"10.201.1.250","Mask":null,"HostIP":"172.21.1.1","ID":65599,"Key":0, "Metadata":""}"#;
        for (key, value, says) in [
            (node, honest.replacen(':', ": ", 1), "and would be"),
            (node, honest.replace("\"ClusterID\":1", "\"ClusterID\":2"), "unexpected cluster ID"),
            (address, pair.to_owned(), "and would be"),
            (address, pair.replace("10.201.1.250", "10.201.1.251"), "does not match key"),
        ] {
            store.etcdctl(&["put", key, &value])?;
            let lines = self.inside.ask("bytes")?;
            let red = lines.iter().any(|line| line.starts_with(&format!("differs {key} ")) && line.contains(says));
            ensure!(red, "{value} at {key} is not noticed");
            store.etcdctl(&["del", key])?;
        }
        self.inside.complaints.clear();
        Ok("4 of 4 are noticed".to_owned())
    }

    fn joins(&mut self) -> Result<String> {
        let stock = &mut self.stock;
        self.full = wait_until("Cilium's agent is ready", SHOWN, || {
            ready(stock)?;
            let counts = stock.counts("status", "count")?;
            complete(&counts)?;
            Ok(counts)
        })?;
        // The agent may still be processing the modified values. The last event of each kind is the deletion of a value
        // that it rejected.
        wait_until("Cilium's agent has passed the planted values", SHOWN, || {
            stock.ask("status")?;
            for key in ["planted", "10.201.1.250"] {
                let passed = |line: &String| line.contains("unknown key") && line.contains(&format!("key={key}"));
                ensure!(stock.complaints.iter().any(passed), "no complaint about {key} in {:#?}", stock.complaints);
            }
            Ok(())
        })?;
        stock.complaints.clear();
        let config = simulated_nodes::dump(&self.mesh, "east", "cilium/cluster-config/east")?;
        ensure!(config.len() == 1, "{config:?}");
        Ok(text(&self.full))
    }

    /// Counter-checks: an invalid value and a deleted object must be noticed.
    fn stock_twins(&mut self) -> Result<String> {
        self.follows("joined")?;
        self.stock.check_silent()?;
        let honest = simulated_nodes::dump(&self.mesh, "east", "cilium/state/nodes/v1/east/east-f1")?;
        let honest = honest.get("cilium/state/nodes/v1/east/east-f1").context("a node")?.replace("east-f1", "planted");
        let (key, store) = ("cilium/state/nodes/v1/east/planted", &self.mesh.stores["east"]);
        store.etcdctl(&["put", key, &honest.replace("\"ClusterID\":1", "\"ClusterID\":2")])?;
        let stock = &mut self.stock;
        wait_until("a node of a wrong cluster is complained of", SHOWN, || {
            stock.ask("status")?;
            ensure!(stock.check_silent().is_err(), "it is silent");
            Ok(())
        })?;
        store.etcdctl(&["put", key, &honest])?;
        let before = self.full.clone();
        self.full = wait_until("the planted node is there", SHOWN, || {
            let counts = stock.counts("status", "count")?;
            ensure!(counts["node"][0] > before["node"][0], "{counts:?}");
            Ok(counts)
        })?;
        store.etcdctl(&["del", key])?;
        wait_until("the planted node is taken back", SHOWN, || {
            let counts = stock.counts("status", "count")?;
            ensure!(counts["node"][1] > before["node"][1], "{counts:?}");
            Ok(())
        })?;
        let noticed = self.kept_within(&KINDS, Duration::from_secs(5));
        ensure!(noticed.is_err(), "a node was taken back and nobody noticed");
        self.full = self.stock.counts("status", "count")?;
        ensure!(self.full["node"][1] == before["node"][1] + 1, "{:?}", self.full);
        self.stock.complaints.clear();
        Ok("2 of 2 are noticed".to_owned())
    }

    fn restarts(&mut self) -> Result<String> {
        for node in self.mesh.cluster("east")?.nodes.clone() {
            self.mesh.agents.get_mut(&node.name).context("an agent")?.kill()?;
            self.mesh.restart(|parts| parts.agents.get_mut(&node.name))?;
            self.mesh.wait_ready(&node)?;
        }
        self.mesh.operators.get_mut("east").context("an operator")?.kill()?;
        self.mesh.restart(|parts| parts.operators.get_mut("east"))?;
        self.simulated.kill()?;
        let words = self.simulated.command_line().to_vec();
        let log = self.simulated.log().to_owned();
        let netns = self.mesh.cluster("east")?.store_netns.clone();
        self.simulated = self.mesh.spawn("simulated nodes", &netns, &log, &words)?;
        simulated_nodes::wait_ready(&mut self.simulated, 2)?;
        std::thread::sleep(Duration::from_secs(2));
        self.kept(&KINDS)
    }

    fn store_restarts(&mut self) -> Result<String> {
        let (store, ledger) = self.mesh.store("east")?;
        store.kill()?;
        store.restart(ledger)?;
        self.kept(&KINDS)?;
        self.follows("after-restart")
    }

    /// When all leases end, nodes and addresses are deleted and immediately written again. Identities and services have
    /// no lease.
    fn leases_end(&mut self) -> Result<String> {
        let store = &self.mesh.stores["east"];
        let list = store.etcdctl(&["lease", "list"])?;
        let leases: Vec<&str> = list.lines().filter(|line| line.len() == 16 && !line.contains(' ')).collect();
        ensure!(leases.len() > 50, "{list}");
        for lease in &leases {
            store.etcdctl(&["lease", "revoke", lease]).ok();
        }
        let (before, stock) = (self.full.clone(), &mut self.stock);
        let after = wait_until("everything is published again", BACK, || {
            ready(stock)?;
            let counts = stock.counts("status", "count")?;
            for (kind, now) in &counts {
                ensure!(now[0] >= before[kind][0], "{kind}: {} of {}", now[0], before[kind][0]);
            }
            // All objects may also be there before the leases have ended, so check that they were deleted.
            for kind in ["node", "ip"] {
                let gone = counts[kind][1] - before[kind][1];
                ensure!(gone >= simulated_nodes::least(kind), "{gone} of kind {kind} went with their leases");
            }
            Ok(counts)
        })?;
        for kind in ["identity", "service"] {
            ensure!(
                after[kind][1] == before[kind][1],
                "{} of kind {kind} were taken back",
                after[kind][1] - before[kind][1]
            );
        }
        let taken = |kind: &str| after[kind][1] - before[kind][1];
        let said = format!(
            "{} leases; {} nodes and {} ips went and came back; {}",
            leases.len(),
            taken("node"),
            taken("ip"),
            text(&after)
        );
        self.full = after;
        Ok(said)
    }

    /// Replaces the store by an empty one with the same cluster ID, to which Cilium's agent reconnects immediately. The
    /// agent waits until there is a cluster configuration, so that key must be written last.
    fn wiped(&mut self) -> Result<String> {
        let (store, ledger) = self.mesh.store("east")?;
        store.kill()?;
        store.wipe()?;
        store.restart(ledger)?;
        // Any change of the file makes Cilium's agent reconnect. The file must never be empty, not even for a moment:
        // that removes the cluster.
        File::options().append(true).open(self.client_files.join("east"))?.write_all(b"\n")?;
        self.kept(&KINDS)?;
        self.follows("after-wipe")
    }

    /// Waits until Cilium's agent is ready with all its previous data. It must not have received deletions of these
    /// kinds meanwhile.
    fn kept(&mut self, kinds: &[&str]) -> Result<String> {
        self.kept_within(kinds, BACK)
    }

    fn kept_within(&mut self, kinds: &[&str], time: Duration) -> Result<String> {
        let (before, stock) = (self.full.clone(), &mut self.stock);
        let after = wait_until("Cilium's agent is ready with all it had", time, || {
            ready(stock)?;
            let counts = stock.counts("status", "count")?;
            for kind in kinds {
                ensure!(counts[*kind][0] >= before[*kind][0], "{kind}: {} of {}", counts[*kind][0], before[*kind][0]);
            }
            Ok(counts)
        })?;
        for kind in kinds {
            let (was, is) = (before[*kind][1], after[*kind][1]);
            ensure!(is == was, "{} of kind {kind} were taken back", is - was);
        }
        self.full = after;
        Ok(format!("{}, none taken back", text(&self.full)))
    }

    /// Checks that a new Service reaches Cilium's agent.
    fn follows(&mut self, name: &str) -> Result<String> {
        let ips = ["10.98.1.1".to_owned()];
        self.mesh.manifests("east")?.service("demo", name, "app-1", &ips, &[("service.cilium.io/global", "true")])?;
        let wanted = format!("service east/demo/{name} ");
        let stock = &mut self.stock;
        wait_until("a new service reaches Cilium's agent", BACK, || {
            ensure!(stock.ask("show")?.iter().any(|line| line.starts_with(&wanted)), "no {wanted}");
            Ok(())
        })?;
        self.full = self.stock.counts("status", "count")?;
        Ok(format!("{}, none taken back, a new service follows", text(&self.full)))
    }
}

/// Checks that there are at least as many objects as the simulated nodes publish.
fn complete(counts: &Counts) -> Result<()> {
    for kind in KINDS {
        let found = counts.get(kind).with_context(|| format!("no count of kind {kind}"))?[0];
        ensure!(found >= simulated_nodes::least(kind), "{kind}: {found} of {}", simulated_nodes::least(kind));
    }
    Ok(())
}

fn ready(stock: &mut Peer) -> Result<()> {
    let lines = stock.ask("status")?;
    let line = lines.iter().find_map(|line| line.strip_prefix("remote ")).context("it knows of a remote cluster")?;
    ensure!(line.contains("\"ready\":true"), "{line}");
    Ok(())
}

fn text(counts: &Counts) -> String {
    KINDS.map(|kind| format!("{} {kind}", counts[kind][0])).join(", ")
}
