//! Fetches our certificate from a cluster whose invitation we have replied to, as soon as it has accepted the reply.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use clustermesh::SharedRemote;
use model::ClusterName;

use super::Upkeep;
use crate::protocol::{Outcome, Request};
use crate::records::{Joined, Waiting};
use crate::{Server, ask};

/// The time between two attempts. Somebody may be waiting at the other cluster's `accept`.
const PAUSE: Duration = Duration::from_secs(1);

// === impl Upkeep ===

impl Upkeep {
    pub(super) async fn fetch_certificates(self) {
        loop {
            let all = self.report("joins", self.pki.joined().all()).unwrap_or_default();
            let attempts = all.iter().filter_map(|(id, joined)| Some((id, joined.waiting.clone()?, joined)));
            let awaited: BTreeSet<&str> = attempts.clone().map(|(_, _, joined)| joined.cluster.as_str()).collect();
            for (_, Joined { cluster, .. }) in &all {
                // The first alarm lasts as long as the wait, the second one until the next wait begins.
                let ended = if awaited.contains(cluster.as_str()) { "gave-up" } else { "join" };
                self.report(&format!("{ended}/{cluster}"), Ok(()));
            }
            let attempts = attempts.map(|(id, waiting, joined)| self.attempt(id, joined, waiting));
            futures_util::future::join_all(attempts.collect::<Vec<_>>()).await;
            runtime::sleep(PAUSE).await;
        }
    }

    async fn attempt(&self, id: &str, joined: &Joined, waiting: Waiting) {
        let cluster = &joined.cluster;
        let fetched = self.fetch(id, joined, waiting).await;
        let fetched = fetched.with_context(|| format!("cannot fetch our certificate from cluster {cluster}"));
        self.report(&format!("join/{cluster}"), fetched);
    }

    async fn fetch(&self, id: &str, joined: &Joined, mut waiting: Waiting) -> Result<()> {
        let give_up = |why: &str| {
            let (cluster, own) = (&joined.cluster, &self.own);
            let fix = format!("run `causeway clustermesh invite --to {own}` there again");
            self.report::<()>(
                &format!("gave-up/{cluster}"),
                Err(anyhow!("no certificate from {cluster}: {why}; {fix}")),
            );
            self.update(id, None).map(drop)
        };
        if waiting.certificate.is_none() {
            if runtime::wall() > waiting.until {
                return give_up("it has not accepted our reply within a day");
            }
            let server = Server { endpoints: &waiting.endpoints, authority: &waiting.authority, identity: None };
            match ask(&server, &Request::Fetch { token: waiting.token.clone() }).await?.outcome {
                Outcome::Open => return Ok(()),
                Outcome::Granted { certificate, .. } => waiting.certificate = certificate,
                Outcome::Refused(why) => return give_up(&format!("it says {why:.200?}")),
                Outcome::Failed => bail!("its API server has failed: see the log there"),
            }
            if !self.update(id, Some(waiting.clone()))? {
                return Ok(());
            }
        }
        let Waiting { endpoints, authority, key, certificate, .. } = waiting;
        let remote = SharedRemote { endpoints, authority, certificate: certificate.unwrap_or_default(), key };
        if let Err(why) = remote.check() {
            return give_up(&why);
        }
        let key = wire::own::mesh_key(&self.own, &ClusterName::try_new(&joined.cluster)?);
        let put = self.store.put(key.into(), remote.encode().into(), None).await;
        put.map_err(|error| anyhow!("this cluster's store does not take it: {}", error.full()))?;
        tracing::info!(cluster = joined.cluster, "fetched our certificate: this cluster now reads the other one");
        self.update(id, None).map(drop)
    }

    /// Changes what we wait for, unless `disconnect` has ended the wait meanwhile. Returns whether it was changed.
    fn update(&self, id: &str, waiting: Option<Waiting>) -> Result<bool> {
        let _turn = self.pki.lock()?;
        let Some(joined) = self.pki.joined().get(id)?.filter(|joined| joined.waiting.is_some()) else {
            return Ok(false);
        };
        self.pki.joined().put(id, &Joined { waiting, ..joined }).map(|()| true)
    }
}
