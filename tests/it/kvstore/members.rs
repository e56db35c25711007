//! Members that their owner starts, by "Run members yourself" in `docs/store-members.md`, and the mistakes that people report.

use std::process::Command;
use std::time::Duration;

use anyhow::ensure;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;
use testbed::{Binaries, wait_until};

use super::{causeway, told};
use crate::child::Child;

const PAGE: &str = include_str!("../../../docs/store-members.md");
const WITHIN: Duration = Duration::from_secs(30);
const EXISTING: &str = "--initial-cluster-state=existing";

/// The machines `NETWORK.1` to `NETWORK.3` of the page, on the loopback device.
struct Machines {
    network: &'static str,
    running: [Option<Child>; 3],
    folder: TempDir,
}

impl Machines {
    fn new(network: &'static str) -> Self {
        Self { network, folder: tempfile::tempdir().unwrap(), running: Default::default() }
    }

    /// The page's command for this machine.
    fn command(&self, number: usize) -> String {
        let command = PAGE.split("## Run members yourself").nth(1).unwrap().split("```\n").nth(1).unwrap();
        let (own, all) = command.split_once("--initial-cluster=").unwrap();
        let own = own.replace("m1", &format!("m{number}")).replace("=store", &format!("=m{number}"));
        format!("{}--initial-cluster={}", own.replace(".0.1:", &format!(".0.{number}:")), all.trim())
            .replace("10.0.0", self.network)
    }

    fn start(&mut self, number: usize, flags: &str) {
        self.run(number, &format!("{} {flags}", self.command(number)));
    }

    /// Starts it with other flags in place of the page's list of members.
    fn start_without_list(&mut self, number: usize, flags: &str) {
        let command = self.command(number);
        self.run(number, &format!("{} {flags}", command.split("--initial-advertise").next().unwrap()));
    }

    fn run(&mut self, number: usize, command: &str) {
        self.kill(number);
        let command = command.replacen("causeway", &Binaries::beside_us().unwrap().causeway.to_string_lossy(), 1);
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("exec {command} >m{number}.log 2>&1")]).current_dir(self.folder.path());
        self.running[number - 1] = Some(Child::spawn(&mut shell).unwrap());
    }

    fn kill(&mut self, number: usize) {
        self.running[number - 1] = None;
    }

    fn wipe(&mut self, number: usize) {
        self.kill(number);
        std::fs::remove_dir_all(self.path(&format!("m{number}"))).unwrap();
    }

    fn ends_with(&mut self, number: usize, cause: &str) {
        let child = self.running[number - 1].as_mut().unwrap();
        let status =
            wait_until("the member ends", WITHIN, || child.try_wait()?.ok_or(anyhow::anyhow!("it runs"))).unwrap();
        let log = std::fs::read_to_string(self.path(&format!("m{number}.log"))).unwrap();
        assert!(!status.success() && log.lines().last().unwrap().contains(cause), "{log}");
    }

    /// Repeats a command of `causeway kvstore` until it succeeds.
    fn ask(&self, number: usize, command: &str) -> String {
        let address = format!("--kvstore-opt=etcd.address=http://{}.{number}:2379", self.network);
        let words: Vec<_> = ["kvstore", &address].into_iter().chain(command.split(' ')).collect();
        let ask = || {
            let output = causeway(&words);
            ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
            Ok(String::from_utf8(output.stdout)?)
        };
        wait_until(command, WITHIN, ask).unwrap()
    }

    /// Adds a learner, and returns the flags that are printed for it.
    fn add(&self, number: usize) -> String {
        let added = self.ask(1, &format!("member add m{number} --peer-urls=http://{}.{number}:2380", self.network));
        added.lines().last().unwrap().split_once(' ').unwrap().1.to_owned()
    }

    fn pid(&self, number: usize) -> Pid {
        Pid::from_raw(self.running[number - 1].as_ref().unwrap().id().cast_signed())
    }

    fn anonymous_kilobytes(&self, number: usize) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.pid(number))).unwrap();
        status.lines().find_map(|line| line.strip_prefix("RssAnon:")?.trim().strip_suffix(" kB")?.parse().ok()).unwrap()
    }

    fn snapshots_taken(&self, number: usize) -> usize {
        let log = std::fs::read_to_string(self.path(&format!("m{number}.log"))).unwrap();
        log.matches("took the leader's snapshot").count()
    }

    /// Sends the first member so many transactions, each with so many keys of 10 KB.
    fn write(&self, prefix: &str, transactions: usize, keys: usize) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let mut store = etcd_client::Client::connect([format!("{}.1:2379", self.network)], None).await.unwrap();
            for batch in 0..transactions {
                let put = |number| etcd_client::TxnOp::put(format!("{prefix}/{batch}/{number}"), [b'v'; 10_000], None);
                store.txn(etcd_client::Txn::new().and_then(Vec::from_iter((0..keys).map(put)))).await.unwrap();
            }
        });
    }

    fn path(&self, name: &str) -> String {
        self.folder.path().join(name).display().to_string()
    }
}

