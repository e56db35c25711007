//! Allocates identity numbers for label sets, using the kvstore.
//!
//! ```text
//!   identity-requests ──> Core ──Try──> one transaction ──> identities (our own id/ watch shows it) ──> grant
//!                           └── keys of used numbers are written again when they disappear, and every five minutes
//! ```
//! Allocation takes one transaction and no lock. It still respects the locks of Cilium's allocators, because the
//! transaction checks that nobody holds one. It also checks which numbers the nodes with the same labels use. A number
//! is granted only after our own watch has shown it. If there are several unused numbers with the labels, the newest is
//! used, as in Cilium. Nodes that allocate for the same labels at the same time try the same number first, so each of
//! them needs only one request. Attempts that arrive during a request are combined in the next one.
//!
//! A store that was restored lacks numbers that pods still have. They are reserved ([`run_reservation`]), and the transaction
//! for a new number checks that its node has seen the reservation.
//!
//! CIDRs, DNS names and nodes that policies name also get identity numbers ([`LocalIdentities`]). These are valid on this
//! node only, so they need no store.
//!
//! This crate never deletes a master key: the operator deletes unused numbers. It does not watch the store either:
//! `reflector` fills table `identities` with a single watch for all readers.

mod batch;
mod core;
mod driver;
mod local;
mod numbers_file;
mod reservation;
mod txn;

pub use self::core::{Attempt, Core, Effect, Mode, Outcome, Users};
pub use driver::{Inputs, run};
pub use local::{LocalIdentities, LocalInputs, LocalOp, run_local};
pub use reservation::{ReservationInputs, run_reservation};
