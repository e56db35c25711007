//! `causeway/v1/<cluster>/services/addresses/` to table `service-addresses`.

use kvstore::KeyValue;
use model::{ClusterName, ServiceName};
use statedb::Writer;
use tables::ServiceAddresses;
use wire::own;

use crate::{Admitted, BrokenRule, Decode, Decoded, DeleteHold, Import, KeyError};

/// The addresses that our own operator handed out.
pub struct ServiceAddressDecode {
    /// Our cluster.
    pub cluster: ClusterName,
}

// === impl Import ===

impl Import {
    /// Imports addresses of Services. The source is announced at once; the future runs until it is dropped.
    pub fn service_addresses(self, writer: Writer<ServiceAddresses>) -> impl Future<Output = ()> + Send + 'static {
        let prefix = own::service_addresses_prefix(&self.cluster);
        let cluster = self.cluster.clone();
        self.run(ServiceAddressDecode { cluster }, prefix, writer)
    }
}

// === impl ServiceAddressDecode ===

impl Decode for ServiceAddressDecode {
    type Row = ServiceAddresses;
    const RESOURCE: &'static str = "service-addresses";
    const REFUSAL_WITHDRAWS: bool = false;
    const DELETE_HOLD: DeleteHold = DeleteHold::MassOnly;
    const IS_OF_OPERATOR: bool = true;

    fn decode(&self, key: &str, name: &str, kv: &KeyValue) -> Result<Decoded<ServiceAddresses>, KeyError> {
        let service: ServiceName = name.parse().map_err(|error| BrokenRule::ServiceName(error).of(key))?;
        let ips = own::decode_service_addresses(key, &kv.value)?;
        Ok(Decoded::Row(ServiceAddresses { cluster: self.cluster.clone(), service, ips }))
    }

    /// Nobody else hands out addresses here.
    fn admit(&self, row: ServiceAddresses) -> Admitted<ServiceAddresses> {
        Ok((row, None))
    }

    fn name(&self, row: &ServiceAddresses) -> String {
        row.service.to_string()
    }

    fn row_key(&self, name: &str) -> Option<ServiceName> {
        name.parse().ok()
    }

    fn owns(&self, row: &ServiceAddresses) -> bool {
        row.cluster == self.cluster
    }

    /// Rows have no mark for this: those that the first list did not write are from the disk.
    fn is_restored(&self, _row: &ServiceAddresses) -> bool {
        true
    }

    fn cluster(&self) -> &ClusterName {
        &self.cluster
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_a_service_and_its_addresses() {
        fn check(name: &str, value: &str, expect: &str) {
            let decode = ServiceAddressDecode { cluster: "east".parse().unwrap() };
            let got = match decode.decode("k", name, &crate::core::tests::kv("k", value, 1)) {
                Ok(Decoded::Row(row)) => statedb::Row::cells(&row).join(" "),
                Ok(Decoded::Absent) => "absent".to_owned(),
                Err(error) => error.to_string(),
            };
            assert!(got.starts_with(expect), "{name} {value}: {got}");
        }
        check("shop/web", r#"{"ips":["172.30.179.96","fd00::1"]}"#, "shop/web 172.30.179.96 fd00::1");
        check("shop", r#"{"ips":[]}"#, "k: ");
        check("shop/web", "172.30.179.96", "k: expected an object");
    }
}
