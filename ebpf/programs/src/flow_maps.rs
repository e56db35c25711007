//! A pair of maps that is used as one: TCP has the first, and all other protocols the second.

use crate::{maps::Flows, packet::TCP};
use ebpf_abi::CtKey;

pub struct FlowMaps<A: 'static, V: 'static> {
    pub tcp: &'static Flows<A, V>,
    pub any: &'static Flows<A, V>,
}

/// Calls a method of the key's map. Each map gets a call of its own, because the kernel inlines a lookup only if it
/// always has the same map. The jump keeps the compiler from merging the two, and the kernel removes it.
macro_rules! by_protocol {
    ($maps:ident.$method:ident($key:ident $(, $more:expr)*)) => {
        if $key.proto == TCP {
            $maps.tcp.$method($key $(, $more)*)
        } else {
            let result = $maps.any.$method($key $(, $more)*);
            // SAFETY: a jump to the next instruction.
            unsafe { core::arch::asm!("goto +0", options(nostack)) };
            result
        }
    };
}

impl<A, V> FlowMaps<A, V> {
    #[inline(always)]
    pub fn get_ptr_mut(&self, key: &CtKey<A>) -> Option<*mut V> {
        by_protocol!(self.get_ptr_mut(key))
    }

    /// The entry, to be read and written at once.
    #[inline(always)]
    pub fn get(&self, key: &CtKey<A>) -> Option<&'static mut V> {
        // SAFETY: see `maps`. A race with another CPU loses a count or a tick.
        self.get_ptr_mut(key).map(|entry| unsafe { &mut *entry })
    }

    /// Returns whether it succeeded.
    #[inline(always)]
    pub fn insert(&self, key: &CtKey<A>, value: &V, flags: u32) -> bool {
        by_protocol!(self.insert(key, value, flags.into())).is_ok()
    }

    #[inline(always)]
    pub fn remove(&self, key: &CtKey<A>) {
        let _ = by_protocol!(self.remove(key));
    }
}
