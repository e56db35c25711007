//! The datapath of one node: starts it, and takes over from an earlier process.

use crate::{
    Config, Error, Uplinks,
    attach::{Attacher, Attachment, Place, uplink},
    devices::{self, Devices},
    encryption,
    kernel::Pinned,
    load::{Cost, Programs, load, prepare, remove_unusable_pins, set_cell},
    old_conntrack::{self, OldConntrack},
    pins,
    resized_maps::ResizedMaps,
    socket_lb::{self, SocketLb},
    sys::{self, Hook},
};
use ebpf_abi::ConfigCell;
use parking_lot::Mutex;
use std::{
    os::fd::{AsFd, BorrowedFd, OwnedFd},
    sync::Arc,
};

/// The loaded datapath of one node. Dropping it detaches nothing.
pub struct Datapath {
    config: Config,
    devices: Devices,
    programs: Programs,
    attachment: Attachment,
    replaced_maps: Vec<&'static str>,
    /// Conntrack maps of another version, until our programs have taken over.
    old_conntrack_maps: Mutex<Vec<Arc<OldConntrack>>>,
    /// The same until [`Uplinks`] has replaced its programs, too.
    old_maps_for_uplinks: Mutex<Vec<Arc<OldConntrack>>>,
    costs: Vec<Cost>,
}

/// The programs of the object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Program {
    /// What a pod sends.
    LxcIn,
    /// What the host's stack sends to a pod.
    LxcOut,
    /// What other nodes send.
    OverlayIn,
    /// What the host's stack sends to pods.
    FromHost,
    /// What arrives at the node's own devices.
    NetdevIn,
    /// What leaves through them.
    NetdevOut,
}

impl Datapath {
    /// Makes the devices, loads the programs onto the pinned maps, attaches the node's own programs
    /// and replaces those of pods that an earlier process left. Runs in the calling thread's network
    /// namespace.
    ///
    /// # Errors
    /// Whatever is refused; programs that were attached before stay.
    pub fn start(config: Config) -> Result<Self, Error> {
        sys::lift_memory_limit();
        let devices = devices::ensure(&config)?;
        let root = config.bpf_root.clone();
        prepare(&root)?;
        let predates_encryption = encryption::is_unknown_to(&root);
        old_conntrack::remove_outdated(&root)?;
        let mut old_conntrack_maps = old_conntrack::find(&root)?;
        let resized_maps = ResizedMaps::read(&config)?;
        crate::flow_cache::unpin(&root)?;
        let replaced_maps = remove_unusable_pins(&config, &mut old_conntrack_maps)?;
        let (programs, costs) = load(&config, devices)?;
        resized_maps.write(&config)?;
        if predates_encryption || config.encryption.is_none() {
            encryption::reset(&root)?;
        }
        let attachment = Attachment::choose(config.enable_tcx, sys::has_tcx().map_err(Error::Tcx)?);
        let cost = |cost: &Cost| format!("{} ({} instructions)", cost.program, cost.verified_instructions);
        let loaded = costs.iter().map(cost).collect::<Vec<_>>().join(", ");
        tracing::info!(programs = loaded, replaced = replaced_maps.join(", "), %attachment, "programs loaded");
        if programs.uplink.is_none() {
            uplink::retain(&root, &[]).map_err(Error::DetachUplinks)?;
        }
        if programs.sockets.is_none() {
            socket_lb::detach(&root)?;
        }
        // An earlier process may have died with a listener.
        set_cell(&root, ConfigCell::Monitor, 0)?;
        for old in &old_conntrack_maps {
            let flows = old.copy(&root)?;
            tracing::info!(flows, from = old.name(), "tracked flows copied from the conntrack map of another version");
        }
        let old: Vec<_> = old_conntrack_maps.into_iter().map(Arc::new).collect();
        let old_maps_for_uplinks = Mutex::new(if programs.uplink.is_some() { old.clone() } else { Vec::new() });
        let old_conntrack_maps = Mutex::new(old);
        let datapath = Self {
            config,
            devices,
            programs,
            attachment,
            replaced_maps,
            old_conntrack_maps,
            old_maps_for_uplinks,
            costs,
        };
        // Programs that would start on emptied maps wait until these are filled again.
        if datapath.replaced_maps.is_empty() {
            datapath.attach_programs()?;
        }
        Ok(datapath)
    }

    /// Attaches the loaded programs in place of those of an earlier process. [`Self::start`] does so unless maps had to be
    /// made anew; then the caller does it once they are filled.
    ///
    /// # Errors
    /// [`Error::Attach`], [`Error::CopyFlows`].
    pub fn attach_programs(&self) -> Result<(), Error> {
        let root = &self.config.bpf_root;
        old_conntrack::take_over(root, &mut self.old_conntrack_maps.lock(), || {
            self.attach_node()?;
            self.replace_pods()
        })?;
        old_conntrack::replace_old_pins(root)
    }

    /// The kernel for [`crate::Reconciler`].
    #[must_use]
    pub fn kernel(&self) -> Pinned {
        let programs = self.programs.pod.clone();
        Pinned::with_programs(&self.config.bpf_root, programs, self.attacher(), self.config.policy_max)
    }

    /// The programs for the node's own devices, if the configuration needs them. The caller attaches them.
    #[must_use]
    pub fn uplinks(&self) -> Option<Uplinks> {
        let (programs, old_maps) =
            (self.programs.uplink.clone()?, std::mem::take(&mut *self.old_maps_for_uplinks.lock()));
        Some(Uplinks::new(&self.config, self.devices, self.attachment, programs, self.programs.xdp.clone(), old_maps))
    }

    /// Likewise those for the node's own processes.
    #[must_use]
    pub fn socket_lb(&self) -> Option<SocketLb> {
        Some(SocketLb { root: self.config.bpf_root.clone(), programs: self.programs.sockets.clone()? })
    }

    /// How programs are attached to interfaces.
    #[must_use]
    pub fn attachment(&self) -> Attachment {
        self.attachment
    }

    #[must_use]
    pub fn config(&self) -> &Config {
        &self.config
    }

    #[must_use]
    pub fn devices(&self) -> Devices {
        self.devices
    }

    /// A loaded program, to be run on packets with [`crate::test_run`].
    ///
    /// # Panics
    /// If the configuration does not need it.
    #[must_use]
    pub fn program(&self, program: Program) -> BorrowedFd<'_> {
        let uplink = || self.programs.uplink.as_ref().expect("the configuration uses uplinks");
        match program {
            Program::NetdevIn => uplink()[0].as_fd(),
            Program::NetdevOut => uplink()[1].as_fd(),
            Program::LxcIn => self.programs.pod.ingress.as_fd(),
            Program::LxcOut => self.programs.pod.egress.as_fd(),
            Program::OverlayIn => self.programs.overlay_in.as_fd(),
            Program::FromHost => self.programs.from_host.as_fd(),
        }
    }

    /// What loading the programs cost.
    #[must_use]
    pub fn costs(&self) -> &[Cost] {
        &self.costs
    }

    /// Maps whose pins had another layout and were made anew.
    #[must_use]
    pub fn replaced_maps(&self) -> &[&'static str] {
        &self.replaced_maps
    }

    fn attacher(&self) -> Attacher {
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
        let (interface, ifindex) = (self.config.tunnel_device().to_owned(), self.devices.vxlan);
        let place = Place { interface, ifindex, hook: Hook::Egress };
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
