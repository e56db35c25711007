//! The kinds of events, with the numbers that `event_type` of a flow has.

pub const DROP: i32 = 1;
pub const CAPTURE: i32 = 3;
pub const TRACE: i32 = 4;
pub const POLICY_VERDICT: i32 = 5;
/// The translation of a Service's address.
pub const TRACE_SOCK: i32 = 7;
pub const L7: i32 = 129;

/// Their names in filters and options.
pub const NAMES: [(&str, i32); 8] = [
    ("drop", DROP),
    ("debug", 2),
    ("capture", CAPTURE),
    ("trace", TRACE),
    ("policy-verdict", POLICY_VERDICT),
    ("trace-sock", TRACE_SOCK),
    ("l7", L7),
    ("agent", 130),
];

/// The number of a kind with this name.
pub fn named(name: &str) -> Option<i32> {
    NAMES.iter().find(|(known, _)| *known == name).map(|(_, number)| *number)
}
