//! Errors in the format of the CNI specification: code, message and details.

use std::io;

use serde_json::json;

/// Why a call failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("CNI version {version} is not supported; supported are {}", crate::result::SUPPORTED.join(", "))]
    Version { version: String },
    #[error("CNI version {version} has no {command}, which came with 1.1.0")]
    Command { version: String, command: &'static str },
    #[error("environment variable {name} {rule}")]
    Environment { name: &'static str, rule: &'static str },
    /// An argument in `CNI_ARGS` is invalid.
    #[error("environment variable CNI_ARGS: {name}: {rule}")]
    Argument { name: &'static str, rule: String },
    #[error("{what}")]
    Io { what: &'static str, source: io::Error },
    #[error("the network configuration is not valid JSON of the expected types")]
    Configuration(#[source] serde_json::Error),
    #[error("the network configuration is not usable: {0}")]
    Unusable(String),
    #[error("the agent does not answer at {path}")]
    NoAgent { path: String, source: io::Error },
    #[error("the agent's answer to {request} cannot be read: {rule}")]
    Answer { request: String, rule: String },
    /// The agent answered with an error; the message is the agent's.
    #[error("{message}")]
    Refused { status: u16, message: String },
    #[error("{what}")]
    Network { what: String, source: netlink::Error },
    #[error("{0}")]
    Check(String),
    /// The answer to STATUS when no pod can be added.
    #[error(transparent)]
    Unavailable(Box<Self>),
    /// The answer to STATUS when no pod can be added, and existing pods may have lost their network.
    #[error(transparent)]
    Limited(Box<Self>),
}

impl Error {
    /// Returns the CNI error code. Codes from 100 on are this plugin's own.
    fn code(&self) -> u32 {
        match self {
            Self::Version { .. } | Self::Command { .. } => 1,
            Self::Environment { .. } | Self::Argument { .. } => 4,
            Self::Io { .. } => 5,
            Self::Configuration(_) | Self::Answer { .. } => 6,
            Self::Unusable(_) => 7,
            // Code 11 means "try again later": the agent is restarting, or the store does not answer.
            Self::NoAgent { .. } | Self::Refused { status: 500.., .. } => 11,
            Self::Unavailable(_) => 50,
            Self::Limited(_) => 51,
            Self::Refused { .. } => 100,
            Self::Network { .. } => 101,
            Self::Check(_) => 102,
        }
    }

    /// Formats the error as the JSON that the runtime reads from standard output.
    pub(crate) fn to_json(&self, version: &str) -> String {
        let mut details = Vec::new();
        let mut source = std::error::Error::source(self);
        while let Some(cause) = source {
            details.push(cause.to_string());
            source = cause.source();
        }
        let (code, message) = (self.code(), self.to_string());
        json!({"cniVersion": version, "code": code, "msg": message, "details": details.join(": ")}).to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_carry_the_specification_s_codes() {
        let missing = io::Error::from(io::ErrorKind::NotFound);
        let text = Error::NoAgent { path: "/x.sock".into(), source: missing }.to_json("1.0.0");
        let expected = r#"{"cniVersion":"1.0.0","code":11,"details":"entity not found","msg":"the agent does not answer at /x.sock"}"#;
        assert_eq!(text, expected);
        let later = Error::Refused { status: 503, message: "no identity".into() };
        assert_eq!(later.code(), 11);
        assert_eq!(Error::Refused { status: 409, message: String::new() }.code(), 100);
        let status = Error::Unavailable(Box::new(later)).to_json("1.1.0");
        assert_eq!(status, r#"{"cniVersion":"1.1.0","code":50,"details":"","msg":"no identity"}"#);
    }
}
