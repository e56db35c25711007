//! Further members of a store, on other ports of its address.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};

use super::{START, Store, private_dir};
use crate::{Ledger, Process, process};

impl Store {
    /// Where clients reach each member.
    pub fn endpoints(&self) -> Vec<String> {
        (0..=self.others.len()).map(|number| self.endpoint_of(number)).collect()
    }

    /// Starts all members at once without their data, after a [`kill`](Self::kill).
    ///
    /// # Errors
    ///
    /// When the data cannot be removed, or the store does not answer within a minute.
    pub fn restart_empty(&mut self, ledger: &mut Ledger) -> Result<()> {
        let flag = |member: &Process, name: &str| {
            let value = member.command_line().iter().find_map(|word| word.strip_prefix(&format!("--{name}=")));
            value.map(str::to_owned).with_context(|| format!("a member was started without --{name}"))
        };
        let all = flag(self.others.last().unwrap_or(&self.process), "initial-cluster")?;
        let token = flag(&self.process, "initial-cluster-token")?;
        for member in self.members() {
            let data = PathBuf::from(flag(member, "data-dir")?);
            std::fs::remove_dir_all(&data).with_context(|| format!("remove {}", data.display()))?;
            private_dir(&data)?;
            let kept = member.command_line().iter().filter(|word| !word.starts_with("--initial-cluster")).cloned();
            let flags = [format!("--initial-cluster={all}"), format!("--initial-cluster-token={token}")];
            member.restart_as(ledger, kept.chain(flags).collect())?;
        }
        process::wait_until("the empty store answers", START, || self.wait())
    }

    fn endpoint_of(&self, number: usize) -> String {
        self.endpoint.replace(":2379", &format!(":{}", 2379 + 10 * number))
    }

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
        let (client, peer) = (self.endpoint_of(number), format!("http://127.0.0.1:{}", 2380 + 10 * number));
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
