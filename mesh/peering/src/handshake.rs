//! The three steps by which two clusters meet. They read and write this host's files, and use no network.
//!
//! `join` and `accept` each come in two parts, so that the caller can try the connection between the checks and the
//! first change.

use std::path::Path;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, bail, ensure};
use certificates::{Pair, Purpose, authority};
use clustermesh::SharedRemote;
use model::ClusterName;

use crate::records::{Joined, LIFETIME, Sent, SentState, Waiting, date};
use crate::{Facts, Introduction, Invitation, MAX_CLOCK_OFFSET, Pki, Platform, Reply};

/// The first host of a cluster.
pub struct Host {
    /// Its files.
    pub pki: Pki,
    /// Its cluster.
    pub facts: Facts,
    /// The clusters that it reads already.
    pub connected: Vec<Facts>,
    /// The time.
    pub now: SystemTime,
}

// === impl Host ===

impl Host {
    /// Invites a cluster, whose certificate will be valid for so long. `endpoints` are those of our API server.
    pub fn invite(&self, to: &ClusterName, endpoints: &[String], validity: Duration) -> Result<Invitation> {
        let (key, from) = self.introduction(endpoints)?;
        let invitation = Invitation { to: to.to_string(), token: format!("{:032x}", rand::random::<u128>()), from };
        let state = SentState::Open { token: invitation.token.clone(), key, validity };
        self.pki.sent().put(&invitation.id(), &Sent { to: to.to_string(), created: self.now, state })?;
        Ok(invitation)
    }

    /// Checks that this cluster can reply to an invitation. Returns the cluster that invites.
    pub fn check_invitation(&self, invitation: &Invitation) -> Result<Facts> {
        let theirs = invitation.from.check(self.now)?;
        let (own, from, created) = (&self.facts.own.name, &theirs.own.name, invitation.from.created()?);
        let again = format!("run `causeway clustermesh invite --to {own}` on the first host of {from}");
        let to = &invitation.to;
        ensure!(to == own.as_str() || from != own, "this cluster wrote it: give it to the first host of {to:.40?}");
        ensure!(to == own.as_str(), "it is meant for cluster {to:.40?}, and this is {own}: {again}");
        if let Some(joined) = self.pki.joined().get(&invitation.id())? {
            bail!("it was used on {} already, and is valid once: {again}", date(joined.at));
        }
        let (written, now) = (date(created), date(self.now));
        ensure!(self.now <= created + LIFETIME, "it is too old: it was written on {written}, for a day; {again}");
        ensure!(
            created <= self.now + MAX_CLOCK_OFFSET,
            "it was written on {written}, and here it is {now}: set the clocks of both hosts (`timedatectl`)"
        );
        self.check_fit(&theirs).map(|()| theirs)
    }

    /// Lets the cluster that invites read this one. Our API server then waits for our own certificate.
    pub fn join(&self, invitation: &Invitation, endpoints: &[String], validity: Duration) -> Result<Reply> {
        let _turn = self.pki.lock()?;
        let theirs = self.check_invitation(invitation)?.own.name;
        let (key, from) = self.introduction(endpoints)?;
        let certificate = self.admit(&theirs, &invitation.from, validity)?;
        let Invitation { token, from: Introduction { endpoints, authority, .. }, .. } = invitation.clone();
        let until = invitation.from.created()? + LIFETIME;
        let waiting = Some(Waiting { until, endpoints, authority, token, key, certificate: None });
        self.pki.stop_waiting_for(&theirs)?;
        self.pki.joined().put(&invitation.id(), &Joined { cluster: theirs.to_string(), at: self.now, waiting })?;
        let reply =
            Reply { to: theirs.to_string(), invitation: invitation.id(), from, certificate, proof: String::new() };
        Ok(Reply { proof: reply.proof_with(&invitation.token), ..reply })
    }

