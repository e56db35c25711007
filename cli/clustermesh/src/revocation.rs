//! Ends the access of another cluster to every API server of this one, from any host.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, anyhow, bail};
use bootstrap::Layout;
use cli_support::retry;
use kvstore::{Backend, Etcd, Range};
use model::ClusterName;
use peering::Pki;
use tokio::time::timeout as within;

use super::api_server;
use super::connect::{ANSWERS, own_store};

/// How long API servers have to confirm. A cluster need not have one.
const CONFIRMATION: Duration = Duration::from_secs(3);

/// What became of an access.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Revocation {
    Ended,
    HadNoAccess,
    /// The store knows of no API server, and none has answered. One of release 0.3.0 may be down.
    Unconfirmed,
    /// The API servers at these URLs have not ended it.
    Remains(Vec<String>),
}

/// What the store says of the API servers on other hosts.
struct Others {
    are_any: bool,
    /// The URLs of those that the cluster may read.
    admitting: Vec<String>,
    /// The first answer to our request.
    answer: Option<Vec<u8>>,
}

pub(super) async fn revoke(layout: &Layout, own: &ClusterName, name: &ClusterName) -> Result<Revocation> {
    let here = api_server::urls(layout)?;
    // Before the store is asked: access must end even while that is down.
    let has_ended_here = here.is_some() && Pki::of(layout).revoke(name, SystemTime::now())?;
    let asked = ask_others(&own_store(layout)?, own, name, here.as_deref().unwrap_or_default()).await;
    let others = asked.with_context(|| match here {
        Some(_) => format!("{name} cannot read this host's API server now, but those of other hosts were not reached"),
        None => format!("{name} may still read {own}: run the command on the host of the API server"),
    })?;
    // The API server may be down, and this host be lost before it starts.
    unite(layout, own, here.as_deref().unwrap_or_default()).await.context("record the revocation in the store")?;
    let has_ended_there = others.answer.as_deref() == Some(wire::own::MESH_REVOKED.as_bytes());
    Ok(if !others.admitting.is_empty() {
        Revocation::Remains(others.admitting)
    } else if has_ended_here || has_ended_there {
        Revocation::Ended
    } else if here.is_some() || others.are_any || others.answer.is_some() {
        Revocation::HadNoAccess
    } else {
        Revocation::Unconfirmed
    })
}

/// Makes this host's file and the store agree on who stays out of the API server at these URLs.
pub(super) async fn unite(layout: &Layout, own: &ClusterName, urls: &[String]) -> Result<()> {
    let Some(url) = urls.first() else { return Ok(()) };
    peering::unite_revoked(&Pki::of(layout), &own_store(layout)?, own, url).await
}

/// Tells the store that nobody reads the API server at these URLs any more.
pub(super) async fn forget_api_server(layout: &Layout, own: &ClusterName, urls: &[String]) -> Result<()> {
    unite(layout, own, urls).await?;
    let store = own_store(layout)?;
    for url in urls {
        let deleted = within(ANSWERS, store.delete(readers_key(own, url).into())).await;
        deleted.context("this cluster's store does not answer")?.map_err(|error| anyhow!(error.full()))?;
    }
    Ok(())
}

// === impl Revocation ===

impl Revocation {
    /// Fails if the cluster can still read.
    pub(super) fn check(&self, own: &ClusterName, name: &ClusterName) -> Result<()> {
        let Self::Remains(urls) = self else { return Ok(()) };
        bail!(
            "cluster {name} can STILL read {own}, because the API server at {} does not confirm: run `causeway clustermesh \
             access --revoke {name}` on its host. If that host is gone for good, run `causeway kvstore delete {}`",
            urls.join(", "),
            readers_key(own, &urls[0])
        )
    }
}

fn readers_key(own: &ClusterName, url: &str) -> String {
    format!("{}{url}", wire::own::mesh_readers_prefix(own))
}

/// `here` are the URLs of this host's API server.
async fn ask_others(store: &Etcd, own: &ClusterName, name: &ClusterName, here: &[String]) -> Result<Others> {
    let request = format!("{}{name}", wire::own::mesh_revocations_prefix(own));
    let prefix = wire::own::mesh_readers_prefix(own);
    let look = async || {
        let answer = store.range(Range::key(request.clone())).await?.kvs.pop().map(|kv| kv.value.to_vec());
        let servers = store.range(Range::prefix(prefix.clone())).await?.kvs;
        let admitting = servers.iter().filter(|kv| wire::own::decode_clusters(&kv.value).contains(name));
        let urls: BTreeSet<String> =
            admitting.map(|kv| String::from_utf8_lossy(&kv.key[prefix.len()..]).into_owned()).collect();
        anyhow::Ok(Others {
            are_any: !servers.is_empty(),
            admitting: urls.into_iter().filter(|url| !here.contains(url)).collect(),
            answer: answer.filter(|answer| !answer.is_empty()),
        })
    };
    let exchange = async {
        store.put(request.clone().into(), Vec::new().into(), None).await?;
        let is_open = |others: &Others| others.answer.is_none() || !others.admitting.is_empty();
        retry::until(CONFIRMATION, look, |others| is_open(others).then(String::new)).await.ok();
        let others = look().await?;
        // Also if nobody has answered: it must not end an access that is given later.
        store.delete(request.clone().into()).await?;
        Ok(others)
    };
    within(ANSWERS + CONFIRMATION, exchange).await.context("this cluster's store does not answer")?
}
