//! The skeleton of every process: logging, signals, task ownership, readiness, metrics and the admin server.
//!
//! ```text
//!   main ── Process::start ──> tasks (spawn, notice death, drain) ── readiness (handles) ── metrics ── admin HTTP
//!                  └── until_end: a signal arrives or a task dies, and the log says which
//! ```
//! This crate knows nothing of Cilium, etcd or the kernel.

mod admin;
mod arguments;
mod backoff;
mod config_directory;
mod config_file;
mod directory_watch;
mod duration;
mod error_chain;
mod http_server;
mod logging;
pub mod metrics;
mod option_values;
mod printable;
mod private_directory;
mod process;
mod process_limits;
mod readiness;
mod signals;
mod tasks;
mod text_file;
mod time;
pub mod yaml;

pub use admin::{AdminError, AdminPages, Audience, ShowTable};
pub use arguments::{Foreign, GatherError, Gathered, Known, about_ignored, gather as gather_arguments};
pub use backoff::Backoff;
pub use config_directory::{ConfigDirError, read_config_dir};
pub use config_file::{ConfigFileError, read_options as read_config_file};
pub use directory_watch::{Changed, DirectoryWatch};
pub use duration::duration;
pub use error_chain::chain;
pub use http_server::{serve_http, serve_pages};
pub use logging::{LogError, LogFormat, LogOptions, init as init_logging, replace_passwords, without_passwords};
pub use option_values::{listen_address, pairs, truth};
pub use printable::{is_unprintable, printable};
pub use private_directory::{Folder, FolderError};
pub use process::Process;
pub use process_limits::{keep_files_private, max_open_files, raise_open_files};
pub use readiness::{Readiness, Ready};
pub use signals::terminated;
pub use tasks::{Stopped, Tasks};
pub use text_file::{read_text, text_of, text_with_gaps, without_mark};
pub use time::scaled::follow_clock;
pub use time::{at_machine_time, now, sleep, sleep_until, wall, with_cpu_time};
