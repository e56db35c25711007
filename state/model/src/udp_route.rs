//! A port of UDP of a Gateway's Service, and the Services whose backends get its datagrams.

use std::fmt;
use std::str::FromStr;

use crate::ServiceName;

/// As text: `edge/gateway:53 dns/old:53=90 dns/new:5353=10`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UdpRoute {
    pub service: ServiceName,
    pub port: u16,
    /// Each with its port and its weight.
    pub backends: Vec<(ServiceName, u16, u32)>,
}

impl UdpRoute {
    /// Where a CiliumClusterwideEnvoyConfig has it. On a Service, anybody could lead to the pods of another namespace.
    pub const ANNOTATION: &'static str = "causeway/udp-route";
}

impl fmt::Display for UdpRoute {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.service, self.port)?;
        self.backends.iter().try_for_each(|(service, port, weight)| write!(f, " {service}:{port}={weight}"))
    }
}

impl FromStr for UdpRoute {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let port =
            |word: &str| word.split_once(':').and_then(|(name, port)| Some((name.parse().ok()?, port.parse().ok()?)));
        let backend = |word: &str| {
            let (named, weight) = word.split_once('=')?;
            port(named).zip(weight.parse().ok()).map(|((service, port), weight)| (service, port, weight))
        };
        let mut words = text.split(' ');
        let parsed = words.next().and_then(port).zip(words.map(backend).collect());
        let ((service, port), backends) =
            parsed.ok_or("expected NAMESPACE/NAME:PORT, then NAMESPACE/NAME:PORT=WEIGHT for each backend")?;
        Ok(Self { service, port, backends })
    }
}
