//! The API server's side of the protocol: it hands out the certificates that `accept` has signed, and renews them.

use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::Result;
use certificates::Details;

use crate::Pki;
use crate::files::id_of;
use crate::protocol::{Outcome, Request, Response, fingerprint_of};
use crate::records::{LIFETIME, Sent, SentState, date};

/// Answers other clusters from the files of this host.
#[derive(Debug, Clone)]
pub struct Service(pub Pki);

// === impl Service ===

impl Service {
    /// Answers a request. `client` is the certificate that the TLS handshake has verified, if any.
    pub fn answer(&self, request: &[u8], client: Option<&[u8]>, now: SystemTime) -> Vec<u8> {
        let outcome = match serde_json::from_slice(request) {
            Ok(Request::Look { token }) => self.look(&token, now),
            Ok(Request::Fetch { token }) => self.fetch(&token, now),
            Ok(Request::Renew { request, trusts }) => self.renew(&request, &trusts, client.and_then(Details::of), now),
            Err(_) => Ok(refused("the request is not understood: do both clusters run the same version?")),
        };
        let outcome = outcome.unwrap_or_else(|error| {
            tracing::warn!(error = format!("{error:#}"), "cannot answer another cluster's request for a certificate");
            Outcome::Failed
        });
        let time = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        serde_json::to_vec(&Response { time, outcome }).expect("texts and numbers are always JSON")
    }

    fn look(&self, token: &str, now: SystemTime) -> Result<Outcome> {
        let Some(sent) = self.0.sent().get(&id_of(token))? else { return Ok(refused("it knows no such invitation")) };
        Ok(match sent.state {
            SentState::Fetched { at } => refused(&format!("the invitation was used on {} already", date(at))),
            SentState::Withdrawn { at } => refused(&format!("the invitation was withdrawn on {}", date(at))),
            _ if now > sent.created + LIFETIME => {
                refused(&format!("the invitation is too old: it was written on {}", date(sent.created)))
            }
            SentState::Accepted { at, .. } => refused(&format!("a reply was accepted on {} already", date(at))),
            SentState::Open { .. } => Outcome::Open,
        })
    }

    fn fetch(&self, token: &str, now: SystemTime) -> Result<Outcome> {
        let (id, records) = (id_of(token), self.0.sent());
        // Strangers must not be able to hold the lock.
        let _turn = records.get(&id)?.map(|_| self.0.lock()).transpose()?;
        match records.get(&id)? {
            Some(Sent { to, created, state: SentState::Accepted { certificate, .. } }) if now <= created + LIFETIME => {
                let authority = self.0.server_authority()?.certificate().to_owned();
                tracing::info!(cluster = to, "another cluster fetches its certificate");
                records.put(&id, &Sent { to, created, state: SentState::Fetched { at: now } })?;
                Ok(Outcome::Granted { certificate: Some(certificate), authority })
            }
            _ => self.look(token, now),
        }
    }

    fn renew(&self, request: &str, trusts: &str, shown: Option<Details>, now: SystemTime) -> Result<Outcome> {
        let Some(shown) = shown else { return Ok(refused("a renewal needs the present certificate")) };
        let (_turn, user) = (self.0.lock()?, &shown.common_name);
        if !self.0.users()?.names().any(|name| name == user) {
            return Ok(refused(&format!("the access of {user} has ended")));
        }
        let clients = self.0.authority(Pki::CLIENTS)?.valid_for(shown.validity());
        let authority = self.0.server_authority()?.certificate().to_owned();
        let is_of_current_authority = clients.has_issued(&shown.pem());
        if is_of_current_authority && trusts == fingerprint_of(&authority) {
            self.0.note_up_to_date(user)?;
        }
        if is_of_current_authority && !shown.is_due(now) {
            return Ok(Outcome::Granted { certificate: None, authority });
        }
        let Ok(certificate) = clients.sign(request, user) else { return Ok(refused("the request cannot be signed")) };
        tracing::info!(user, "renewed the certificate of another cluster");
        Ok(Outcome::Granted { certificate: Some(certificate), authority })
    }
}

fn refused(why: &str) -> Outcome {
    Outcome::Refused(why.to_owned())
}
