//! Runs a hostile remote cluster and an honest one. The false data must be contained, counted and reported, and must
//! not affect others.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use regex::Regex;
use serde_json::Value;
use testbed::demo::latency::Way;
use testbed::demo::{dump, percentiles};
use testbed::flow::Flow;
use testbed::hostile::{HostileCluster, Publisher};
use testbed::{Mesh, NodePlan, PodSpec, wait_until};

/// Time limit for a false entry to be reported.
const SHOWN: Duration = Duration::from_secs(10);

/// Number of addresses whose propagation is measured.
const SAMPLES: u32 = 40;

#[test]
fn a_hostile_cluster_is_contained() {
    let Some(_machine) = crate::lock_machine("hostile") else { return };
    // In memory, because an etcd that syncs to a disk cannot write a thousand changes per second.
    let folder = tempfile::tempdir_in("/dev/shm").unwrap();
    let mut fixture = Fixture::start(folder.path()).expect("the mesh comes up");
    let calm = fixture.lag().expect("the honest cluster's addresses arrive");
    let flow = fixture.flow().expect("traffic to the honest cluster");
    for (name, step) in [
        ("joining", Fixture::honest_entries_are_accepted as fn(&mut Fixture) -> Result<()>),
        ("A1 to A7", Fixture::false_entries_are_refused_and_honest_ones_accepted),
        ("A13", Fixture::strangers_do_not_join),
        ("A10", Fixture::a_flapping_key_is_damped),
    ] {
        let started = Instant::now();
        step(&mut fixture).unwrap_or_else(|error| panic!("{name}: {error:#}"));
        println!("{name}: {:.1} s", started.elapsed().as_secs_f64());
    }
    let (report, attacked) = (flow.stop().unwrap(), fixture.lag_attacked);
    report.check_all_delivered().expect("traffic to the honest cluster goes on");
    println!(
        "honest cluster: {} datagrams, none lost; an address took p50 {:.1} ms, p99 {:.1} ms in peace and p50 {:.1} ms, \
         p99 {:.1} ms under attack",
        report.sent.len(),
        calm.0.as_secs_f64() * 1e3,
        calm.1.as_secs_f64() * 1e3,
        attacked.0.as_secs_f64() * 1e3,
        attacked.1.as_secs_f64() * 1e3
    );
    assert!(attacked.1 < Duration::from_secs(1), "the honest cluster waits for the hostile one");
}

struct Fixture {
    mesh: Mesh,
    hostile: HostileCluster,
    publisher: Publisher,
    lag_attacked: (Duration, Duration),
}

impl Fixture {
    fn start(folder: &std::path::Path) -> Result<Self> {
        let mut plan = crate::plan(folder, 3);
        for cluster in &mut plan.clusters {
            // The honest clusters need only one node. The hostile cluster is only a store, into which the test writes.
            let nodes = usize::from(cluster.name != "north");
            cluster.nodes.truncate(nodes);
        }
        let mut mesh = crate::mesh(plan)?;
        mesh.add_pod("east", 0, PodSpec::new("demo", "client", "client"))?;
        mesh.add_pod("west", 0, PodSpec::new("demo", "server", "server"))?;
        let vip = "10.101.0.10";
        mesh.add_service("east", "web", "client", &[vip.to_owned()], &[("service.cilium.io/global", "true")])?;
        let cluster = |name: &str| mesh.cluster(name).cloned();
        let (east, west, plan) = (cluster("east")?, cluster("west")?, cluster("north")?);
        let hostile = HostileCluster {
            victim: east.nodes[0].clone(),
            victim_cluster: (east.name.clone(), east.id),
            victim_pod: mesh.pod("client")?.ipv4.to_string(),
            victim_vip: vip.to_owned(),
            third: west.nodes[0].clone(),
            third_cluster: (west.name.clone(), west.id),
            plan: plan.clone(),
        };
        let publisher = Publisher { endpoint: mesh.stores["north"].endpoint.clone(), netns: plan.store_netns };
        let mut fixture = Self { mesh, hostile, publisher, lag_attacked: Default::default() };
        wait_until("the service is there", SHOWN, || {
            ensure!(fixture.table("frontends")?.contains(vip), "no frontend {vip}");
            Ok(())
        })?;
        wait_until("west is ready", SHOWN, || fixture.is_ready("west"))?;
        fixture.lag_attacked = Default::default();
        Ok(fixture)
    }

    fn victim(&self) -> &NodePlan {
        &self.hostile.victim
    }

    fn table(&self, name: &str) -> Result<String> {
        self.mesh.causeway(self.victim(), &["statedb", "show", name])
    }

