//! Which requests a route is for, and what it does with them. All text is literal, and known to be acceptable to Envoy.

use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use model::{HttpPattern, PathMatch};

use super::{Cluster, Weighted};

#[derive(Debug, Clone)]
pub(crate) struct Route {
    pub(crate) matches: Match,
    pub(crate) action: Action,
    pub(crate) handling: Arc<Handling>,
    /// The number of the object that has asked for it.
    pub(crate) owner: usize,
}

#[derive(Debug, Clone, PartialEq, Hash)]
pub(crate) struct Match {
    pub(crate) path: PathMatch,
    pub(crate) headers: Vec<Condition>,
    pub(crate) query: Vec<Condition>,
    pub(crate) only_grpc: bool,
}

#[derive(Debug, Clone, PartialEq, Hash)]
pub(crate) struct Condition {
    pub(crate) name: String,
    pub(crate) value: Comparison,
}

#[derive(Debug, Clone, PartialEq, Hash)]
pub(crate) enum Comparison {
    Exact(String),
    Prefix(&'static str),
    Expression(HttpPattern),
}

#[derive(Debug, Clone, Hash)]
pub(crate) enum Action {
    Forward {
        /// At least one has a cluster.
        backends: Vec<Weighted>,
        /// Each with the millionths of the requests that it gets.
        mirrors: Vec<(Cluster, u32)>,
        /// The status for the shares that fail.
        failure: u16,
    },
    Redirect(Redirect),
    ToHttps,
    Respond(u16),
}

#[derive(Debug, Clone, PartialEq, Hash)]
pub(crate) struct Redirect {
    pub(crate) scheme: Option<String>,
    pub(crate) host: Option<String>,
    pub(crate) port: Option<u16>,
    pub(crate) path: Option<NewPath>,
    /// Envoy's name of the status.
    pub(crate) status: &'static str,
}

#[derive(Debug, Clone, PartialEq, Hash)]
pub(crate) enum NewPath {
    Whole(String),
    /// In place of the prefix that has matched; without a slash at the end.
    Prefix(String),
}

#[derive(Debug, Clone, Default, PartialEq, Hash)]
pub(crate) struct Handling {
    /// For all attempts, and for each. Zero for none.
    pub(crate) timeout: Duration,
    pub(crate) attempt_timeout: Duration,
    pub(crate) retry: Option<Retry>,
    pub(crate) changes: Changes,
    pub(crate) path: Option<NewPath>,
    pub(crate) cors: Option<Cors>,
}

#[derive(Debug, Clone, PartialEq, Hash)]
pub(crate) struct Retry {
    pub(crate) count: u32,
    pub(crate) statuses: Vec<u16>,
    /// Zero for Envoy's default.
    pub(crate) backoff: Duration,
}

/// What may differ between the backends of a route.
#[derive(Debug, Clone, Default, PartialEq, Hash)]
pub(crate) struct Changes {
    pub(crate) request: Headers,
    pub(crate) response: Headers,
    pub(crate) host: Option<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Hash)]
pub(crate) struct Headers {
    pub(crate) set: Vec<(String, String)>,
    pub(crate) add: Vec<(String, String)>,
    pub(crate) remove: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Hash)]
pub(crate) struct Cors {
    /// A star stands for any part of a host.
    pub(crate) origins: Vec<String>,
    pub(crate) methods: Vec<String>,
    pub(crate) headers: Vec<String>,
    pub(crate) exposed: Vec<String>,
    pub(crate) max_age: u32,
    pub(crate) allows_credentials: bool,
}

impl Match {
    pub(crate) fn path(path: PathMatch) -> Self {
        Self { path, headers: Vec::new(), query: Vec::new(), only_grpc: false }
    }

    pub(crate) fn all() -> Self {
        Self::path(PathMatch::Prefix(String::new()))
    }

    /// About how many instructions its expressions compile to.
    pub(crate) fn instructions(&self) -> usize {
        let of_path = if let PathMatch::Expression(pattern) = &self.path { pattern.size() } else { 0 };
        let size = |it: &Condition| if let Comparison::Expression(pattern) = &it.value { pattern.size() } else { 0 };
        self.headers.iter().chain(&self.query).map(size).fold(of_path, usize::saturating_add)
    }
}

impl Hash for Route {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let Self { matches, action, handling, owner: _ } = self;
        (matches, action, handling).hash(state);
    }
}
