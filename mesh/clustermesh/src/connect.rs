//! Connections to remote stores.
//!
//! Clusters behind one mirror have the same address and the same certificate, so one connection serves them all; rate limits
//! are per cluster. When a connection fails one of them, no other cluster joins it any more, and that cluster gets a new one:
//! several stores may be behind one address.

use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use kvstore::{Client, Etcd, EtcdConfig};
use parking_lot::Mutex;

use crate::ConnectionError;

/// Makes the connection to a remote store.
pub type Connect =
    Arc<dyn Fn(EtcdConfig) -> Pin<Box<dyn Future<Output = Result<Connection, ConnectionError>> + Send>> + Send + Sync>;

/// A connection as one cluster has it.
pub struct Connection {
    /// Asks the store.
    pub client: Arc<Client>,
    /// `None` for a store in memory.
    etcd: Option<Arc<Etcd>>,
    given_up: Arc<AtomicBool>,
}

/// A connection that clusters with the same configuration share.
struct Open {
    config: EtcdConfig,
    etcd: Weak<Etcd>,
    given_up: Arc<AtomicBool>,
}

/// Connections to etcd that refuse answers of another cluster, with the rates and keep-alive times of our own store.
pub fn etcd_connector(store: kvstore::Options) -> Connect {
    let open: Arc<Mutex<Vec<Open>>> = Arc::default();
    Arc::new(move |config| {
        let connection = join(&mut open.lock(), &store, config);
        Box::pin(std::future::ready(connection))
    })
}

fn join(open: &mut Vec<Open>, store: &kvstore::Options, config: EtcdConfig) -> Result<Connection, ConnectionError> {
    open.retain(|open| open.etcd.strong_count() > 0 && !open.given_up.load(Ordering::Relaxed));
    let known = open.iter().find(|open| open.config == config);
    let (etcd, given_up) = match known.and_then(|open| Some((open.etcd.upgrade()?, Arc::clone(&open.given_up)))) {
        Some(known) => known,
        None => {
            let etcd = Etcd::connect(&store.with_keep_alive(config.clone()), true);
            let etcd = Arc::new(etcd.map_err(|error| {
                let source = std::error::Error::source(&error).map(|source| format!(": {source}"));
                ConnectionError::Setup(format!("{error}{}", source.unwrap_or_default()))
            })?);
            let given_up = Arc::default();
            open.push(Open { config, etcd: Arc::downgrade(&etcd), given_up: Arc::clone(&given_up) });
            (etcd, given_up)
        }
    };
    Ok(Connection { client: Client::new(etcd.clone(), store.remote_client_options()), etcd: Some(etcd), given_up })
}

// === impl Connection ===

impl Connection {
    /// Drops all answers of a server for whose names `refusal` has a reason. Clusters that share a connection each check it.
    pub(crate) fn check_names(&self, refusal: impl Fn(&[String]) -> Option<String> + Send + Sync + 'static) {
        if let Some(etcd) = self.etcd.clone() {
            self.client.check_server(move || refusal(&etcd.server_names()?));
        }
    }

    /// Keeps other clusters from joining this connection.
    pub(crate) fn give_up(&self) {
        self.given_up.store(true, Ordering::Relaxed);
    }
}

impl From<Arc<Client>> for Connection {
    fn from(client: Arc<Client>) -> Self {
        Self { client, etcd: None, given_up: Arc::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn clusters_behind_one_mirror_share_a_connection_until_one_gives_it_up() {
        let store = kvstore::Options::parse("etcd.address=http://127.0.0.1:1").unwrap();
        let mut open = Vec::new();
        let mut connect = |port: u16| {
            let config = EtcdConfig::insecure(format!("http://127.0.0.1:{port}"));
            let connection = join(&mut open, &store, config).unwrap();
            (connection, open.len())
        };
        let (first, _) = connect(2);
        let (second, count) = connect(2);
        assert!(Arc::ptr_eq(&first.given_up, &second.given_up), "one connection");
        assert_eq!((count, connect(3).1), (1, 2), "another store has another");
        second.give_up();
        let (third, count) = connect(2);
        assert!(!Arc::ptr_eq(&first.given_up, &third.given_up));
        assert_eq!(count, 1, "what was given up, or left by all, is forgotten");
    }
}
