//! The proof that policies mean what they mean in Cilium: four evaluators judge the same random flows under the same random
//! policies. `tests/interop/README.md` tells how it works, and what to do when it fails.
//!
//! ```text
//!                        ┌─> Cilium's packages ──────────────┐
//!   seed ──> objects ────┼─> our engine ──> rows, explain ───┼─ each equal to ─> brute force
//!            and flows   └─> our engine ──> rows ──> kernel ─┘
//! ```

#![expect(clippy::unwrap_used, reason = "a test")]

mod agreement;
mod brute;
mod case;
mod cilium;
mod differences;
mod engine;
#[expect(dead_code, reason = "shared with the tests of the datapath")]
#[path = "../../../../network/datapath/tests/kernel/fixture.rs"]
mod fixture;
mod forms;
mod generate;
mod incremental;
mod kernel;
#[expect(dead_code, reason = "shared with the tests of the datapath")]
#[path = "../../../../network/datapath/tests/kernel/packet.rs"]
mod packet;
