//! Sets up a cluster on its first host, and lets other hosts join and leave it.
//!
//! ```text
//!   first host:  up ──> authority, certificates, join secret, configuration files ──systemctl──> store, join-server, ...
//!                                             │ token = hash of the authority + secret, printed once by `up`
//!   other host:  join ADDRESS TOKEN           v
//!                  1. TLS: is it the authority of the token? only then the secret is sent, with a certificate request
//!                  2. answer: authority, certificate, cluster, endpoints; each checked before a file is written
//! ```
//! Afterwards hosts only connect to the store, by mutual TLS. The join server stays running to admit further hosts, and
//! to maintain the store's users: root, and one for each host. Only root may change users, or take a snapshot.
//! A second token makes a host one more server, which has all that the first host has.
//!
//! Deliberately absent: the agent, the operator and the store. They only read the files that are written here.

mod accounts;
mod address_change;
mod client;
mod cluster_options;
mod config_files;
mod defaults;
pub mod files;
mod first_host;
mod hosts;
mod hubble;
mod layout;
mod leave;
mod member;
mod own_etcd;
mod protocol;
mod server;
mod servers;
mod token;
mod units;

pub use accounts::{ChartUser, UserKeeper, Users, keep_users, revoke, share_secrets};
pub use address_change::{OwnStore, check_store_address, compare_stores, follow_store, lost_address};
pub use client::{Address, JoinError, Newcomer, fetch_server_kit, join, join_again, name_former_members};
pub use cluster_options::cluster_options;
pub use defaults::{lib_dir, remember_defaults, remembered_defaults};
pub use first_host::{Setup, SetupOptions, check_set_up, set_up};
pub use layout::Layout;
pub use leave::forget_cluster;
pub use member::{Membership, membership, node_address, options_of};
pub use own_etcd::EtcdOptions;
pub use server::{Args as ServerArgs, AskAgent, run as serve};
pub use servers::{
    Answering, DataState, FormerData, KnownServer, MemberCount, Promotion, ServerKit, WithoutMember, admit_servers,
    ask_hosts, ask_members, become_server, choose_store, count_members, known_peer_urls, known_servers, lost_key,
    may_have_other_servers, member_name, note_former_hosts, original_server, promote_heirs, promote_learners, rejoin,
    remove_own_member, renew_early_certificates, replace_lost_keys, replaced_stores, save_snapshot_of, set_data_aside,
    store_ids, use_own_store, without_own_member,
};
pub use token::{InvalidToken, Token, current, renew};
pub use units::{OTHER_HOSTS, Started, disable, enable, last_error, of_server, restart};
