//! Four of Cilium's allocators and four of ours use one store and the same 2,000 label sets, while the test kills
//! processes, revokes leases and collects garbage. No write of ours may violate a rule for identities. Cilium's
//! violations are listed together with those of a run in which both sides are Cilium's. Another test checks that each
//! side respects the other's locks.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rand::RngExt;
use testbed::{Binaries, Mesh, Process, StoreKind, wait_until};

use super::history::{self, Side, Violation};
use super::peer::{self, Peer};
use super::simulated_nodes;

const WRITERS: usize = 4;
const SETS: u16 = 2000;
/// Duration of the race, and of its short form.
const RACE: Duration = Duration::from_secs(90);
const SHORT: Duration = Duration::from_secs(12);
/// The address prefix of our writers in the store.
const OURS: &str = "172.21.";
/// Maximum number of violations per side that are printed with their history.
const SHOWN: usize = 5;
/// Interval between two failures that the test causes.
const BLOW: Duration = Duration::from_millis(700);

#[test]
fn no_write_of_ours_breaks_a_rule_of_identities_beside_ciliums() {
    let test = "no_write_of_ours_breaks_a_rule_of_identities_beside_ciliums";
    let Some(_machine) = crate::lock_machine(test) else { return };
    if peer::binary(test, "interop-cilium").is_none() {
        return;
    }
    // --long: the race with Cilium lasts 90 s instead of 12, and has a control run.
    let full = crate::is_long();
    let time = if full { RACE } else { SHORT };
    if !full {
        println!("{test}: ran {} of {} s, without the control run", SHORT.as_secs(), RACE.as_secs());
    }
    for kind in simulated_nodes::kinds(test) {
        let Raced { writes, violations, said } = raced(kind, WRITERS, time).expect("both sides race");
        println!("{kind}: {WRITERS} of ours and {WRITERS} of Cilium's: {said}");
        let (ours, theirs): (Vec<_>, Vec<_>) = violations.iter().partition(|found| found.side == Side::Ours);
        if full {
            let Raced { writes, violations: control, said } = raced(kind, 0, time).expect("two Cilium sides race");
            println!("{kind}: control, {} of Cilium's: {said}", 2 * WRITERS);
            println!("{kind}: violations by Cilium's writes: {} beside ours, {} alone", theirs.len(), control.len());
            control.iter().take(SHOWN).for_each(|found| show("alone", found, &writes));
        }
        theirs.iter().take(SHOWN).for_each(|found| show("beside ours", found, &writes));
        assert!(ours.is_empty(), "{} by our writes: {:#?}", ours.len(), &ours[..ours.len().min(5)]);
    }
}

/// Prints a violation with its history.
fn show(beside: &str, found: &Violation, writes: &[history::Write]) {
    println!("{beside}: {found}");
    history::trail(writes, found).iter().for_each(|line| println!("    {line}"));
}

#[test]
fn each_sides_locks_keep_the_other_out() {
    let test = "each_sides_locks_keep_the_other_out";
    let Some(_machine) = crate::lock_machine(test) else { return };
    if peer::binary(test, "interop-cilium").is_none() {
        return;
    }
    // Test both kinds of store, as this takes only seconds.
    for kind in [StoreKind::Etcd, StoreKind::Embedded] {
        let folder = tempfile::tempdir_in("/dev/shm").unwrap();
        let mut fixture = Fixture::start(kind, folder.path(), true).expect("a store comes up");
        let said = fixture.locks().expect("locks exclude");
        println!("{kind}: {said}");
    }
}

struct Fixture {
    mesh: Mesh,
}

/// An allocator of either side.
enum Writer {
    Ours(usize, Process),
    Cilium(usize, Peer),
}

/// The results of a race.
struct Raced {
    writes: Vec<history::Write>,
    violations: Vec<Violation>,
    said: String,
}

fn raced(kind: StoreKind, ours: usize, time: Duration) -> Result<Raced> {
    let folder = tempfile::tempdir_in("/dev/shm")?;
    let mut fixture = Fixture::start(kind, folder.path(), false)?;
    fixture.race(ours, time)
}

impl Fixture {
    fn start(kind: StoreKind, folder: &std::path::Path, whole: bool) -> Result<Self> {
        let mut plan = simulated_nodes::plan(kind, folder, &["east"]);
        if !whole {
            plan.clusters.iter_mut().for_each(|cluster| cluster.nodes.clear());
        }
        Ok(Self { mesh: Mesh::start(plan, Binaries::beside_us()?, &crate::ledger(folder), |_| ())? })
    }

