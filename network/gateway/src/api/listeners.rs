//! The listeners of a Gateway and of its ListenerSets: which are valid, and which conflict.

use std::collections::BTreeMap;

use model::Protocol;
use serde_json::{Value, json};

use super::references::References;
use super::spec::{self, ClientValidationMode, Hostname};
use super::status::Fault;
use super::{GROUP, Meta, kind};
use crate::listener::Termination;
use crate::resources;

/// Reasons for which a listener is `Conflicted`.
const CONFLICTS: [&str; 2] = ["ProtocolConflict", "HostnameConflict"];
/// A listener of a set counts once for so many certificates, or for so many letters in their names and its host.
pub(super) const CERTIFICATES: usize = 2;
pub(super) const LETTERS: usize = 128;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Http,
    Https,
    TlsTerminated,
    TlsPassed,
    Tcp,
    Udp,
}

pub(super) struct Entry<'a> {
    /// The Gateway or the ListenerSet.
    pub(super) owner: &'a Meta,
    pub(super) spec: &'a spec::Listener,
    /// An error if it is not accepted, and so has no port.
    pub(super) mode: Result<Mode, Fault>,
    pub(super) kinds: Vec<&'static str>,
    /// If it ends TLS. With an error it keeps its host name, and refuses connections.
    pub(super) tls: Option<Result<Termination, Fault>>,
    unresolved: Option<Fault>,
    /// The hosts of each route, by its position.
    pub(super) routes: BTreeMap<usize, Vec<Option<String>>>,
}

impl Mode {
    fn of(spec: &spec::Listener) -> Result<Self, Fault> {
        let unsupported = |why: String| Err(Fault::new("UnsupportedProtocol", why));
        match (spec.protocol.as_str(), spec.tls.mode.as_deref().unwrap_or("Terminate")) {
            ("TCP" | "UDP", _) if spec.hostname.is_some() => {
                unsupported("TCP and UDP have no hostname: remove it".to_owned())
            }
            ("HTTP" | "TCP" | "UDP", _) if spec.tls != spec::ListenerTls::default() => {
                unsupported("tls needs the protocol HTTPS or TLS".to_owned())
            }
            ("HTTP", _) => Ok(Self::Http),
            ("HTTPS", "Terminate") => Ok(Self::Https),
            ("TLS", "Terminate") => Ok(Self::TlsTerminated),
            ("TLS", "Passthrough") => Ok(Self::TlsPassed),
            ("TCP", _) => Ok(Self::Tcp),
            ("UDP", _) => Ok(Self::Udp),
            ("HTTPS" | "TLS", mode) => {
                unsupported(format!("tls.mode: {mode:?} is not Terminate, nor Passthrough with TLS"))
            }
            (other, _) => unsupported(format!("the protocol {other:?} is none of HTTP, HTTPS, TLS, TCP and UDP")),
        }
    }

    fn kinds(self) -> &'static [&'static str] {
        match self {
            Self::Http | Self::Https => &[kind::HTTP, kind::GRPC],
            Self::TlsTerminated | Self::TlsPassed => &[kind::TLS],
            Self::Tcp => &[kind::TCP],
            Self::Udp => &[kind::UDP],
        }
    }

    pub(super) fn is_tls(self) -> bool {
        matches!(self, Self::Https | Self::TlsTerminated | Self::TlsPassed)
    }
}

impl<'a> Entry<'a> {
    pub(super) fn new(
        owner: &'a Meta,
        spec: &'a spec::Listener,
        gateway: (&Meta, &spec::Gateway),
        references: &References<'_>,
    ) -> Self {
        let mode = Mode::of(spec);
        let (possible, wanted) = (mode.as_ref().map_or(&[][..], |mode| mode.kinds()), &spec.allowed_routes.kinds);
        let is = |it: &spec::RouteKind, kind: &str| it.group.as_deref().unwrap_or(GROUP) == GROUP && it.kind == kind;
        let kinds =
            possible.iter().copied().filter(|kind| wanted.is_empty() || wanted.iter().any(|it| is(it, kind))).collect();
        let unresolved = wanted.iter().find(|it| !possible.iter().any(|kind| is(it, kind))).map(|it| {
            Fault::new(
                "InvalidRouteKinds",
                format!("allowedRoutes.kinds: the protocol {} has no {}", spec.protocol, it.kind),
            )
        });
        let mut entry = Self { owner, spec, mode, kinds, tls: None, unresolved, routes: BTreeMap::new() };
        if let Ok(Mode::Https | Mode::TlsTerminated) = entry.mode {
            entry.tls = Some(entry.termination(gateway, references));
        }
        entry
    }

