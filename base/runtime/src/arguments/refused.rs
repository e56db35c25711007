//! Why options could not be gathered.

use crate::{ConfigDirError, ConfigFileError};

/// Why the options could not be collected.
#[derive(Debug, thiserror::Error)]
pub enum GatherError {
    /// `--config-dir` could not be read.
    #[error(transparent)]
    ConfigDir(#[from] ConfigDirError),
    /// A `--config` file could not be read.
    #[error(transparent)]
    ConfigFile(#[from] ConfigFileError),
    /// An unknown name that resembles an option. Ignoring it would start the process without a setting that somebody
    /// wanted.
    #[error("unknown option {name:?} in {place}: did you mean {meant}?")]
    Slip {
        /// The name as written.
        name: String,
        /// The file, the directory, or the environment.
        place: String,
        /// The option that was probably meant.
        meant: String,
    },
    /// Another program's option that requests a feature we lack.
    #[error("{place}: {what}")]
    Lacking {
        /// The flag, or the file with the option's name.
        place: String,
        /// The missing feature, and what to use instead.
        what: &'static str,
    },
    /// A configuration file sets an option that belongs on the command line.
    #[error("{place}: {name} cannot be set in a configuration file: give it on the command line")]
    Source {
        /// The option.
        name: String,
        /// File and line.
        place: String,
    },
    /// A switch has a value other than true or false.
    #[error("{place}: {name} is true or false, not {value:?}")]
    Switch {
        /// The option.
        name: String,
        /// Where it is set.
        place: String,
        /// What it is set to.
        value: String,
    },
}
