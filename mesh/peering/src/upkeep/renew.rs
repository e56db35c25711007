//! Renews the certificates with which this cluster reads others, and learns of their new authorities.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use certificates::{Details, authority};
use clustermesh::SharedRemote;
use futures_util::StreamExt;
use kvstore::{Compare, Event, Following, KeyValue, Op, Txn};

use super::{LOOK, Upkeep, pause_for};
use crate::protocol::{Outcome, Request, fingerprint_of};
use crate::{Server, ask};

/// How many clusters are asked at the same time.
const AT_ONCE: usize = 16;

// === impl Upkeep ===

impl Upkeep {
    pub(super) async fn renew_client_certificates(self) {
        let prefix = wire::own::mesh_prefix(&self.own);
        let mut following = Following::new(self.store.clone(), prefix.clone());
        // The value of each cluster, and when to ask it next.
        let mut remotes: BTreeMap<String, (KeyValue, Instant)> = BTreeMap::new();
        loop {
            let next = remotes.values().map(|(_, at)| *at).min();
            tokio::select! {
                events = following.next() => for event in events {
                    let (Event::Created(kv) | Event::Modified(kv)) = event else { continue };
                    let cluster = String::from_utf8_lossy(kv.key.get(prefix.len()..).unwrap_or_default()).into_owned();
                    // Not at once: a cluster that grants a certificate each time must not keep us busy.
                    remotes.insert(cluster, (kv, runtime::now() + Duration::from_secs(1)));
                },
                () = runtime::sleep_until(next) => {
                    let due = remotes.iter_mut().filter(|(_, (_, at))| *at <= runtime::now());
                    let this = &self;
                    let asked = futures_util::stream::iter(due.collect::<Vec<_>>());
                    asked.for_each_concurrent(AT_ONCE, |(cluster, (kv, at))| async move {
                        *at = runtime::now() + this.look_at(cluster, kv).await;
                    }).await;
                }
            }
        }
    }

    /// Returns when to look again.
    async fn look_at(&self, cluster: &str, kv: &KeyValue) -> Duration {
        let subject = format!("renewal/{cluster}");
        let remote = serde_json::from_slice::<SharedRemote>(&kv.value).ok();
        let Some((details, remote)) = remote.and_then(|remote| Some((Details::first(&remote.certificate)?, remote)))
        else {
            // It was disconnected. What else cannot be read is reported by the agents.
            self.report(&subject, Ok(()));
            return LOOK;
        };
        let renewed = self.renew(kv, remote).await;
        // A cluster that is down, or whose version renews nothing, matters only when our certificate depends on it.
        let renewed = renewed.or_else(|error| if details.is_due(runtime::wall()) { Err(error) } else { Ok(()) });
        self.report(&subject, renewed.with_context(|| format!("cannot renew our certificate for cluster {cluster}")));
        pause_for(&details)
    }

    async fn renew(&self, kv: &KeyValue, present: SharedRemote) -> Result<()> {
        let (key, request) = authority::request()?;
        let identity = Some((present.certificate.as_str(), present.key.as_str()));
        let server = Server { endpoints: &present.endpoints, authority: &present.authority, identity };
        let request = Request::Renew { request, trusts: fingerprint_of(&present.authority) };
        let new = match ask(&server, &request).await?.outcome {
            Outcome::Granted { certificate: None, authority } => SharedRemote { authority, ..present.clone() },
            Outcome::Granted { certificate: Some(certificate), authority } => {
                SharedRemote { authority, certificate, key, ..present.clone() }
            }
            Outcome::Refused(why) => bail!("it says {why:.200?}"),
            Outcome::Open | Outcome::Failed => bail!("its API server has failed: see the log there"),
        };
        if new == present {
            return Ok(());
        }
        new.check().map_err(anyhow::Error::msg)?;
        // What replaces a working certificate must work, and be the last one for now: each change makes every agent
        // connect anew.
        let server = Server { authority: &new.authority, identity: Some((&new.certificate, &new.key)), ..server };
        match ask(&server, &request).await.context("try the new certificate")?.outcome {
            Outcome::Granted { certificate: None, authority } if authority == new.authority => {}
            _ => bail!("it replaces or refuses the certificate that it has just sent"),
        }
        // `disconnect` may have emptied the key meanwhile.
        let unchanged = Compare::ModRevision(kv.key.clone(), kv.mod_revision);
        let written = self.store.txn(Txn::when([unchanged]).then([Op::put(kv.key.clone(), new.encode(), None)])).await;
        written.map(drop).map_err(|error| anyhow!("this cluster's store does not take it: {}", error.full()))
    }
}
