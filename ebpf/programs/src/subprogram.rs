//! Functions that the verifier checks once.
//!
//! It checks an ordinary function anew for each state of each caller, which on Linux 6.1 comes near its limit. A global
//! function is checked by itself, but on Linux 5.10 it can take only the context and numbers. So it finds the packet's
//! scratch space again.

/// Calls `$function::<F>(skb, packet, numbers..)` as the global function `$v4` or `$v6`. The result is cast to `u32`, and 0
/// must be safe as a failure.
macro_rules! subprogram {
    ($v4:ident, $v6:ident, $function:ident($skb:ident, $packet:ident $(, $number:ident)*)) => {
        subprogram!(@in crate::skb::Skb, __sk_buff, $v4, $v6, $function($skb, $packet $(, $number)*))
    };
    (@in $buffer:path, $context:ident, $v4:ident, $v6:ident, $function:ident($skb:ident, $packet:ident $(, $number:ident)*)) => {{
        crate::subprogram::subprogram!(@define $buffer, $context, $v4, V4, $function $(, $number)*);
        crate::subprogram::subprogram!(@define $buffer, $context, $v6, V6, $function $(, $number)*);
        crate::subprogram::expose($packet);
        let result = if F::V6 { $v6($skb.0 $(, $number as u32)*) } else { $v4($skb.0 $(, $number as u32)*) };
        crate::subprogram::expose($packet);
        result
    }};
    (@define $buffer:path, $context:ident, $name:ident, $family:ident, $function:ident $(, $number:ident)*) => {
        #[unsafe(no_mangle)]
        #[inline(never)]
        extern "C" fn $name(skb: *mut aya_ebpf::bindings::$context $(, $number: u32)*) -> u32 {
            let Some(packet) = <crate::family::$family as crate::family_maps::FamilyMaps>::packet() else { return 0 };
            // SAFETY: this CPU's scratch space, which the caller has exposed and does not use meanwhile.
            $function($buffer(skb), unsafe { &mut *packet } $(, $number as _)*) as u32
        }
    };
}
pub(crate) use subprogram;

/// The same for `$function::<F>(skb, numbers..)`, which needs no parsed packet. The result is cast to `i32`.
macro_rules! global {
    ($v4:ident, $v6:ident, $function:ident($skb:ident $(, $number:ident)*)) => {{
        global!(@define $v4, V4, $function $(, $number)*);
        global!(@define $v6, V6, $function $(, $number)*);
        if F::V6 { $v6($skb.0 $(, $number as u32)*) } else { $v4($skb.0 $(, $number as u32)*) }
    }};
    (@define $name:ident, $family:ident, $function:ident $(, $number:ident)*) => {
        #[unsafe(no_mangle)]
        #[inline(never)]
        extern "C" fn $name(skb: *mut aya_ebpf::bindings::__sk_buff $(, $number: u32)*) -> i32 {
            $function::<crate::family::$family>(crate::skb::Skb(skb) $(, $number as _)*) as i32
        }
    };
}
pub(crate) use global;

/// Tells the compiler that other code reads and changes the value. Its fields then leave the registers, where they would
/// keep the verifier's paths apart.
#[inline(always)]
pub fn expose<T>(value: &mut T) {
    // SAFETY: adds zero to a register.
    unsafe { core::arch::asm!("{0} += 0", inout(reg) core::ptr::from_mut(value) => _, options(nostack)) };
}
