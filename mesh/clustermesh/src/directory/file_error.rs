//! Why a file in the directory of remote clusters cannot be used.

use std::io;
use std::path::PathBuf;
use std::str::FromStr;

use model::Prefix;

#[derive(Debug, thiserror::Error)]
pub(super) enum FileError {
    #[error("{path} is a link to a missing file")]
    DanglingLink { path: PathBuf },
    #[error("cannot read {path}: {error}")]
    Read { path: PathBuf, error: io::Error },
    #[error("{path} has {size} bytes, too many for a client file: check that it is the right file")]
    TooLarge { path: PathBuf, size: u64 },
    #[error("{path}: {}", runtime::chain(error))]
    Config { path: PathBuf, error: Box<kvstore::ConfigError> },
    #[error("{path}:{line}: {error}")]
    Cidr { path: PathBuf, line: usize, error: <Prefix as FromStr>::Err },
}