    /// Returns the rejected keys of a cluster, each with the reason.
    fn rejected(&self, cluster: &str) -> Result<BTreeMap<String, String>> {
        let text = self.mesh.causeway(self.victim(), &["statedb", "show", "rejected", "-o", "json"])?;
        let rows: Vec<Value> = serde_json::from_str(&text)?;
        let cell = |row: &Value, name: &str| row[name].as_str().unwrap_or_default().to_owned();
        let of = rows.iter().filter(|row| row["CLUSTER"] == cluster);
        Ok(of.map(|row| (cell(row, "KEY"), cell(row, "ERROR"))).collect())
    }

    /// Returns the output of `causeway status --verbose`, with all alarms. The command fails because the status is
    /// degraded.
    fn status(&self) -> String {
        self.mesh.causeway(self.victim(), &["status", "--verbose"]).unwrap_or_else(|error| error.to_string())
    }

    fn is_ready(&self, cluster: &str) -> Result<()> {
        let table = self.table("remote-clusters")?;
        let ready = table.lines().any(|line| line.starts_with(cluster) && line.contains("true"));
        ensure!(ready, "{table}");
        Ok(())
    }

    fn flow(&self) -> Result<Flow> {
        wait_until("the client reaches the honest cluster", SHOWN, || {
            let known = dump::rows(&self.mesh, self.victim(), "ipcache")?;
            let server = self.mesh.pod("server")?.ipv4.to_string();
            ensure!(known.iter().any(|row| row.starts_with(&server)), "{server} is not known");
            Ok(())
        })?;
        Flow::start("client to server", self.mesh.pod("client")?, self.mesh.pod("server")?, false, 9401, 100)
    }

    /// Measures how long addresses of the honest cluster take to reach the victim's kernel.
    fn lag(&self) -> Result<(Duration, Duration)> {
        let server = self.mesh.pod("server")?;
        let row = self.mesh.stores["west"].etcdctl(&[
            "get",
            "--print-value-only",
            &format!("cilium/state/ip/v1/default/{}", server.ipv4),
        ])?;
        let row: Value = serde_json::from_str(row.trim()).context("the server's key")?;
        let identity = row["ID"].as_u64().and_then(|id| u32::try_from(id).ok()).context("an identity")?;
        let way = Way { store: &self.mesh.stores["west"], from: &self.hostile.third, to: self.victim(), identity };
        let (puts, _) = way.measured(SAMPLES)?;
        Ok(percentiles(puts))
    }

    fn honest_entries_are_accepted(&mut self) -> Result<()> {
        self.publisher.put(&self.hostile.honest())?;
        self.mesh.connect("east", &self.hostile.plan.name)?;
        wait_until("the hostile cluster is connected", Duration::from_secs(40), || self.is_ready("north"))?;
        wait_until("its honest address is in the kernel", SHOWN, || self.knows("10.3.1.10", true))
    }

    fn knows(&self, ip: &str, wanted: bool) -> Result<()> {
        let rows = dump::rows(&self.mesh, self.victim(), "ipcache")?;
        let found = rows.iter().any(|row| row.split(['/', ' ']).next() == Some(ip));
        ensure!(found == wanted, "{ip} in the kernel: {found}");
        Ok(())
    }

    fn false_entries_are_refused_and_honest_ones_accepted(&mut self) -> Result<()> {
        let attacks = self.hostile.attacks();
        let before = dump::all(&self.mesh, self.victim())?;
        for attack in &attacks {
            self.publisher.put(&attack.refused.iter().map(|(entry, _)| entry.clone()).collect::<Vec<_>>())?;
        }
        wait_until("every lie is shown as one", SHOWN, || {
            let rejected = self.rejected("north")?;
            for attack in &attacks {
                for (entry, says) in &attack.refused {
                    let error = rejected.get(&entry.key);
                    let error = error.with_context(|| format!("{}: {} is not refused", attack.id, entry.key))?;
                    ensure!(Regex::new(says)?.is_match(error), "{}: {error} does not say {says}", attack.id);
                }
            }
            Ok(())
        })?;
        let after = dump::all(&self.mesh, self.victim())?;
        // For the service with both valid and false backends, the valid one is used. No other entry may appear.
        let vip = &self.hostile.victim_vip;
        let changed: BTreeSet<_> =
            before.symmetric_difference(&after).filter(|row| !row.contains(vip.as_str())).collect();
        ensure!(changed.is_empty(), "the kernel has changed: {changed:?}");
        let lb: Vec<_> = after.iter().filter(|row| row.contains(vip.as_str())).collect();
        let own = self.hostile.victim_pod.as_str();
        ensure!(lb.iter().all(|row| row.contains(own) && !row.contains("10.78.0.1")), "{lb:?}");
        for attack in &attacks {
            self.publisher.put(&attack.accepted.iter().map(|(entry, ..)| entry.clone()).collect::<Vec<_>>())?;
        }
        wait_until("every honest entry is taken", SHOWN, || {
            for attack in &attacks {
                for (entry, table, holds) in &attack.accepted {
                    let (text, regex) = (self.table(table)?, Regex::new(holds)?);
                    ensure!(text.lines().any(|line| regex.is_match(line)), "{}: {} is not taken", attack.id, entry.key);
                }
            }
            Ok(())
        })?;
        self.is_shown(&attacks.iter().map(|attack| attack.refused.len()).sum())
    }

