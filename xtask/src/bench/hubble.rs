//! `hubble`: the cost of recording, the recorder beside Cilium's parser, and the relay beside Cilium's.

use anyhow::{Result, bail};

use super::{binary, record::Figure};
use crate::peers;

pub(super) fn run() -> Result<Vec<Figure>> {
    let (parser, relay) = ("hubble-parser", "hubble-relay");
    if peers::build_these(&[parser, relay])? == peers::Peers::NoGo {
        bail!("the peers are Cilium's parser and relay, which are built with Go 1.27");
    }
    let variables = [
        ("CAUSEWAY_BENCH_HUBBLE_PARSER", peers::binary(parser)),
        ("CAUSEWAY_BENCH_HUBBLE_RELAY", peers::binary(relay)),
    ];
    binary::run_with("hubble", &variables)
}
