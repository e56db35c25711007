//! Direct server return: the backend's node answers a client outside by itself, with the frontend's address.
//!
//! It learns that address from an IP option, which the first node adds to each SYN and to small datagrams.

mod backend_node;
mod first_node;
mod geneve_option;
pub mod option;

pub use backend_node::arrive;
pub use first_node::{flags_for, forward, needs_option, pass_on_error};
