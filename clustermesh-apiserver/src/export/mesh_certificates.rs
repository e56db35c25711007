//! Serves other clusters' requests for certificates on the port at which they read the store.

use std::sync::Arc;

use kvstore_server::SideProtocol;
use peering::{Pki, Service};

#[derive(Debug)]
struct Certificates(Service);

pub(super) fn protocol(pki: Pki) -> Arc<dyn SideProtocol> {
    Arc::new(Certificates(Service(pki)))
}

impl SideProtocol for Certificates {
    fn name(&self) -> &'static [u8] {
        peering::NAME
    }

    fn answer(&self, request: &[u8], client: Option<&[u8]>) -> Vec<u8> {
        self.0.answer(request, client, runtime::wall())
    }
}
