//! The part of etcdctl that the demo uses, for machines without it. Prints what etcdctl prints.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, bail};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use etcd_client::{
    Certificate, Client, ConnectOptions, DeleteOptions, GetOptions, GetResponse, Identity, KeyValue, TlsOptions,
};
use serde_json::json;

use super::Endpoint;

/// A command line: its words, and its flags.
struct CommandLine<'a> {
    words: Vec<&'a str>,
    flags: Vec<&'a str>,
}

// === impl Endpoint ===

impl Endpoint<'_> {
    /// Connects from the calling thread's namespace, and answers.
    pub(super) fn ask_client(&self, words: &[&str]) -> Result<String> {
        let command = CommandLine::new(words);
        let mut options = ConnectOptions::new().with_connect_timeout(self.timeout).with_timeout(self.timeout);
        if let Some([ca, cert, key]) = &self.files {
            let read = |file: &PathBuf| fs::read(file).with_context(|| format!("read {}", file.display()));
            let tls = TlsOptions::new().ca_certificate(Certificate::from_pem(read(ca)?));
            options = options.with_tls(tls.identity(Identity::from_pem(read(cert)?, read(key)?)));
        }
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let answer = async {
            let client = Client::connect([self.url], Some(options)).await?;
            command.answer(client).await
        };
        runtime.block_on(answer).with_context(|| format!("ask {}: {}", self.url, words.join(" ")))
    }
}

// === impl CommandLine ===

impl<'a> CommandLine<'a> {
    fn new(words: &[&'a str]) -> Self {
        let (flags, words) = words.iter().copied().partition(|word| word.starts_with("--"));
        Self { words, flags }
    }

    fn has(&self, flag: &str) -> bool {
        self.flags.contains(&flag)
    }

    async fn answer(&self, mut client: Client) -> Result<String> {
        let lease = |id: &str| i64::from_str_radix(id, 16).with_context(|| format!("{id:?} is no lease"));
        Ok(match self.words[..] {
            ["endpoint", "health"] => {
                client.get("health", None).await?;
                "healthy\n".to_owned()
            }
            ["get", key] => self.show(&client.get(key, Some(self.range())).await?)?,
            ["get", key, revision] if self.has("--rev") => {
                let at = self.range().with_revision(revision.parse()?);
                self.show(&client.get(key, Some(at)).await?)?
            }
            ["put", key, value] => {
                client.put(key, value, None).await?;
                "OK\n".to_owned()
            }
            ["del", key] => {
                let options = DeleteOptions::new();
                let options = if self.has("--prefix") { options.with_prefix() } else { options };
                format!("{}\n", client.delete(key, Some(options)).await?.deleted())
            }
            ["compact", revision] => {
                client.compact(revision.parse()?, None).await?;
                format!("compacted revision {revision}\n")
            }
            ["lease", "list"] => {
                client.leases().await?.leases().iter().map(|lease| format!("{:x}\n", lease.id())).collect()
            }
            ["lease", "revoke", id] => {
                client.lease_revoke(lease(id)?).await?;
                format!("lease {id} revoked\n")
            }
            ["lease", "timetolive", id] => {
                let told = client.lease_time_to_live(lease(id)?, None).await?;
                format!("lease {id} granted with TTL({}s), remaining({}s)\n", told.granted_ttl(), told.ttl())
            }
            _ => bail!("only etcdctl can do this: apt-get install etcd-client"),
        })
    }

    fn range(&self) -> GetOptions {
        let options = GetOptions::new();
        let options = if self.has("--prefix") { options.with_prefix() } else { options };
        if self.has("--keys-only") { options.with_keys_only() } else { options }
    }

    fn show(&self, found: &GetResponse) -> Result<String> {
        if self.has("--write-out=json") {
            let header = found.header().context("an answer has a header")?;
            let kvs: Vec<_> = found.kvs().iter().map(pair).collect();
            let header = json!({"cluster_id": header.cluster_id(), "revision": header.revision()});
            return Ok(json!({"header": header, "kvs": kvs, "count": found.count()}).to_string());
        }
        let line = |kv: &KeyValue| {
            let (key, value) = (String::from_utf8_lossy(kv.key()), String::from_utf8_lossy(kv.value()));
            match () {
                () if self.has("--keys-only") => format!("{key}\n\n"),
                () if self.has("--print-value-only") => format!("{value}\n"),
                () => format!("{key}\n{value}\n"),
            }
        };
        Ok(found.kvs().iter().map(line).collect())
    }
}

fn pair(kv: &KeyValue) -> serde_json::Value {
    json!({
        "key": STANDARD.encode(kv.key()), "value": STANDARD.encode(kv.value()), "lease": kv.lease(),
        "create_revision": kv.create_revision(), "mod_revision": kv.mod_revision(), "version": kv.version(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_may_stand_anywhere_and_what_is_not_understood_is_no_answer() {
        let command = CommandLine::new(&["get", "--prefix", "cilium/", "--keys-only"]);
        assert_eq!(command.words, ["get", "cilium/"]);
        assert!(command.has("--prefix") && command.has("--keys-only") && !command.has("--write-out=json"));
    }
}
