//! The datapath of one node: starts it, and takes over from an earlier process.

use crate::{
    Config, Error, Uplinks,
    attach::{Attachment, uplink},
    devices::{self, Devices},
    encryption,
    hooks::Hooks,
    kernel::Pinned,
    load::{Cost, load, prepare, remove_unusable_pins, set_cell},
    old_conntrack,
    resized_maps::ResizedMaps,
    socket_lb::{self, SocketLb},
    sys,
    uplinks::Handover,
};
use ebpf_abi::ConfigCell;
use parking_lot::Mutex;
use std::{
    os::fd::{AsFd, BorrowedFd},
    sync::Arc,
};

/// The loaded datapath of one node. Dropping it detaches nothing.
pub struct Datapath {
    hooks: Arc<Hooks>,
    replaced_maps: Vec<&'static str>,
    /// What [`Uplinks`] takes over from.
    handover: Mutex<Handover>,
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
    /// namespace. In two cases it attaches nothing yet: see [`Self::attach_programs`] and [`Self::uplinks`].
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
        let old_maps: Vec<_> = old_conntrack_maps.into_iter().map(Arc::new).collect();
        let has_uplinks = programs.uplink.is_some();
        let hooks = Arc::new(Hooks::new(config, devices, programs, attachment, old_maps.clone()));
        // Programs that would start on emptied maps wait until these are filled again.
        let waits_for_tables = !replaced_maps.is_empty();
        let waits_for_uplinks = !waits_for_tables && has_uplinks && !old_maps.is_empty();
        if waits_for_tables || waits_for_uplinks {
            // An old map may have lost its pin, so the next process would not find it if this one ends before then.
            old_conntrack::copy_all(&root, &old_maps)?;
        } else {
            hooks.attach_with(|| Ok(()))?;
        }
        let handover = Handover { old_maps, hooks: waits_for_uplinks.then(|| Arc::clone(&hooks)) };
        let handover = Mutex::new(if has_uplinks { handover } else { Handover::default() });
        Ok(Self { hooks, replaced_maps, handover, costs })
    }

    /// Attaches the loaded programs in place of those of an earlier process. [`Self::start`] does so unless maps had to be
    /// made anew; then the caller does it once they are filled.
    ///
    /// # Errors
    /// [`Error::Attach`], [`Error::CopyFlows`].
    pub fn attach_programs(&self) -> Result<(), Error> {
        self.hooks.attach_with(|| Ok(()))
    }

    /// Whether the loaded programs have replaced those of an earlier process.
    #[must_use]
    pub fn is_attached(&self) -> bool {
        self.hooks.is_attached()
    }

    /// The kernel for [`crate::Reconciler`].
    #[must_use]
    pub fn kernel(&self) -> Pinned {
        let programs = self.hooks.programs.pod.clone();
        Pinned::with_programs(
            &self.hooks.config.bpf_root,
            programs,
            self.hooks.attacher(),
            self.hooks.config.policy_max,
        )
    }

    /// The programs for the node's own devices, if the configuration needs them. The caller attaches them. If flows are
    /// copied to other maps, that attaches all other programs too.
    #[must_use]
    pub fn uplinks(&self) -> Option<Uplinks> {
        let Hooks { config, devices, programs, attachment, .. } = &*self.hooks;
        let uplink = programs.uplink.clone()?;
        let handover = std::mem::take(&mut *self.handover.lock());
        Some(Uplinks::new(config, *devices, *attachment, uplink, programs.xdp.clone(), handover))
    }

    /// Likewise those for the node's own processes.
    #[must_use]
    pub fn socket_lb(&self) -> Option<SocketLb> {
        Some(SocketLb { root: self.hooks.config.bpf_root.clone(), programs: self.hooks.programs.sockets.clone()? })
    }

    /// How programs are attached to interfaces.
    #[must_use]
    pub fn attachment(&self) -> Attachment {
        self.hooks.attachment
    }

    #[must_use]
    pub fn config(&self) -> &Config {
        &self.hooks.config
    }

    #[must_use]
    pub fn devices(&self) -> Devices {
        self.hooks.devices
    }

    /// A loaded program, to be run on packets with [`crate::test_run`].
    ///
    /// # Panics
    /// If the configuration does not need it.
    #[must_use]
    pub fn program(&self, program: Program) -> BorrowedFd<'_> {
        let uplink = || self.hooks.programs.uplink.as_ref().expect("the configuration uses uplinks");
        match program {
            Program::NetdevIn => uplink()[0].as_fd(),
            Program::NetdevOut => uplink()[1].as_fd(),
            Program::LxcIn => self.hooks.programs.pod.ingress.as_fd(),
            Program::LxcOut => self.hooks.programs.pod.egress.as_fd(),
            Program::OverlayIn => self.hooks.programs.overlay_in.as_fd(),
            Program::FromHost => self.hooks.programs.from_host.as_fd(),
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
}
