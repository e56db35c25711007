//! Plain hosts: helpers are started by ssh, and write the objects among their agents' manifests.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use serde_json::{Value, json};
use tokio::process::Command;

use super::{Addresses, Helpers, Place, Site, key};
use crate::connection::Connection;
use crate::layout::{Layout, Node, NodeId};
use crate::options::Clusters;
use crate::protocol::{Description, Request};

/// From the ranges for benchmarks (RFC 2544, RFC 5180), so that no operator has to assign any.
const SERVICE: [IpAddr; 2] =
    [IpAddr::V4(Ipv4Addr::new(198, 19, 253, 1)), IpAddr::V6(Ipv6Addr::new(0x2001, 2, 0, 0xfd, 0, 0, 0, 1))];

pub(crate) struct Hosts<'a> {
    options: &'a Clusters,
    /// As ssh takes them.
    hosts: &'a [String],
    /// Those of the first host.
    families: [bool; 2],
    objects: RefCell<BTreeMap<String, (Place, Value)>>,
}

impl<'a> Hosts<'a> {
    pub(crate) fn new(options: &'a Clusters, hosts: &'a [String]) -> Self {
        Self { options, hosts, families: [true; 2], objects: RefCell::default() }
    }

    /// Hosts are connected one after the other, because ssh may ask for a password.
    async fn connect(&self, host: &str) -> Result<(Connection, Description)> {
        let mut command = if host == "localhost" {
            let mut command = Command::new(std::env::current_exe().context("find this program")?);
            // Ctrl-C is for the command, which then ends its helpers.
            command.process_group(0);
            command
        } else {
            let mut ssh = self.options.ssh.as_deref().unwrap_or("ssh").split_whitespace();
            let mut command = Command::new(ssh.next().context("--ssh is empty")?);
            command.args(ssh).args([host, self.options.remote_causeway.as_deref().unwrap_or("causeway")]);
            command
        };
        command.args(["chaos", "helper"]).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let program = command.as_std().get_program().display().to_string();
        let mut child = command.spawn().with_context(|| format!("start {program} for {host}"))?;
        let ((stdin, stdout), stderr) =
            child.stdin.take().zip(child.stdout.take()).zip(child.stderr.take()).context("it has pipes")?;
        let connection = Connection::new(host, Box::new(stdin), Box::new(stdout), Box::new(stderr), child);
        let description = connection.ask(&Request::Describe).await?;
        Ok((connection, description))
    }
}

impl Site for Hosts<'_> {
    async fn survey(&mut self) -> Result<Vec<Node>> {
        let mut nodes: Vec<Node> = Vec::new();
        for host in self.hosts {
            let (_, Description { cluster, node: name, families, processes, .. }) = self.connect(host).await?;
            let is_new = !nodes.iter().any(|node| (&node.cluster, &node.name) == (&cluster, &name));
            ensure!(is_new, "--host names node {name} twice, the second time as {host}");
            if nodes.is_empty() {
                self.families = families;
            }
            nodes.push(Node {
                cluster,
                name,
                components: processes.iter().map(|it| it.component).collect(),
                is_usable: true,
            });
        }
        Ok(nodes)
    }

    async fn clear(&self, layout: &Layout) -> Result<(Vec<String>, BTreeSet<NodeId>)> {
        Ok((Vec::new(), (0..layout.nodes.len()).collect()))
    }

    async fn start_helpers(&self, _: &Layout, _: &str, nodes: &BTreeSet<NodeId>) -> Result<Helpers> {
        let mut helpers = Helpers::new();
        for node in nodes {
            helpers.insert(*node, self.connect(&self.hosts[*node]).await?.0);
        }
        Ok(helpers)
    }

    async fn apply(
        &self,
        layout: &Layout,
        _: &str,
        helpers: &Helpers,
        objects: &[(Place, Value)],
    ) -> Result<Addresses> {
        let mut addresses = Addresses::new();
        for (place, mut object) in objects.iter().cloned() {
            if object["kind"] == "Service" {
                let ips: Vec<_> =
                    SERVICE.into_iter().zip(self.families).filter(|(_, has)| *has).map(|(ip, _)| ip).collect();
                (object["spec"]["clusterIP"], object["spec"]["clusterIPs"]) = (json!(ips.first()), json!(ips));
                addresses.insert(key(&object), ips);
            }
            self.objects.borrow_mut().insert(key(&object), (place, object));
        }
        let request = |node: NodeId| {
            let all = self.objects.borrow();
            Request::Apply(
                all.values().filter(|(place, _)| place.includes(layout, node)).map(|it| it.1.clone()).collect(),
            )
        };
        let with_pods = helpers.iter().filter(|(node, _)| layout.has_pods(**node));
        let apply = async |(node, helper): (&NodeId, &Connection)| helper.ask::<Addresses>(&request(*node)).await;
        addresses.extend(try_join_all(with_pods.map(apply)).await?.into_iter().flatten());
        Ok(addresses)
    }

    async fn remove(&self) -> Result<()> {
        Ok(())
    }
}
