//! `causeway clustermesh connect` and `disconnect` on Kubernetes.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cli_support::kubernetes::Options;
use cli_support::output::print;
use futures_util::future::try_join_all;

use super::checks::{self, Side};
use super::values::{self, Access};
use super::{Helm, Installation, status};
use crate::{connect, disconnect};

/// How long to wait by default. After `enable`, images are pulled and agents restart one by one.
pub(super) const TIMEOUT: Duration = Duration::from_secs(300);

/// The other clusters
#[derive(clap::Args)]
pub(in super::super) struct Destinations {
    /// Contexts of the other Kubernetes clusters
    #[arg(long, value_name = "CONTEXT,...", value_delimiter = ',')]
    destination_context: Vec<String>,
    /// Who reads whom
    #[arg(long, value_name = "MODE", default_value = "bidirectional")]
    connection_mode: Mode,
    /// How many Helm releases are upgraded at the same time
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u16).range(1..))]
    parallel: u16,
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Mode {
    /// This cluster reads the others
    Unicast,
    /// This cluster reads the others, and they read it
    Bidirectional,
    /// All clusters read each other
    Mesh,
}

/// The flags of `connect` on Kubernetes
#[derive(clap::Args)]
#[group(id = "connect-kubernetes")]
pub(in super::super) struct Connect {
    #[command(flatten)]
    destinations: Destinations,
    /// Addresses of the other cluster's API server [default: those of its Service]
    #[arg(long, value_name = "IP:PORT,...", value_delimiter = ',', conflicts_with = "file")]
    destination_endpoint: Vec<SocketAddr>,
    /// Addresses of this cluster's API server [default: those of its Service]
    #[arg(long, value_name = "IP:PORT,...", value_delimiter = ',', conflicts_with = "file")]
    source_endpoint: Vec<SocketAddr>,
    /// If the clusters have different certificate authorities, let each trust that of the other
    #[arg(long, conflicts_with = "file")]
    allow_mismatching_ca: bool,
    /// Wait until all nodes are connected
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    helm: Helm,
}

// === impl Destinations ===

impl Destinations {
    /// This cluster, and then the others.
    async fn read(&self, place: &Options) -> Result<Vec<Installation>> {
        let contexts =
            [place.context.as_deref()].into_iter().chain(self.destination_context.iter().map(|one| Some(&**one)));
        try_join_all(contexts.map(async |context| Installation::read(place.cluster_of(context).await?).await)).await
    }

    /// Which of so many clusters reads which.
    fn links(&self, count: usize) -> Vec<(usize, usize)> {
        let all = (0..count).flat_map(|reader| (0..count).map(move |read| (reader, read)));
        let is_linked = |(reader, read): &(usize, usize)| match self.connection_mode {
            _ if reader == read => false,
            Mode::Unicast => *reader == 0,
            Mode::Bidirectional => *reader == 0 || *read == 0,
            Mode::Mesh => true,
        };
        all.filter(is_linked).collect()
    }

    /// Prints one line for each pair. `signs` stand for both directions, and for one.
    fn report(&self, all: &[Installation], verb: &str, [both, one]: [&str; 2]) -> Result<()> {
        let sign = if self.connection_mode == Mode::Unicast { one } else { both };
        let mut pairs = self.links(all.len()).into_iter().filter(|(first, second)| first < second);
        pairs.try_for_each(|(first, second)| {
            print(&format!("✅ {verb} {} {sign} {}!\n", all[first].name(), all[second].name()))
        })
    }
}

