//! Three servers and a host, with what has been done to them and which writes they owe.

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use serde_json::Value;

use crate::hosts::{Host, Hosts};

pub(super) const SERVERS: [&str; 3] = ["a1", "a2", "a3"];
pub(super) const DATA: &str = "/var/lib/causeway-store";
pub(super) const SNAPSHOT: &str = "/mnt/store.snapshot";
const KEYS: &str = "written/";

pub(super) struct Site<'a> {
    pub(super) hosts: &'a Hosts,
    pub(super) servers: [Server; 3],
    pub(super) token: String,
    /// Those of earlier sequences. Every disk, copy and snapshot has them.
    pub(super) settled: BTreeSet<String>,
    /// Those of this sequence that are still owed, with their revisions.
    pub(super) owed: Vec<(String, i64)>,
    /// The server of the last recovery in this sequence.
    pub(super) recovered: Option<usize>,
    /// The number of writes that were tried.
    pub(super) written: usize,
}

#[derive(Default)]
pub(super) struct Server {
    /// The last part of its address.
    pub(super) number: u8,
    pub(super) has_moved: bool,
    pub(super) is_lost: bool,
    /// Its disk was lost, emptied or put back in this sequence.
    pub(super) has_forgotten: bool,
}

/// What a member answers to a linearizable read.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct View {
    pub(super) store_id: u64,
    pub(super) keys: BTreeSet<String>,
}

/// Gives each server a disk for its store, and keeps the files of a new machine.
pub(super) fn prepare(hosts: &Hosts) -> Result<()> {
    let script =
        format!("mkdir -p {DATA}; mount -t tmpfs -o size=400m,mode=700 disk {DATA}; cp -a /etc/causeway /srv/new");
    SERVERS.into_iter().try_for_each(|name| hosts.host(name)?.run(&script).map(drop))
}

impl<'a> Site<'a> {
    pub(super) fn new(hosts: &'a Hosts) -> Result<Self> {
        let token =
            hosts.host("a1")?.run("cp /etc/causeway/pki/{ca.crt,root.crt,root.key} /mnt; causeway token --server")?;
        let servers = [31, 32, 33].map(|number| Server { number, ..Server::default() });
        let (token, (settled, owed)) = (token.trim().to_owned(), Default::default());
        Ok(Self { hosts, servers, token, settled, owed, recovered: None, written: 0 })
    }

    pub(super) fn host(&self, server: usize) -> Result<&'a Host> {
        self.hosts.host(SERVERS[server])
    }

    pub(super) fn address(&self, server: usize) -> String {
        format!("192.168.50.{}", self.servers[server].number)
    }

    /// `--address`, for a server that has another one than its store.
    pub(super) fn address_flag(&self, server: usize) -> String {
        if self.servers[server].has_moved { format!("--address {}", self.address(server)) } else { String::new() }
    }

    pub(super) fn running(&self) -> Vec<usize> {
        (0..SERVERS.len()).filter(|server| !self.servers[*server].is_lost).collect()
    }

    /// Takes a snapshot, and a copy of each disk.
    pub(super) fn begin_sequence(&mut self) -> Result<()> {
        self.recovered = None;
        self.host(0)?.run(&format!("causeway kvstore snapshot save {SNAPSHOT}"))?;
        for server in 0..SERVERS.len() {
            self.servers[server] = Server { number: self.servers[server].number, ..Server::default() };
            self.host(server)?.run(&format!(
                "rm -rf {DATA}/before-* /srv/copy; store=$(pgrep -f 'kvstore serv[e]')
                 kill -STOP $store; cp -a --sparse=always {DATA} /srv/copy; kill -CONT $store"
            ))?;
        }
        self.write(0)
    }

    /// Tries one write through this server's member.
    pub(super) fn write(&mut self, server: usize) -> Result<()> {
        self.written += 1;
        let key = format!("{KEYS}{:05}", self.written);
        if let Ok(answer) = self.etcdctl(server, &format!("put {key} {key}")) {
            println!("{key} is acknowledged by {}: {}", SERVERS[server], answer["header"]);
            self.owed.push((key, answer["header"]["revision"].as_i64().context("a put has a revision")?));
        }
        Ok(())
    }

    /// `None` if its store does not work.
    pub(super) fn view(&self, server: usize) -> Option<View> {
        use base64::prelude::{BASE64_STANDARD, Engine};
        let answer = self.etcdctl(server, &format!("get --prefix {KEYS}")).ok()?;
        let text = |row: &Value| String::from_utf8(BASE64_STANDARD.decode(row["key"].as_str()?).ok()?).ok();
        let keys = answer["kvs"].as_array().into_iter().flatten().map(text).collect::<Option<_>>()?;
        Some(View { store_id: answer["header"]["cluster_id"].as_u64()?, keys })
    }

    /// Those of all servers, at one time.
    pub(super) fn views(&self) -> [Option<View>; 3] {
        std::thread::scope(|scope| {
            let asking = [0, 1, 2].map(|server| scope.spawn(move || self.view(server)));
            asking.map(|thread| thread.join().expect("it does not panic"))
        })
    }

    /// Nobody can keep a write that a majority has forgotten.
    pub(super) fn note_forgetting(&mut self, server: usize) {
        self.servers[server].has_forgotten = true;
        if self.recovered.is_some() || self.servers.iter().filter(|server| server.has_forgotten).count() > 1 {
            self.owed.clear();
        }
    }

    /// Runs `causeway recover`, and returns whether it has changed the store. What it says to be lost is no longer owed.
    pub(super) fn recover(&mut self, server: usize, flags: &str) -> Result<bool> {
        let said =
            self.host(server)?.run(&format!("causeway recover {flags} {} || true", self.address_flag(server)))?;
        println!("{said}");
        if !said.contains("is now the only one") {
            return Ok(false);
        }
        let (_, rest) = said.split_once("goes on from revision ").context("it does not say what is lost")?;
        let named: i64 = rest.split(';').next().unwrap_or_default().parse()?;
        // After an earlier recovery, the number may be of either history.
        let kept = if self.recovered.is_none() { named } else { 0 };
        self.owed.retain(|(_, revision)| *revision <= kept);
        self.recovered = Some(server);
        Ok(true)
    }

    /// Units that cannot start are a part of the game.
    pub(super) fn restart_hosts(&self) -> Result<()> {
        let hosts = self.running().into_iter().map(|server| self.host(server)).chain([self.hosts.host("a4")]);
        let hosts = hosts.collect::<Result<Vec<_>>>()?;
        std::thread::scope(|scope| hosts.iter().for_each(|host| drop(scope.spawn(|| drop(host.reboot())))));
        Ok(())
    }

    fn etcdctl(&self, server: usize, command: &str) -> Result<Value> {
        let printed = self.hosts.host("a4")?.run(&format!(
            "etcdctl --endpoints=https://{}:2379 --cacert=/mnt/ca.crt --cert=/mnt/root.crt --key=/mnt/root.key \
             --command-timeout=2s -w json {command} 2>/dev/null",
            self.address(server)
        ))?;
        Ok(serde_json::from_str(&printed)?)
    }
}
