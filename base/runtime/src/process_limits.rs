//! Process-wide limits, set before anything else: the number of open files, and the permissions of new files.

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::stat::{Mode, umask};

/// Raises the soft limit of open files to the hard limit. The soft limit exists for programs that use select(2), which
/// supports at most 1,024 files.
pub fn raise_open_files() {
    // Errors are ignored: the process continues with the current limit, which the metric `process_max_fds` shows.
    if let Ok((soft, hard)) = getrlimit(Resource::RLIMIT_NOFILE)
        && soft < hard
    {
        setrlimit(Resource::RLIMIT_NOFILE, hard, hard).ok();
    }
}

/// How many files this process may have open.
pub fn max_open_files() -> u64 {
    // If the limit cannot be read, use the kernel's default.
    getrlimit(Resource::RLIMIT_NOFILE).map_or(1_024, |(soft, _)| soft)
}

/// Makes new files, directories and sockets of this process accessible to its user only, whatever the inherited umask.
/// Call it before starting threads.
pub fn keep_files_private() {
    umask(Mode::from_bits_truncate(0o077));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_soft_limit_becomes_the_hard_one() {
        let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
        raise_open_files();
        assert_eq!(max_open_files(), hard);
    }
}