    fn termination(
        &mut self,
        (meta, gateway): (&Meta, &spec::Gateway),
        references: &References<'_>,
    ) -> Result<Termination, Fault> {
        const INVALID: &str = "InvalidCertificateRef";
        let (frontend, mut clients) = (&gateway.tls.frontend, None);
        let of_port =
            frontend.per_port.iter().find(|it| it.port == self.port().0).map_or(&frontend.default, |it| &it.tls);
        if let Some(validation) = &of_port.validation {
            let (authorities, fault) =
                references.authorities(meta, &validation.ca_certificate_refs, "InvalidCACertificateKind");
            let lacking = Fault::new("NoValidCACertificate", fault.as_ref().map_or("", |it| &it.message));
            self.unresolved = fault.or(self.unresolved.take());
            clients = Some((
                authorities.ok_or(lacking)?,
                validation.mode != Some(ClientValidationMode::AllowInsecureFallback),
            ));
        }
        // One that is missing must not cost the hosts of the others their TLS.
        let (mut certificates, mut faults) = (Vec::new(), Vec::new());
        for to in &self.spec.tls.certificate_refs {
            match references.certificate(self.owner, to, INVALID) {
                Ok(name) => certificates.extend((!certificates.contains(&name)).then_some(name)),
                Err(fault) => faults.push(fault),
            }
        }
        faults.extend(certificates.is_empty().then(|| Fault::new(INVALID, "at least one is required")));
        let fault = faults.into_iter().next().map(|it| it.at("tls.certificateRefs"));
        self.unresolved = fault.clone().or(self.unresolved.take());
        match fault.filter(|_| certificates.is_empty()) {
            Some(fault) => Err(Fault::new("Invalid", fault.message)),
            None => Ok(Termination { certificates, offers_http2: false, clients }),
        }
    }

    pub(super) fn port(&self) -> (u16, Protocol) {
        (self.spec.port.get(), if self.spec.protocol == "UDP" { Protocol::Udp } else { Protocol::Tcp })
    }

    pub(super) fn hostname(&self) -> Option<&'a str> {
        self.spec.hostname.as_ref().map(Hostname::as_str)
    }

    /// What it takes of Envoy's memory to end TLS.
    pub(super) fn memory_of_tls(&self) -> usize {
        self.tls.iter().flatten().map(resources::memory_of_termination).sum()
    }

    /// Whether Envoy has the clear text, and so may begin TLS to a backend.
    pub(super) fn decrypts(&self) -> bool {
        matches!(self.mode, Ok(Mode::Http | Mode::Https | Mode::TlsTerminated))
    }

    /// Why it serves nothing.
    pub(super) fn fault(&self) -> Option<&Fault> {
        self.mode.as_ref().err().or(self.tls.as_ref().and_then(|tls| tls.as_ref().err()))
    }

    pub(super) fn refusal(&self) -> Option<&Fault> {
        self.fault().filter(|fault| fault.reason != "Invalid")
    }

    /// `pending` is why its Gateway is not programmed.
    pub(super) fn status(&self, pending: Option<&Fault>) -> Value {
        let at = |fault: Option<&Fault>| fault.cloned().map(|it| it.at(&format!("the listener {}", self.spec.name)));
        let (owner, conflict) = (self.owner, self.fault().filter(|fault| CONFLICTS.contains(&fault.reason)));
        let reason = conflict.map_or(if self.fault().is_some() { "Invalid" } else { "Pending" }, |it| it.reason);
        let unserved = self.fault().or(pending).map(|it| Fault::new(reason, &it.message));
        let conditions = [
            owner.unless("Accepted", at(self.refusal()).as_ref()),
            owner.unless("ResolvedRefs", at(self.unresolved.as_ref()).as_ref()),
            owner.unless("Programmed", unserved.as_ref()),
            match conflict {
                Some(Fault { reason, message }) => owner.condition("Conflicted", true, reason, message),
                None => owner.condition("Conflicted", false, "NoConflicts", ""),
            },
        ];
        let kinds: Vec<_> = self.kinds.iter().map(|kind| json!({"group": GROUP, "kind": kind})).collect();
        json!({"name": self.spec.name, "supportedKinds": kinds, "attachedRoutes": self.routes.len(), "conditions": conditions})
    }

    fn conflict_with(&self, other: &Self) -> Option<Fault> {
        let (own, theirs) =
            (*self.mode.as_ref().ok()?, *other.mode.as_ref().ok().filter(|_| self.port() == other.port())?);
        let fault = |reason, what: &str| {
            Fault::new(
                reason,
                format!("the listener {} of the {} has the same port, and {what}", other.spec.name, other.owner),
            )
        };
        match own == theirs || (own.is_tls() && theirs.is_tls()) {
            true => (self.hostname() == other.hostname()).then(|| fault(CONFLICTS[1], "the same hostname")),
            false => Some(fault(CONFLICTS[0], "another protocol")),
        }
    }
}

/// For how many ordinary listeners one counts.
pub(super) fn weight(listener: &spec::Listener) -> usize {
    let certificates = &listener.tls.certificate_refs;
    let host = listener.hostname.as_ref().map_or(0, |host| host.as_str().len());
    let letters = host + certificates.iter().map(|to| to.name.len()).sum::<usize>();
    certificates.len().div_ceil(CERTIFICATES).max(letters.div_ceil(LETTERS)).max(1)
}

/// Adds the listeners of one object. Those of earlier objects win. Where two of one object conflict, neither is served.
pub(super) fn merge<'a>(earlier: &mut Vec<Entry<'a>>, mut new: Vec<Entry<'a>>) {
    for entry in &mut new {
        earlier.iter().find_map(|other| entry.conflict_with(other)).into_iter().for_each(|it| entry.mode = Err(it));
    }
    let among_new = |(index, entry): (usize, &Entry<'a>)| {
        new.iter().enumerate().filter(|(at, _)| *at != index).find_map(|(_, other)| entry.conflict_with(other))
    };
    let faults: Vec<_> = new.iter().enumerate().map(among_new).collect();
    for (mut entry, fault) in new.into_iter().zip(faults) {
        fault.into_iter().for_each(|it| entry.mode = Err(it));
        earlier.push(entry);
    }
}