    fn cilium(&self, number: usize) -> Result<Peer> {
        let flags = [
            "-cluster=east".to_owned(),
            "-id=1".to_owned(),
            format!("-number={number}"),
            format!("-endpoint={}", self.mesh.stores["east"].endpoint),
        ];
        Peer::start(&self.mesh.cluster("east")?.store_netns, "race", &flags)
    }

    fn ours(&mut self, number: usize, pods: usize, churn: Option<u16>) -> Result<Process> {
        let mut words = vec![
            simulated_nodes::program(&self.mesh)?,
            "--nodes=1".to_owned(),
            format!("--first={number}"),
            format!("--pods={pods}"),
            format!("--dir={}", self.mesh.plan.dir.join("racers").display()),
            "--cluster-name=east".to_owned(),
            "--cluster-id=1".to_owned(),
            format!("--kvstore-opt=etcd.address={},etcd.qps=10000", self.mesh.stores["east"].endpoint),
        ];
        words.extend(churn.map(|sets| format!("--churn={sets}")));
        let log = self.mesh.plan.dir.join(format!("racer-{number}.log"));
        let netns = self.mesh.cluster("east")?.store_netns.clone();
        self.mesh.spawn(&format!("racer {number}"), &netns, &log, &words)
    }

    fn start_writer(&mut self, number: usize, ours: usize) -> Result<Writer> {
        if number <= ours {
            return Ok(Writer::Ours(number, self.ours(number, 30, Some(SETS))?));
        }
        let mut peer = self.cilium(number)?;
        peer.tell(&churn())?;
        Ok(Writer::Cilium(number, peer))
    }

    /// Starts our operator, which continuously looks for unused numbers.
    fn our_collector(&mut self) -> Result<Process> {
        let words = [
            self.mesh.binaries.causeway.display().to_string(),
            "operator".to_owned(),
            "--cluster-name=east".to_owned(),
            "--cluster-id=1".to_owned(),
            "--identity-gc-interval=1s".to_owned(),
            format!("--kvstore-opt=etcd.address={},etcd.qps=10000", self.mesh.stores["east"].endpoint),
        ];
        let log = self.mesh.plan.dir.join("collector.log");
        let netns = self.mesh.cluster("east")?.store_netns.clone();
        self.mesh.spawn("our collector", &netns, &log, &words)
    }

    fn race(&mut self, ours: usize, time: Duration) -> Result<Raced> {
        let mut ours_collects = (ours > 0).then(|| self.our_collector()).transpose()?;
        let mut writers = Vec::new();
        for number in 1..=2 * WRITERS {
            writers.push(self.start_writer(number, ours)?);
        }
        let mut collector = self.cilium(99)?;
        collector.tell("collect")?;
        let (mut kills, mut revoked, mut collected) = (0, 0, 0);
        let started = Instant::now();
        while started.elapsed() < time {
            std::thread::sleep(BLOW);
            if let Some(process) = &mut ours_collects {
                process.check()?;
            }
            for writer in &mut writers {
                match writer {
                    Writer::Ours(_, process) => process.check()?,
                    Writer::Cilium(_, peer) => {
                        if peer.answers_within(Duration::ZERO) {
                            peer.answer()?;
                            peer.tell(&churn())?;
                        }
                    }
                }
            }
            if rand::rng().random_range(0..3) == 0 {
                let at = rand::rng().random_range(0..writers.len());
                let number = match writers.swap_remove(at) {
                    Writer::Ours(number, mut process) => {
                        process.kill()?;
                        number
                    }
                    Writer::Cilium(number, _) => number,
                };
                writers.push(self.start_writer(number, ours)?);
                kills += 1;
            } else {
                revoked += self.revoke_one()?;
            }
            if collector.answers_within(Duration::ZERO) {
                // The collector's lock may have lost its lease. It then continues in its next round.
                let said = collector.answer().unwrap_or_default();
                collected +=
                    said.iter().filter_map(|line| line.rsplit(' ').next()?.parse::<usize>().ok()).sum::<usize>();
                collector.tell("collect")?;
            }
        }
        for writer in writers {
            if let Writer::Ours(_, mut process) = writer {
                process.kill()?;
            }
        }
        if let Some(mut process) = ours_collects {
            process.kill()?;
        }
        let writes = self.history()?;
        let (violations, totals) = history::judge(&writes, OURS);
        let none = BTreeMap::from([("Cilium's", 0)]);
        ensure!(totals.users_of != none && totals.writes > 500, "too little happened: {totals:?}");
        ensure!(ours == 0 || totals.users_of.get("ours").copied().unwrap_or(0) > 50, "ours did too little: {totals:?}");
        // Our operator needs two rounds to delete a number, and the writers need some time to leave unused numbers.
        let collects = totals.collected_by.get("ours").copied().unwrap_or(0);
        ensure!(ours == 0 || time < RACE || collects > 0, "our collector collected nothing: {totals:?}");
        let said = format!(
            "{} writes, {} label sets, {} numbers, uses {:?}, {kills} kills, {revoked} leases revoked, collected by {:?} \
             ({collected} told of by Cilium's), {} violations",
            totals.writes,
            totals.label_sets,
            totals.numbers,
            totals.users_of,
            totals.collected_by,
            violations.len()
        );
        Ok(Raced { writes, violations, said })
    }