/// Numbers are those of issues in etcd-io/etcd.
#[test]
fn each_mistake_with_a_lost_member_says_what_to_do() {
    let (_shared, mut machines) = (crate::share_machine(), Machines::new("127.0.39"));
    (1..=3).for_each(|number| machines.start(number, ""));
    machines.ask(3, "set --key greeting --value hello");
    machines.ask(1, "member move-leader m1");
    // 2780, 11410: the data directory was in memory.
    machines.wipe(3);
    machines.start(3, "");
    machines.ends_with(3, "has lost data");
    // 1488: it is added again, and still has its old directory.
    machines.ask(1, "member remove m3");
    let flags = machines.add(3);
    machines.start(3, EXISTING);
    machines.ends_with(3, "empty its data directory");
    // 3710: it is started as a founder.
    machines.wipe(3);
    machines.start(3, "");
    machines.ends_with(3, "was removed");
    // A removed member must not serve what it had.
    machines.start(3, EXISTING);
    machines.ends_with(3, "retired");
    // 8486, 21178: a new member has the name and the URL of a removed one.
    machines.wipe(3);
    machines.start_without_list(3, &flags);
    assert!(machines.ask(3, "get greeting").contains("hello"));
    // 12285, 13213, 20893: a cluster with a learner loses its voters.
    (1..=2).for_each(|number| machines.kill(number));
    machines.start(3, "--force-new-cluster");
    machines.ask(3, "set --key after --value all");
    assert!(
        machines.ask(3, "member list").trim_end().ends_with("false")
            && machines.ask(3, "member list").lines().count() == 1
    );
}

/// etcd-io/etcd#9109: people restore the same snapshot on every machine. That made three clusters, without a word.
#[test]
fn a_restored_store_starts_alone_and_grows() {
    let (_shared, mut machines) = (crate::share_machine(), Machines::new("127.0.40"));
    machines.start_without_list(1, "");
    machines.ask(1, "set --key greeting --value hello");
    machines.ask(1, &format!("snapshot save {}", machines.path("snapshot")));
    machines.wipe(1);
    told(&["kvstore", "snapshot", "restore", &machines.path("snapshot"), "--data-dir", &machines.path("m1")]);
    machines.start(1, "");
    machines.ends_with(1, "holds a store of one member");

    machines.start_without_list(
        1,
        "--listen-peer-urls=http://127.0.40.1:2380 --initial-advertise-peer-urls=http://127.0.40.1:2380",
    );
    for number in [2, 3] {
        let flags = machines.add(number);
        machines.start_without_list(number, &flags);
        machines.ask(1, &format!("member promote m{number}"));
    }
    machines.kill(1);
    machines.ask(2, "member update m1 --peer-urls=http://127.0.40.1:2480");
    machines.start_without_list(1, "--initial-advertise-peer-urls=http://127.0.40.1:2480");
    machines.kill(2);
    assert!(machines.ask(1, "get greeting").contains("hello"));
}

/// Regression: it kept the memory of its old data too, so a limit that fitted the data killed it whenever it caught up.
#[test]
fn a_member_that_has_taken_a_snapshot_gives_its_old_memory_back() {
    let (_shared, mut machines) = (crate::share_machine(), Machines::new("127.0.41"));
    machines.start_without_list(
        1,
        "--listen-peer-urls=http://127.0.41.1:2380 --initial-advertise-peer-urls=http://127.0.41.1:2380 --snapshot-catchup-entries=1",
    );
    machines.ask(1, "set --key greeting --value hello");
    machines.write("large", 40, 100);
    let flags = machines.add(2);
    machines.start_without_list(2, &flags);
    machines.ask(2, "get greeting");
    let before = machines.anonymous_kilobytes(2);

    kill(machines.pid(2), Signal::SIGSTOP).unwrap();
    // The leader keeps its entries for a member that it has heard within an election's time.
    std::thread::sleep(Duration::from_secs(2));
    // More than the messages that may be on their way to it.
    machines.write("small", 100, 1);
    kill(machines.pid(2), Signal::SIGCONT).unwrap();
    wait_until("it takes a second snapshot, and frees the first", WITHIN, || {
        let (taken, after) = (machines.snapshots_taken(2), machines.anonymous_kilobytes(2));
        ensure!(taken == 2 && after < before * 13 / 10, "{taken} snapshots, {before} kB before and {after} kB now");
        Ok(())
    })
    .unwrap();
}
