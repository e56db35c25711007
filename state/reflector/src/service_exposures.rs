//! `causeway/v1/<cluster>/exposure/services/` to table `service-exposures`.

use kvstore::KeyValue;
use model::{ClusterName, ServiceName};
use statedb::Writer;
use tables::ServiceExposure;
use wire::own;

use crate::{Admitted, BrokenRule, Decode, Decoded, DeleteHold, Import, KeyError};

struct ExposureDecode(ClusterName);

impl Import {
    /// Imports node ports and addresses of load balancers. The source is announced at once; the future runs until it is dropped.
    pub fn service_exposures(self, writer: Writer<ServiceExposure>) -> impl Future<Output = ()> + Send + 'static {
        let (decode, prefix) = (ExposureDecode(self.cluster.clone()), own::service_exposures_prefix(&self.cluster));
        self.run(decode, prefix, writer)
    }
}

impl Decode for ExposureDecode {
    type Row = ServiceExposure;
    const RESOURCE: &'static str = "service-exposures";
    const REFUSAL_WITHDRAWS: bool = false;
    const DELETE_HOLD: DeleteHold = DeleteHold::MassOnly;
    const IS_OF_OPERATOR: bool = true;

    fn decode(&self, key: &str, name: &str, kv: &KeyValue) -> Result<Decoded<ServiceExposure>, KeyError> {
        let service = name.parse().map_err(|error| BrokenRule::ServiceName(error).of(key))?;
        let assigned = own::decode_service_exposure(key, &kv.value)?;
        Ok(Decoded::Row(ServiceExposure { cluster: self.0.clone(), service, assigned }))
    }

    fn admit(&self, row: ServiceExposure) -> Admitted<ServiceExposure> {
        Ok((row, None))
    }

    fn name(&self, row: &ServiceExposure) -> String {
        row.service.to_string()
    }

    fn row_key(&self, name: &str) -> Option<ServiceName> {
        name.parse().ok()
    }

    fn owns(&self, row: &ServiceExposure) -> bool {
        row.cluster == self.0
    }

    /// Rows that the first list did not write are from the disk.
    fn is_restored(&self, _row: &ServiceExposure) -> bool {
        true
    }

    fn cluster(&self) -> &ClusterName {
        &self.0
    }
}