    fn revoke_one(&self) -> Result<usize> {
        let store = &self.mesh.stores["east"];
        let list = store.etcdctl(&["lease", "list"])?;
        let leases: Vec<&str> = list.lines().filter(|line| line.len() == 16 && !line.contains(' ')).collect();
        if leases.is_empty() {
            return Ok(0);
        }
        let lease = leases[rand::rng().random_range(0..leases.len())];
        // The lease may have ended by itself.
        Ok(usize::from(store.etcdctl(&["lease", "revoke", lease]).is_ok()))
    }

    fn history(&self) -> Result<Vec<history::Write>> {
        let (endpoint, netns) =
            (self.mesh.stores["east"].endpoint.clone(), self.mesh.cluster("east")?.store_netns.clone());
        let read = || -> Result<Vec<history::Write>> {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(async {
                let mut client = etcd_client::Client::connect([endpoint], None).await?;
                history::read(&mut client).await
            })
        };
        netlink::Namespace::open(&netns)?.enter(read)?
    }

    /// Cilium's lock on a label set must block our allocator, and our operator's leader lock must block Cilium.
    fn locks(&mut self) -> Result<String> {
        let mut cilium = self.cilium(1)?;
        let labels = "k8s:app=app-1;k8s:io.cilium.k8s.namespace.labels.kubernetes.io/metadata.name=demo;\
                      k8s:io.cilium.k8s.policy.cluster=east;k8s:io.cilium.k8s.policy.serviceaccount=sa-1;\
                      k8s:io.kubernetes.pod.namespace=demo;";
        let path = format!("cilium/state/identities/v1/locks/{labels}");
        cilium.ask(&format!("lock {path}"))?;
        let mut ours = self.ours(1, 1, None)?;
        let user = format!("cilium/state/identities/v1/value/{labels}/{OURS}1.1");
        std::thread::sleep(Duration::from_secs(3));
        ensure!(simulated_nodes::dump(&self.mesh, "east", &user)?.is_empty(), "ours took a number under Cilium's lock");
        cilium.ask(&format!("unlock {path}"))?;
        let unlocked = Instant::now();
        wait_until("ours takes a number when Cilium lets go", Duration::from_secs(20), || {
            ensure!(!simulated_nodes::dump(&self.mesh, "east", &user)?.is_empty(), "no {user}");
            Ok(())
        })?;
        let took = unlocked.elapsed();
        ours.kill()?;
        let leader = "causeway/v1/east/leader";
        let held = simulated_nodes::dump(&self.mesh, "east", leader)?;
        ensure!(held.len() == 1, "our operator leads: {held:?}");
        cilium.tell(&format!("lock {leader}"))?;
        ensure!(!cilium.answers_within(Duration::from_secs(3)), "Cilium took the lock that our operator holds");
        let stopped = Instant::now();
        self.mesh.operators.get_mut("east").context("an operator")?.stop()?;
        cilium.answer()?;
        Ok(format!(
            "Cilium's lock held ours up, which followed {:.1} s after it; ours held Cilium up, which followed {:.1} s after it",
            took.as_secs_f64(),
            stopped.elapsed().as_secs_f64()
        ))
    }
}

fn churn() -> String {
    format!("churn 40 {SETS}")
}
