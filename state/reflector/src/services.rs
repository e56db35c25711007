//! `services/v1/<cluster>/` to table `global-services`.

use std::net::IpAddr;
use std::sync::Arc;

use model::{ClusterId, ClusterName, L3n4Addr, PortProto};
use tables::RemoteService;

use crate::{Admitted, ClaimValidator, Decoded, KeyError, Mark, Shared};

impl Shared for RemoteService {
    const RESOURCE: &'static str = "services";

    fn prefix(source: wire::Source<'_>, cluster: &ClusterName) -> String {
        wire::service::prefix(source, cluster)
    }

    fn read(key: &str, name: &str, value: &[u8]) -> Result<Decoded<Self>, KeyError> {
        let service = wire::service::decode(key, name, value)?;
        Ok(match service.shared {
            true => Decoded::Row(Self { service: Arc::new(service) }),
            false => Decoded::Absent,
        })
    }

    fn cluster_id(&self) -> Option<ClusterId> {
        Some(self.service.cluster_id)
    }

    fn admit(self, validator: &dyn ClaimValidator) -> Admitted<Self> {
        let (service, left_out) = validator.service(Arc::unwrap_or_clone(self.service))?;
        Ok((Self { service: Arc::new(service) }, left_out))
    }

    /// Only new backends: for a deleted one the datapath reports just its number.
    fn marks(before: Option<&Self>, after: Option<&Self>) -> Vec<Mark> {
        let Some(after) = after else { return Vec::new() };
        let known = |ip: &IpAddr| before.is_some_and(|before| before.service.backends.contains_key(ip));
        let new = after.service.backends.iter().filter(|(ip, _)| !known(ip));
        let at = |ip: &IpAddr, port: &PortProto| Mark::Backend(L3n4Addr::new(*ip, port.port, port.proto));
        new.flat_map(|(ip, ports)| ports.values().map(|port| at(ip, port)).collect::<Vec<_>>()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Decode, SharedDecode};

    #[test]
    fn an_unshared_service_is_as_good_as_absent() {
        fn check(value: &str, expect: &str) {
            let decode = SharedDecode::<RemoteService> {
                cluster: "west".parse().unwrap(),
                cluster_id: ClusterId::try_new(2).unwrap(),
                validator: None,
                kind: Default::default(),
            };
            let got = match decode.decode("k", "ns/s", &crate::core::tests::kv("k", value, 1)) {
                Ok(Decoded::Row(_)) => "row".to_owned(),
                Ok(Decoded::Absent) => "absent".to_owned(),
                Err(error) => error.to_string(),
            };
            assert_eq!(got, expect, "{value}");
        }
        let of = |cluster: &str, id: u32, shared: bool| {
            format!(r#"{{"cluster":"{cluster}","namespace":"ns","name":"s","shared":{shared},"clusterID":{id}}}"#)
        };
        check(&of("west", 2, true), "row");
        check(&of("west", 2, false), "absent");
        check(&of("east", 2, true), "k: cluster: east is not west");
        check(&of("west", 0, true), "k: clusterID: 0 is not that of west: 2");
    }
}
