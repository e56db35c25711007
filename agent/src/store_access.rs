//! Raises an alarm while anybody on the network can write to the cluster's store, and so give any pod any identity.
//!
//! A store does not report this itself. The agent derives it from the URLs that the store's members advertise, and from
//! whether the store asked the agent for credentials.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use kvstore::{Address, Backend, Client, EtcdConfig, Range};
use runtime::chain;
use statedb::Writer;
use tables::Alarm;

/// The alarm's name. It does not degrade the agent's status, because the setting may be intended, and health checks
/// that passed with an earlier version must still pass.
pub(crate) const ALARM: &str = "kvstore/open";

/// Time between two checks. Fixing the problem restarts the store and the agents anyway.
const LOOK: Duration = Duration::from_secs(300);
/// Time until the next check if the store refused to say whether it has users. Only a store with users refuses, and it
/// logs each such request.
const RARELY: Duration = Duration::from_secs(3600);
/// Time until the next check if the store does not answer.
const AGAIN: Duration = Duration::from_secs(5);

/// Error texts by which a store shows that it checks its clients' credentials.
const ASKED: [&str; 4] = ["permission denied", "user name is empty", "invalid auth token", "authentication failed"];

/// Keeps the alarm up to date. Runs until the future is dropped.
pub(crate) async fn follow(config: EtcdConfig, store: Arc<Client>, alarms: Writer<Alarm>) {
    loop {
        let pause = match look(&config, &store).await {
            Some(Entry::Open(url)) => {
                alarms.upsert(Alarm::notice(ALARM, message(&url)));
                LOOK
            }
            Some(entry) => {
                alarms.delete(&ALARM.into());
                if entry == Entry::Refused { RARELY } else { LOOK }
            }
            // Keep the alarm as it is.
            None => AGAIN,
        };
        runtime::sleep(pause).await;
    }
}

/// Who can write to a store.
#[derive(Debug, PartialEq, Eq)]
enum Entry {
    /// Everybody who can reach this URL.
    Open(String),
    /// Only clients with valid credentials.
    Closed,
    /// Only clients with valid credentials. The store did not answer our question either.
    Refused,
}

/// Checks who can write to the store; `None` if this cannot be found out.
async fn look(config: &EtcdConfig, store: &Client) -> Option<Entry> {
    let is_nobody = config.username.is_none() && config.cert_file.is_none();
    let asks = if is_nobody {
        // If a client without credentials can read, the store has no users.
        match store.range(Range::key(wire::heartbeat::KEY)).await {
            Ok(_) => false,
            Err(error) if is_refusal(&error) => true,
            Err(_) => return None,
        }
    } else {
        match kvstore::auth_status(config).await {
            Ok(status) => status.enabled,
            Err(error) if is_refusal(&error) => return Some(Entry::Refused),
            Err(_) => return None,
        }
    };
    if asks {
        return Some(Entry::Closed);
    }
    let members = kvstore::etcd_client(config).await.ok()?.member_list().await.ok()?;
    let advertised = members.members().iter().flat_map(|member| member.client_urls().iter().cloned());
    let open = config.endpoints.iter().cloned().chain(advertised).find(|url| is_open(config, url));
    Some(open.map_or(Entry::Closed, Entry::Open))
}

fn is_refusal(error: &dyn std::error::Error) -> bool {
    let text = chain(error);
    ASKED.iter().any(|refusal| text.contains(refusal))
}

/// Returns whether everybody can write at this URL of a store without users.
fn is_open(config: &EtcdConfig, url: &str) -> bool {
    let Address::Tcp { host, .. } = Address::of(url) else { return false };
    let is_local = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.to_canonical().is_loopback());
    let is_tls = url.starts_with("https://") || (!url.contains("://") && config.is_tls());
    // Over TLS, the store accepted our client without a certificate, so it accepts everybody.
    !is_local && (!is_tls || (config.is_tls() && config.cert_file.is_none()))
}

fn message(url: &str) -> String {
    let tls = url.replacen("http://", "https://", 1);
    format!(
        "anyone who can reach {url}, pods included, can write to the store and take any pod's identity: start it with \
         `causeway kvstore serve --listen-client-urls={tls} --cert-file=FILE --key-file=FILE --trusted-ca-file=FILE`, \
         and give agents and operators a certificate by etcd.config"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_is_open_where_strangers_reach_it_and_are_not_asked() {
        let plain = |endpoint: &str| EtcdConfig::insecure(endpoint);
        let tls = |cert: Option<&str>| EtcdConfig {
            endpoints: vec!["https://192.0.2.1:2379".to_owned()],
            trusted_ca_file: Some("ca.crt".into()),
            cert_file: cert.map(Into::into),
            ..EtcdConfig::default()
        };
        let check = |config: &EtcdConfig, url: &str, open: bool| assert_eq!(is_open(config, url), open, "{url}");
        let local = plain("http://127.0.0.1:2379");
        for url in ["http://127.0.0.1:2379", "http://[::1]:2379", "http://localhost:2379", "unix:///run/store.sock"] {
            check(&local, url, false);
        }
        // The agent beside the store connects over loopback. The member list shows the URLs that others can reach.
        for url in
            ["http://192.0.2.1:2379", "http://store.example:2379", "http://0.0.0.0:2379", "http://[2001:db8::1]:1"]
        {
            check(&local, url, true);
        }
        check(&local, "https://192.0.2.1:2379", false);
        check(&plain("192.0.2.1:2379"), "192.0.2.1:2379", true);
        check(&tls(Some("client.crt")), "https://192.0.2.1:2379", false);
        check(&tls(Some("client.crt")), "http://192.0.2.1:2379", true);
        check(&tls(None), "https://192.0.2.1:2379", true);
        assert!(
            message("http://192.0.2.1:1").contains("kvstore serve --listen-client-urls=https://192.0.2.1:1 --cert")
        );
    }
}