    /// Checks a reply to an invitation of ours. Returns the cluster that joins, and how we can read it.
    pub fn check_reply(&self, reply: &Reply) -> Result<(Facts, SharedRemote)> {
        let theirs = reply.from.check(self.now)?;
        let (own, from, to) = (&self.facts.own.name, &theirs.own.name, &reply.to);
        ensure!(to == own.as_str(), "it is meant for cluster {to:.40?}, and this is {own}: accept it there");
        let again = format!("begin again with `causeway clustermesh invite --to {from}`");
        let sent = self.pki.sent().get(&reply.invitation)?;
        let sent =
            sent.with_context(|| format!("it replies to an invitation that this host does not know: {again}"))?;
        let (token, key) = match sent.state {
            SentState::Open { token, key, .. } => (token, key),
            SentState::Accepted { at, .. } | SentState::Fetched { at } => {
                bail!("its invitation was used on {} already, and is valid once: {again}", date(at))
            }
            SentState::Withdrawn { at } => bail!("its invitation was withdrawn on {}: {again}", date(at)),
        };
        ensure!(sent.to == from.as_str(), "it comes from cluster {from}, and the invitation was for {}", sent.to);
        let written = date(sent.created);
        ensure!(self.now <= sent.created + LIFETIME, "its invitation is too old: it is of {written}; {again}");
        ensure!(reply.proof == reply.proof_with(&token), "it was changed after `join` wrote it: copy it again");
        self.check_fit(&theirs)?;
        let (certificate, ours) = (Path::new("certificate"), Path::new("of the invitation"));
        Pair::parse((certificate, reply.certificate.clone()), (ours, key.clone()), Purpose::Client, self.now)?;
        let Introduction { endpoints, authority, .. } = reply.from.clone();
        let remote = SharedRemote { endpoints, authority, certificate: reply.certificate.clone(), key };
        remote.check().map_err(anyhow::Error::msg)?;
        Ok((theirs, remote))
    }

    /// Lets the cluster that joins read this one. Its certificate then waits at our API server.
    pub fn accept(&self, reply: &Reply) -> Result<()> {
        let _turn = self.pki.lock()?;
        let theirs = self.check_reply(reply)?.0.own.name;
        let sent = self.pki.sent().get(&reply.invitation)?;
        let Some(sent @ Sent { state: SentState::Open { validity, .. }, .. }) = sent else { bail!("it is not open") };
        let state = SentState::Accepted { at: self.now, certificate: self.admit(&theirs, &reply.from, validity)? };
        self.pki.sent().put(&reply.invitation, &Sent { state, ..sent })
    }

    /// Whether the cluster that wrote a reply has fetched its certificate.
    pub fn is_fetched(&self, reply: &Reply) -> Result<bool> {
        Ok(matches!(self.pki.sent().get(&reply.invitation)?, Some(Sent { state: SentState::Fetched { .. }, .. })))
    }

    fn check_fit(&self, theirs: &Facts) -> Result<()> {
        let refusals = self.facts.refusals(theirs, &self.connected, Platform::Hosts);
        ensure!(refusals.is_empty(), "the clusters do not fit together:\n  - {}", refusals.join("\n  - "));
        Ok(())
    }

    /// A new private key, and the introduction with its request.
    fn introduction(&self, endpoints: &[String]) -> Result<(String, Introduction)> {
        let ((key, request), authority) = (authority::request()?, self.pki.server_authority()?);
        Ok((key, Introduction::new(&self.facts, endpoints, authority.certificate(), request, self.now)))
    }

    /// Makes a cluster a user, and signs its request.
    fn admit(&self, cluster: &ClusterName, from: &Introduction, validity: Duration) -> Result<String> {
        let clients = self.pki.authority(Pki::CLIENTS)?.valid_for(validity);
        self.pki.change_users(|users| Ok(clients.sign(&from.certificate_request, &users.admit(cluster))?))
    }
}

#[cfg(test)]
mod tests;