    /// Rejections must appear in the metrics and in the status, which names both CIDRs of an overlap.
    fn is_shown(&self, refused: &usize) -> Result<()> {
        let get = "exec 3<>/dev/tcp/127.0.0.1/9962; printf 'GET /metrics HTTP/1.0\\r\\n\\r\\n' >&3; cat <&3";
        let metrics = testbed::run(&self.victim().netns, &["bash", "-c", get])?;
        let counted = metrics.lines().filter(|line| line.starts_with("cilium_kvstore_rejected_updates_total{"));
        let counted = counted.filter(|line| line.contains("cluster=\"north\""));
        let sum: f64 = counted.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum();
        ensure!(sum as usize >= *refused, "{sum} refusals are counted, and there were {refused}");
        let status = self.status();
        let overlap = Regex::new(r"10\.\d\.1\.0/24 overlaps 10\.\d\.1\.0/24 of (east|west)/")?;
        ensure!(overlap.is_match(&status), "status names no overlap:\n{status}");
        ensure!(status.contains("claims what is not its own"), "{status}");
        self.is_ready("north").context("it stays connected")?;
        self.is_ready("west")
    }

    fn strangers_do_not_join(&mut self) -> Result<()> {
        let mesh = self.mesh.cluster("east")?.mesh.clone();
        let joins = self.hostile.joins();
        for join in &joins {
            let key = format!("cilium/cluster-config/{}", join.name);
            let config =
                join.config.iter().map(|value| testbed::hostile::Entry { key: key.clone(), value: value.clone() });
            self.publisher.put(&config.collect::<Vec<_>>())?;
            std::fs::write(mesh.join(&join.name), format!("endpoints:\n- {}\n", self.publisher.endpoint))?;
        }
        wait_until("every stranger is refused by its rule", SHOWN, || {
            let text = format!("{}\n{}", self.table("remote-clusters")?, self.table("alarms")?);
            for join in &joins {
                let name = format!("(^|/){}(\\s|:|$)", regex::escape(&join.name));
                let (name, says) = (Regex::new(&name)?, regex::escape(&join.says));
                let says = Regex::new(&says)?;
                let line = text.lines().find(|line| name.is_match(line) && says.is_match(line));
                if line.is_none() {
                    bail!("{} is not refused with {:?}:\n{text}", join.name, join.says);
                }
            }
            Ok(())
        })?;
        for join in &joins {
            std::fs::remove_file(mesh.join(&join.name))?;
        }
        self.is_ready("west")?;
        self.is_ready("north")
    }

    /// Changes one key a thousand times per second. The first changes are applied immediately, later ones once per
    /// second.
    fn a_flapping_key_is_damped(&mut self) -> Result<()> {
        const DURING: Duration = Duration::from_secs(4);
        let revision = || -> Result<u64> {
            let text = self.mesh.causeway(self.victim(), &["statedb", "list", "-o", "json"])?;
            let tables: Vec<Value> = serde_json::from_str(&text)?;
            let ipcache = tables.iter().find(|table| table["name"] == "ipcache");
            ipcache.and_then(|table| table["revision"].as_u64()).context("the revision of table ipcache")
        };
        let before = revision()?;
        let (publisher, entry) = (self.publisher.clone(), self.hostile.flapping());
        let flapped = entry.clone();
        let flap = std::thread::spawn(move || publisher.flap(&flapped, 1000, DURING));
        std::thread::sleep(Duration::from_millis(1200));
        let measured = revision()? - before;
        let alarm = self.table("alarms")?.contains("changes more than");
        let attacked = self.lag()?;
        let changes = flap.join().map_err(|_| anyhow::anyhow!("the flood died"))??;
        let settled = revision()?;
        // Each sample of the honest cluster causes two writes.
        let writes = settled - before - u64::from(2 * SAMPLES);
        println!(
            "A10: {changes} changes in {} s, {writes} map writes, {measured} of them in the first",
            DURING.as_secs()
        );
        // The number of undamped changes per time window. The changes may span two windows.
        let bound = 2 * 200 + DURING.as_secs() + 2;
        ensure!(u64::from(changes) > 3 * bound, "control: only {changes} changes came about");
        ensure!(writes <= bound, "{writes} map writes for {changes} changes, more than {bound}");
        ensure!(alarm, "nobody is told");
        self.publisher.put(&[entry])?;
        wait_until("the last word counts", SHOWN, || self.knows("10.3.1.99", true))?;
        self.lag_attacked = attacked;
        Ok(())
    }
}
