//! An endpoint of this node, as a user names it on the command line.

use std::str::FromStr;

use anyhow::Result;
use api::{Endpoint, paths};

use crate::client::{Socket, encode};

/// A number, `NAMESPACE/NAME`, a name in the namespace `default`, or a form of the agent's API such as `container-id:ID`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EndpointName(String);

// === impl EndpointName ===

impl EndpointName {
    /// The endpoint's path in the agent's API.
    pub fn path(&self) -> String {
        format!("{}/{}", paths::ENDPOINT, encode(&self.0))
    }

    /// The endpoint's number. The agent is asked only if the user gave something else.
    pub async fn number(&self, socket: &Socket) -> Result<u16> {
        match self.0.parse() {
            Ok(number) => Ok(number),
            Err(_) => Ok(socket.get::<Endpoint>(&self.path()).await?.id),
        }
    }
}

impl FromStr for EndpointName {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let is_number = text.bytes().all(|byte| byte.is_ascii_digit());
        if is_number && text.parse::<u16>().is_err() {
            return Err("give an endpoint's number, up to 65535, or NAMESPACE/NAME".to_owned());
        }
        if is_number || text.contains(':') {
            return Ok(Self(text.to_owned()));
        }
        let (namespace, name) = text.split_once('/').unwrap_or(("default", text));
        Ok(Self(format!("pod-name:{namespace}:{name}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_is_named_as_commands_print_it() {
        for (text, id) in [
            ("7", "7"),
            ("shop/web", "pod-name:shop:web"),
            ("web", "pod-name:default:web"),
            ("pod-name:shop/web", "pod-name:shop/web"),
        ] {
            assert_eq!(text.parse(), Ok(EndpointName(id.to_owned())));
        }
        assert!("".parse::<EndpointName>().is_err() && "65536".parse::<EndpointName>().is_err());
    }
}
