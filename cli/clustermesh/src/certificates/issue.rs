//! `causeway certificates create-ca` and `issue`.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use certificates::authority::Authority;
use certificates::{Details, Purpose};
use cli_support::output::{print, visible};
use model::ClusterName;
use tokio_rustls::rustls::pki_types::ServerName;

use super::place::{AUTHORITY, Kind, Place};
use super::{DAY, validity};

/// The common name of every API server's certificate.
const SERVER: &str = "clustermesh-apiserver.cilium.io";

#[derive(clap::Args)]
pub(super) struct CreateCa {
    /// Its name
    #[arg(long, value_name = "NAME", default_value = "Cilium CA")]
    common_name: String,
    /// How long it is valid
    #[arg(long, value_name = "TIME", default_value = "3650d", value_parser = validity)]
    valid_for: Duration,
}

#[derive(clap::Args)]
pub(super) struct Issue {
    /// Which certificates [default: those that exist; at first all in a directory, and server and remote in a cluster]
    pub(super) kinds: Vec<Kind>,
    /// Name of the cluster, which is part of its users' names [default: as before, or as Causeway is installed]
    #[arg(long, value_name = "NAME")]
    pub(super) cluster_name: Option<ClusterName>,
    /// The user in other clusters: remote-NAME with cluster, else remote [default: as before, at first migration]
    #[arg(long, value_name = "MODE", value_parser = ["legacy", "migration", "cluster"])]
    pub(super) auth_mode: Option<String>,
    /// Further names and addresses of the API server
    #[arg(long, value_name = "HOST,...", value_delimiter = ',', value_parser = host)]
    pub(super) host: Vec<String>,
    /// How long they are valid [default: as before, at first 1095d]
    #[arg(long, value_name = "TIME", value_parser = validity)]
    pub(super) valid_for: Option<Duration>,
}

fn host(text: &str) -> Result<String, &'static str> {
    let is_valid = ServerName::try_from(text.strip_prefix("*.").unwrap_or(text)).is_ok();
    is_valid.then(|| text.to_owned()).ok_or("give a DNS name or an IP address, without a port")
}

pub(super) async fn create_ca(places: &[Place], args: &CreateCa) -> Result<()> {
    for place in places {
        let is_free =
            place.text(AUTHORITY, "ca.crt").await?.is_none() && place.text(AUTHORITY, "ca.key").await?.is_none();
        ensure!(is_free, "nothing was changed: {place} has an authority; `causeway certificates rotate` replaces it");
    }
    let (_, made) = Authority::create_for(&args.common_name, args.valid_for)?;
    let fingerprint = Details::first(&made.certificate).context("read the new authority")?.fingerprint();
    for place in places {
        place.write_authority(&made).await?;
        print(&format!("{place}: created {AUTHORITY}, SHA-256 {fingerprint}\n"))?;
    }
    Ok(())
}

pub(super) async fn run(places: &[Place], args: &Issue) -> Result<()> {
    let [place] = places else { bail!("each cluster has certificates of its own: give one --dir or --context") };
    let (mut authority, _) = place.authority().await?;
    let mut existing = Vec::new();
    for kind in Kind::ALL {
        existing
            .extend(place.text(&kind.secret(), "tls.crt").await?.and_then(|text| Some((kind, Details::first(&text)?))));
    }
    let kinds = match place {
        _ if !args.kinds.is_empty() => args.kinds.clone(),
        _ if !existing.is_empty() => existing.iter().map(|(kind, _)| *kind).collect(),
        Place::Directory(_) => Kind::ALL.into(),
        Place::Cluster(_) => vec![Kind::Server, Kind::Remote],
    };
    // All are made before one is written.
    let mut all = Vec::new();
    for kind in kinds {
        let old = existing.iter().find(|(there, _)| *there == kind).map(|(_, details)| details);
        authority = authority.valid_for(args.valid_for.or(old.map(Details::validity)).unwrap_or(1095 * DAY));
        let name = common_name(place, kind, old, args).await?;
        let made = match kind {
            Kind::Server => authority.issue(&name, &hosts(place, old, &args.host), Purpose::Server)?,
            _ => authority.issue(&name, &[], Purpose::Client)?,
        };
        all.push((kind, name, made));
    }
    for (kind, name, made) in all {
        place.write_certificate(&kind.secret(), &made, authority.certificate()).await?;
        print(&format!("{place}: issued {} for {}\n", kind.secret(), visible(&name)))?;
    }
    Ok(())
}

async fn common_name(place: &Place, kind: Kind, old: Option<&Details>, args: &Issue) -> Result<String> {
    let role = match (kind, old, args.auth_mode.as_deref()) {
        (Kind::Remote, _, Some("cluster")) => "remote",
        (Kind::Remote, _, Some(_)) | (Kind::Remote, None, None) => return Ok("remote".to_owned()),
        (Kind::Server, None, _) => return Ok(SERVER.to_owned()),
        (Kind::Server | Kind::Remote, Some(old), _) => return Ok(old.common_name.clone()),
        (_, Some(old), _) if args.cluster_name.is_none() => return Ok(old.common_name.clone()),
        (Kind::Admin, ..) => "admin",
        (Kind::Local, ..) => "local",
    };
    let cluster = match (&args.cluster_name, place) {
        (Some(name), _) => name.clone(),
        (None, Place::Cluster(cluster)) => {
            cluster.config().await?["data"]["cluster-name"].as_str().unwrap_or("default").parse()?
        }
        (None, Place::Directory(_)) => bail!("{} is for the user {role}-NAME: give --cluster-name", kind.secret()),
    };
    Ok(format!("{role}-{cluster}"))
}

/// The names of the API server: those that it had, or those of Cilium's chart, and further ones.
fn hosts(place: &Place, old: Option<&Details>, further: &[String]) -> Vec<String> {
    let namespace = if let Place::Cluster(cluster) = place { &cluster.namespace } else { "kube-system" };
    let service = format!("clustermesh-apiserver.{namespace}.svc");
    let usual = [SERVER, "*.mesh.cilium.io", &service, "127.0.0.1", "::1"].map(str::to_owned).to_vec();
    with_further(old.map_or(usual, |old| old.hosts.clone()), further)
}

pub(super) fn with_further(mut hosts: Vec<String>, further: &[String]) -> Vec<String> {
    hosts.retain(|host| !further.contains(host));
    [hosts, further.to_vec()].concat()
}