pub(in super::super) async fn connect(place: &Options, given: &connect::Args) -> Result<()> {
    let (args, timeout) = (&given.kubernetes, given.timeout.unwrap_or(TIMEOUT));
    ensure!(given.file.is_none(), "FILE is for plain hosts; on Kubernetes give --destination-context");
    ensure!(
        args.destination_endpoint.is_empty() || args.destinations.destination_context.len() == 1,
        "--destination-endpoint is the address of one cluster: connect one --destination-context at a time"
    );
    let all = args.destinations.read(place).await?;
    let links = args.destinations.links(all.len());
    checks::facts(&all, &links)?;
    let side = async |(index, installation)| {
        let endpoints = if index == 0 { &args.source_endpoint } else { &args.destination_endpoint };
        let is_read = links.iter().any(|(_, read)| *read == index);
        let access = given_access(endpoints)?;
        Side::read(installation, access, is_read, (!given.no_check).then_some(timeout)).await
    };
    let sides = try_join_all(all.iter().enumerate().map(side)).await.context("nothing was changed")?;
    let mut changes = try_join_all(all.iter().map(|installation| args.helm.begin(installation))).await?;
    let mut refusals = Vec::new();
    for &(reader, read) in &links {
        let access = sides[read].access.as_ref().expect("every cluster that is read has one");
        values::add_cluster(&mut changes[reader].values, all[read].name().as_str(), access);
        // Both ends of a connection show a certificate.
        for (own, other) in [(reader, read), (read, reader)] {
            refusals.extend(sides[own].trust(&sides[other], &mut changes[own].values, args.allow_mismatching_ca).err());
        }
    }
    if !given.no_check {
        refusals.extend(checks::from_nodes(&sides, &links).await?);
    }
    checks::refuse(refusals)?;
    if !args.helm.apply(&changes, args.destinations.parallel.into()).await? {
        return Ok(());
    }
    if args.wait {
        try_join_all(all.iter().map(|installation| status::wait(installation, timeout))).await?;
    }
    args.destinations.report(&all, "Connected cluster", ["<=>", "=>"])
}

pub(in super::super) async fn disconnect(place: &Options, args: &disconnect::Args) -> Result<()> {
    ensure!(!args.keep_access, "--keep-access is for plain hosts; on Kubernetes give --connection-mode=unicast");
    let all = args.destinations.read(place).await?;
    let mut changes = try_join_all(all.iter().map(|installation| args.helm.begin(installation))).await?;
    if let Some(name) = &args.cluster {
        let was_there = values::remove_cluster(&mut changes[0].values, name.as_str());
        ensure!(was_there, "the Helm values of {} have no cluster {name}", all[0].name());
        values::set_authority(&mut changes[0].values, name.as_str(), None);
    }
    for (reader, read) in args.destinations.links(all.len()) {
        let (values, name) = (&mut changes[reader].values, all[read].name().as_str());
        values::remove_cluster(values, name);
        // With unicast the other cluster may go on reading this one.
        if args.destinations.connection_mode != Mode::Unicast {
            values::set_authority(values, name, None);
        }
    }
    if !args.helm.apply(&changes, args.destinations.parallel.into()).await? {
        return Ok(());
    }
    match &args.cluster {
        Some(name) => print(&format!("✅ Disconnected clusters {} x> {name}!\n", all[0].name())),
        None => args.destinations.report(&all, "Disconnected clusters", ["<x>", "x>"]),
    }
}

fn given_access(endpoints: &[SocketAddr]) -> Result<Option<Access>> {
    let Some(port) = endpoints.first().map(SocketAddr::port) else { return Ok(None) };
    ensure!(endpoints.iter().all(|one| one.port() == port), "all endpoints of a cluster need the same port");
    Ok(Some(Access { hosts: endpoints.iter().map(|one| one.ip().to_string()).collect(), port }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn modes_say_who_reads_whom() {
        let links =
            |connection_mode| Destinations { destination_context: Vec::new(), connection_mode, parallel: 1 }.links(3);
        assert_eq!(links(Mode::Unicast), [(0, 1), (0, 2)]);
        assert_eq!(links(Mode::Bidirectional), [(0, 1), (0, 2), (1, 0), (2, 0)]);
        assert_eq!(links(Mode::Mesh).len(), 6);
    }
}
