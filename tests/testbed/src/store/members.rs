//! Further members of a store, on the loopback device of its namespace.

use anyhow::{Context, Result, ensure};

use super::{START, Store, private_dir};
use crate::{Ledger, Process, process};

impl Store {
    /// Adds those that the plan asks for, and lets the last one lead, so that clients use a follower.
    pub(super) fn add_members(&mut self, ledger: &mut Ledger) -> Result<()> {
        let mut newest = None;
        for number in self.others.len() + 1..self.members.into() {
            newest = Some(self.add_member(number, ledger)?);
        }
        let Some(leader) = newest else { return Ok(()) };
        let ask = |words: &[&str]| self.etcdctl(words);
        process::wait_until("another member leads", START, || {
            let moved = ask(&["move-leader", &leader]);
            let status = ask(&["endpoint", "status"])?;
            ensure!(status.split(", ").nth(4) == Some("false"), "{status}{moved:?}");
            Ok(())
        })
    }

    /// Returns its ID.
    fn add_member(&mut self, number: usize, ledger: &mut Ledger) -> Result<String> {
        let (name, data) = (format!("member-{number}"), self.data_dir.with_extension(number.to_string()));
        let [client, peer] = [2379, 2380].map(|port| format!("http://127.0.0.1:{}", port + 10 * number));
        // etcd takes no further member within five seconds of the last.
        let add = || self.etcdctl(&["member", "add", &name, &format!("--peer-urls={peer}")]);
        let added = process::wait_until("the store takes a member", START, add)?;
        let all = added
            .lines()
            .find_map(|line| line.strip_prefix("ETCD_INITIAL_CLUSTER="))
            .context("etcdctl names the members")?;
        let id = added.split_whitespace().nth(1).context("etcdctl names the new member")?;
        std::fs::remove_dir_all(&data).ok();
        private_dir(&data)?;
        let program = self.process.command_line().iter().take_while(|word| !word.starts_with("--")).cloned();
        let flags = [
            format!("--name={name}"),
            format!("--data-dir={}", data.display()),
            format!("--listen-client-urls={client}"),
            format!("--advertise-client-urls={client}"),
            format!("--listen-peer-urls={peer}"),
            format!("--initial-advertise-peer-urls={peer}"),
            format!("--initial-cluster={}", all.trim_matches('"')),
            "--initial-cluster-state=existing".to_owned(),
            "--auto-compaction-retention=1h".to_owned(),
        ];
        let (words, log) =
            (program.chain(flags).collect::<Vec<_>>(), self.data_dir.with_file_name(format!("{name}.log")));
        self.others.push(Process::start(ledger, &name, &self.netns, &log, &words)?);
        process::wait_until("the new member answers", START, || self.etcdctl_at(&client, &["endpoint", "health"]))?;
        Ok(id.to_owned())
    }
}
