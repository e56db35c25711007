//! The common part of all hooks: the packet's family, the context of its events, and the end of packets that are not forwarded.

use crate::skb::{ACT_NEXT, ACT_OK, Skb};

/// For hooks that let all other packets pass.
#[inline(always)]
pub fn pass(_skb: Skb, _ethertype: u16) -> i32 {
    ACT_OK
}

/// For hooks that leave all other packets to the device's next program.
#[inline(always)]
pub fn next(_skb: Skb, _ethertype: u16) -> i32 {
    ACT_NEXT
}

/// Makes the program `$name` of a hook. IPv4 and IPv6 packets take `walk::<F>`, which is in the same file; `$other` decides
/// on all others by their EtherType. A hook that answers packets names the helper that sends them back. One with fast
/// paths names a function that calls `run::<F>` for the remaining packets.
macro_rules! hook {
    ($name:ident, $attached:ident, $direction:expr, $other:expr $(, answer by $redirect:ident)?) => {
        hook!($name, $attached, $direction, $other $(, answer by $redirect)?; first run);
    };
    ($name:ident, $attached:ident, $direction:expr, $other:expr $(, answer by $redirect:ident)?; first $first:ident) => {
        // Not every hook parses packets.
        const _: crate::skb::Attached = ATTACHED;
        const ATTACHED: crate::skb::Attached = crate::skb::Attached::$attached;

        #[aya_ebpf::macros::classifier]
        pub fn $name(ctx: aya_ebpf::programs::TcContext) -> i32 {
            use crate::{drop_packet, family::{V4, V6}};
            let skb = Skb(ctx.skb.skb);
            let action = match skb.ethertype() {
                V4::ETHERTYPE => $first::<V4>(skb),
                V6::ETHERTYPE => $first::<V6>(skb),
                other => $other(skb, other),
            };
            // Done here, where the stack of the walk is free again.
            match action {
                drop_packet::THEN_RELEASE => crate::fragment::release(skb),
                $(drop_packet::THEN_ANSWER => {
                    use crate::answer::write;
                    let written = if skb.ethertype() == V4::ETHERTYPE { write::<V4>(skb) } else { write::<V6>(skb) };
                    // The answer takes the other side of the device; BPF_F_INGRESS is 1.
                    let side = ATTACHED as u64 ^ 1;
                    // SAFETY: plain numbers.
                    if written { unsafe { $redirect(skb.ifindex(), side) as i32 } } else { crate::skb::ACT_SHOT }
                })?
                // tcx and clsact agree on these, and on a drop. tcx lets a packet pass for any other number.
                crate::skb::ACT_OK | crate::skb::ACT_NEXT | crate::skb::ACT_REDIRECT => action,
                _ => crate::skb::ACT_SHOT,
            }
        }

        // Each family has a stack frame of its own, because one for both would be too large.
        #[inline(never)]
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
