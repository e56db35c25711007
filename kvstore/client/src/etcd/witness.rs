//! Carries what one member of our store knows to another, which may find from it that it must stop. etcd has no such call.

use bytes::Bytes;
use prost::Message;
use tonic::{Request, Status, client::Grpc, codegen::http::uri::PathAndQuery, transport::Channel};
use tonic_prost::ProstCodec;

use super::{connect_error::ConnectError, connector::Connector};
use crate::config::EtcdConfig;

/// What a member knows of its store. The default says nothing, and so only asks.
#[derive(Clone, PartialEq, Message)]
pub struct Statement {
    /// Only members understand it.
    #[prost(bytes = "bytes", optional, tag = "1")]
    witness: Option<Bytes>,
    /// Those of the machines that should hear it.
    #[prost(string, repeated, tag = "2")]
    pub peer_urls: Vec<String>,
}

impl Statement {
    /// Whether it is the answer of a member that stops. [`peer_urls`](Self::peer_urls) then has all its other members.
    pub fn is_last(&self) -> bool {
        self.witness.is_none()
    }
}

/// A connection to one member, with the certificate of root.
pub struct Witness(Grpc<Channel>);

impl Witness {
    /// It does not wait for the member.
    ///
    /// # Errors
    /// When the configuration is not usable.
    pub fn connect(config: &EtcdConfig) -> Result<Self, ConnectError> {
        Ok(Self(Grpc::new(Connector::new(config)?.channel())))
    }

    /// Gives the member a statement, and returns its own.
    ///
    /// # Errors
    /// When it does not answer, or is of a release without this call.
    pub async fn exchange(&mut self, statement: Statement) -> Result<Statement, Status> {
        self.0.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
        let path = PathAndQuery::from_static("/causeway.v1.Witness/Exchange");
        Ok(self.0.unary(Request::new(statement), path, ProstCodec::default()).await?.into_inner())
    }
}
