//! `endpointslices/v1/<cluster>/` to table `remote-slices`.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use model::{ClusterId, ClusterName};
use tables::RemoteSlice;

use crate::{Admitted, BrokenRule, ClaimValidator, Decoded, KeyError, Mark, Shared};

impl Shared for RemoteSlice {
    const RESOURCE: &'static str = "endpointslices";

    fn prefix(source: wire::Source<'_>, cluster: &ClusterName) -> String {
        wire::endpoint_slice::prefix(source, cluster)
    }

    fn read(key: &str, name: &str, value: &[u8]) -> Result<Decoded<Self>, KeyError> {
        let slice = wire::endpoint_slice::decode(key, name, value)?;
        if slice.service().is_none() {
            return Err(BrokenRule::NoService.of(key));
        }
        Ok(Decoded::Row(Self { slice: Arc::new(slice) }))
    }

    fn cluster_id(&self) -> Option<ClusterId> {
        Some(self.slice.cluster_id)
    }

    fn admit(self, validator: &dyn ClaimValidator) -> Admitted<Self> {
        let (slice, left_out) = validator.slice(Arc::unwrap_or_clone(self.slice))?;
        Ok((Self { slice: Arc::new(slice) }, left_out))
    }

    /// Only new backends: for a deleted one the datapath reports just its number.
    fn marks(before: Option<&Self>, after: Option<&Self>) -> Vec<Mark> {
        let Some(after) = after else { return Vec::new() };
        let endpoints = before.into_iter().flat_map(|before| &before.slice.endpoints);
        let known: BTreeSet<&IpAddr> = endpoints.flat_map(|endpoint| &endpoint.addresses).collect();
        let backends = after.slice.to_backends().into_iter().map(|backend| backend.addr);
        backends.filter(|addr| !known.contains(&addr.ip)).map(Mark::Backend).collect()
    }
}

#[cfg(test)]
mod tests {
    use model::EndpointSlice;

    use super::*;
    use crate::{Decode, SharedDecode};

    #[test]
    fn a_slice_is_of_its_cluster_and_names_a_service() {
        fn check(change: impl Fn(&mut EndpointSlice), expect: &str) {
            let mut slice = EndpointSlice {
                cluster: "west".parse().unwrap(),
                cluster_id: ClusterId::try_new(2).unwrap(),
                name: "ns/s".parse().unwrap(),
                labels: [(model::SERVICE_NAME.to_owned(), "cart".to_owned())].into(),
                annotations: [].into(),
                family: model::IpFamily::Ipv4,
                endpoints: Vec::new(),
                ports: Vec::new(),
            };
            change(&mut slice);
            let decode = SharedDecode::<RemoteSlice> {
                cluster: "west".parse().unwrap(),
                cluster_id: ClusterId::try_new(2).unwrap(),
                validator: None,
                kind: Default::default(),
            };
            let mut kv = crate::core::tests::kv("k", "", 1);
            kv.value = wire::endpoint_slice::encode(&slice).into();
            let got = match decode.decode("k", "ns/s", &kv) {
                Ok(Decoded::Row(_)) => "row".to_owned(),
                Ok(Decoded::Absent) => "absent".to_owned(),
                Err(error) => error.to_string(),
            };
            assert_eq!(got, expect);
        }
        check(|_| {}, "row");
        check(|slice| slice.cluster = "east".parse().unwrap(), "k: cluster: east is not west");
        check(|slice| slice.cluster_id = ClusterId::NONE, "k: clusterID: 0 is not that of west: 2");
        check(|slice| slice.labels.clear(), "k: labels: kubernetes.io/service-name names no Service");
    }
}
