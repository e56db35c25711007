//! Puts the loaded programs on the node's own devices and on those of its pods, in place of an earlier process's.

use crate::{
    Config, Error,
    attach::{Attacher, Attachment, Place},
    devices::Devices,
    load::Programs,
    old_conntrack::{self, OldConntrack},
    pins,
    sys::Hook,
};
use parking_lot::Mutex;
use std::{
    os::fd::OwnedFd,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

pub(crate) struct Hooks {
    pub(crate) config: Config,
    pub(crate) devices: Devices,
    pub(crate) programs: Programs,
    pub(crate) attachment: Attachment,
    /// Conntrack maps of another version, until our programs have taken over.
    old_maps: Mutex<Vec<Arc<OldConntrack>>>,
    is_attached: AtomicBool,
}

impl Hooks {
    pub(crate) fn new(
        config: Config,
        devices: Devices,
        programs: Programs,
        attachment: Attachment,
        old_maps: Vec<Arc<OldConntrack>>,
    ) -> Self {
        let old_maps = Mutex::new(old_maps);
        Self { config, devices, programs, attachment, old_maps, is_attached: AtomicBool::new(false) }
    }

    /// Calls `attach_uplinks` right after the tunnel has got its program, and goes on if that fails.
    pub(crate) fn attach_with(&self, attach_uplinks: impl FnOnce() -> Result<(), Error>) -> Result<(), Error> {
        let root = &self.config.bpf_root;
        let mut of_uplinks = Ok(());
        old_conntrack::take_over(root, &mut self.old_maps.lock(), || {
            self.attach_node()?;
            of_uplinks = attach_uplinks();
            self.replace_pods()
        })?;
        old_conntrack::replace_old_pins(root)?;
        self.is_attached.store(true, Ordering::Relaxed);
        of_uplinks
    }

    pub(crate) fn is_attached(&self) -> bool {
        self.is_attached.load(Ordering::Relaxed)
    }

    pub(crate) fn attacher(&self) -> Attacher {
        Attacher::new(&self.config.bpf_root, self.attachment)
    }

    fn attach_node(&self) -> Result<(), Error> {
        for (interface, ifindex, hook, program) in [
            // First, because the others send packets there.
            (pins::NET_DEVICE, self.devices.net, Hook::Ingress, &self.programs.to_proxy),
            (self.config.tunnel_device(), self.devices.vxlan, Hook::Ingress, &self.programs.overlay_in),
            (pins::HOST_DEVICE, self.devices.host, Hook::Egress, &self.programs.from_host),
        ] {
            self.put(Place { interface: interface.to_owned(), ifindex, hook }, program)?;
        }
        let interface = self.config.tunnel_device().to_owned();
        let place = Place { interface, ifindex: self.devices.vxlan, hook: Hook::Egress };
        match &self.programs.overlay_out {
            Some(program) => self.put(place, program),
            None => {
                self.attacher().remove(&place).map_err(|source| Error::Attach { interface: place.interface, source })
            }
        }
    }

    fn replace_pods(&self) -> Result<(), Error> {
        let root = &self.config.bpf_root;
        let places = self.attacher().pods();
        for place in places.map_err(|source| Error::PinDirectory { path: pins::links(root), source })? {
            let program = match place.hook {
                Hook::Ingress => &self.programs.pod.ingress,
                Hook::Egress => &self.programs.pod.egress,
            };
            self.put(place, program)?;
        }
        Ok(())
    }

    fn put(&self, place: Place, program: &OwnedFd) -> Result<(), Error> {
        let attached = self.attacher().put(&place, program);
        attached.map_err(|source| Error::Attach { interface: place.interface, source })
    }
}
