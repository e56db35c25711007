//! The two files that people carry between clusters: an invitation, and the reply to it. Functions on text only.
//!
//! Fields that a later version adds are ignored, and are not part of the fingerprint.

mod introduction;
mod pasted;

use anyhow::{Context, Result, bail, ensure};
use certificates::authority::fingerprint;
use ring::hmac;
use runtime::yaml;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub use self::introduction::{Introduction, check_endpoints};

/// The size limit of a file. A cluster of 5,000 nodes with both address families needs half of it.
pub const MAX_BYTES: usize = 1 << 20;

const INVITATION: &str = "ClusterMeshInvitation";
const REPLY: &str = "ClusterMeshReply";

/// What `invite` prints.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Invitation {
    /// The cluster that is invited.
    pub to: String,
    /// With it the invited cluster fetches its certificate, once.
    pub token: String,
    /// The cluster that invites.
    pub from: Introduction,
}

/// What `join` prints.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Reply {
    /// The cluster that has invited.
    pub to: String,
    /// The id of its invitation.
    pub invitation: String,
    /// The cluster that joins.
    pub from: Introduction,
    /// The certificate for the request of the invitation.
    pub certificate: String,
    /// Shows that whoever wrote the other fields had the token.
    pub proof: String,
}

// === impl Invitation ===

impl Invitation {
    /// Parses the file.
    ///
    /// # Errors
    ///
    /// When it is no invitation.
    pub fn parse(text: &str) -> Result<Self> {
        parse(text, INVITATION)
    }

    /// The file.
    pub fn text(&self) -> Result<String> {
        let (from, to) = (&self.from.cluster_name, &self.to);
        let head = format!(
            "# Cluster {from} invites cluster {to} to a mesh.\n\
             # Valid once, for a day. Show it to nobody else.\n\
             # On the first host of {to}:\n\
             #   causeway clustermesh join FILE > reply\n"
        );
        Ok(format!("{head}kind: {INVITATION}\n{}", yaml::to_string(self)?))
    }

    /// Names the invitation without giving its token away.
    pub fn id(&self) -> String {
        id_of(&self.token)
    }

    /// What people compare.
    pub fn fingerprint(&self) -> String {
        readable(&content(&Self { from: self.from.of_first_version(), ..self.clone() }))
    }
}

// === impl Reply ===

impl Reply {
    /// Parses the file.
    ///
    /// # Errors
    ///
    /// When it is no reply.
    pub fn parse(text: &str) -> Result<Self> {
        parse(text, REPLY)
    }

    /// The file.
    pub fn text(&self) -> Result<String> {
        let (from, to) = (&self.from.cluster_name, &self.to);
        let head = format!(
            "# Cluster {from} replies to the invitation of cluster {to}.\n\
             # On the first host of {to}:\n\
             #   causeway clustermesh accept FILE\n"
        );
        Ok(format!("{head}kind: {REPLY}\n{}", yaml::to_string(self)?))
    }

    /// What people compare.
    pub fn fingerprint(&self) -> String {
        readable(&content(&Self { from: self.from.of_first_version(), ..self.clone() }))
    }

    /// The right value of the field `proof`.
    pub(crate) fn proof_with(&self, token: &str) -> String {
        let content = content(&Self { from: self.from.of_first_version(), proof: String::new(), ..self.clone() });
        fingerprint(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, token.as_bytes()), content.as_bytes()).as_ref())
    }
}

/// The id of the invitation with this token.
pub(crate) fn id_of(token: &str) -> String {
    fingerprint(token.as_bytes())[..32].to_owned()
}

fn parse<T: DeserializeOwned>(text: &str, kind: &str) -> Result<T> {
    #[derive(Deserialize)]
    struct Head {
        kind: Option<String>,
    }
    ensure!(text.len() <= MAX_BYTES, "it has more than {MAX_BYTES} bytes: is it the right file?");
    let command = if kind == REPLY { "join" } else { "invite" };
    let other = || format!("it is not what `causeway clustermesh {command}` prints");
    ensure!(!text.trim().is_empty(), "it is empty: did `causeway clustermesh {command}` fail?");
    let found = pasted::files(text, kind);
    ensure!(found.len() < 2, "it has {} lines `kind: {kind}`: keep only the one that is meant", found.len());
    if let Some(file) = found.first() {
        // A tool may have sorted the keys, so that `kind` is not the first.
        return yaml::from_str(file)
            .or_else(|error| yaml::from_str(text).or(Err(error)))
            .with_context(|| format!("{}; was it cut off or wrapped? Send it as an attachment", other()));
    }
    let pasted = [INVITATION, REPLY].into_iter().find(|kind| !pasted::files(text, kind).is_empty());
    let head = pasted.map_or_else(|| yaml::from_str(text), |kind| Ok(Head { kind: Some(kind.to_owned()) }));
    match head.with_context(other)?.kind.as_deref() {
        Some(found) if found == kind => yaml::from_str(text).with_context(other),
        Some(INVITATION) => bail!("it is an invitation: give it to `causeway clustermesh join` in the invited cluster"),
        Some(REPLY) => bail!("it is a reply: give it to `causeway clustermesh accept` in the cluster that has invited"),
        _ => bail!("{}: it has no line `kind: {kind}`", other()),
    }
}

/// The fields of a file without blanks and line ends, which editors and mail programs change.
fn content(file: &impl Serialize) -> String {
    let json = serde_json::to_string(file).expect("texts and numbers are always JSON");
    json.replace("\\n", "").replace("\\r", "").replace(' ', "")
}

/// 128 bits of a hash, in groups that can be read aloud.
fn readable(content: &str) -> String {
    let digits = fingerprint(content.as_bytes());
    (0..8).map(|group| &digits[4 * group..][..4]).collect::<Vec<_>>().join("-")
}
