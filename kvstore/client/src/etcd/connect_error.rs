//! Why a connection cannot be set up.

use crate::ConfigError;

#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    #[error("etcd client configuration is not usable")]
    Config(#[from] ConfigError),
    #[error("cannot set up the connection to {endpoints:?}")]
    Setup {
        endpoints: Vec<String>,
        #[source]
        source: etcd_client::Error,
    },
}
