//! The common part of all hooks: the packet's family, the context of its events, and the drop of refused packets.

use crate::skb::{ACT_OK, Skb};

/// For hooks that let all other packets pass.
#[inline(always)]
pub fn pass(_skb: Skb, _ethertype: u16) -> i32 {
    ACT_OK
}

/// Makes the program `$name` of a hook. IPv4 and IPv6 packets take `walk::<F>`, which is in the same file; `$other` decides
/// on all others by their EtherType.
macro_rules! hook {
    ($name:ident, $direction:expr, $other:expr) => {
        #[aya_ebpf::macros::classifier]
        pub fn $name(ctx: aya_ebpf::programs::TcContext) -> i32 {
            use crate::family::{V4, V6};
            let skb = Skb(ctx.skb.skb);
            match skb.ethertype() {
                V4::ETHERTYPE => run4(skb.0),
                V6::ETHERTYPE => run6(skb.0),
                other => $other(skb, other),
            }
        }

        // Each family has a stack frame of its own, because one for both would be too large.
        #[inline(never)]
        fn run4(skb: *mut aya_ebpf::bindings::__sk_buff) -> i32 {
            run::<crate::family::V4>(Skb(skb))
        }

        #[inline(never)]
        fn run6(skb: *mut aya_ebpf::bindings::__sk_buff) -> i32 {
            run::<crate::family::V6>(Skb(skb))
        }

        #[inline(always)]
        fn run<F: Parse + Rewrite>(skb: Skb) -> i32 {
            let mut trace = TraceContext::new($direction, F::V6);
            match walk::<F>(skb, &mut trace) {
                Ok(action) => action,
                Err(fault) => crate::drop_packet::drop_packet(skb, &trace, fault),
            }
        }
    };
}

pub(crate) use hook;
