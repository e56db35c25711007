//! Pauses a process by tracing it. Unlike SIGSTOP, that cannot outlast us: the kernel resumes the process when the thread that
//! traces it ends, for whatever reason.

use std::collections::BTreeSet;
use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nix::errno::Errno;
use nix::sys::ptrace;
use nix::sys::wait::{Id, WaitPidFlag, waitid};
use nix::unistd::Pid;

/// A thread that waits for a disk stops when the disk has answered.
const LIMIT: Duration = Duration::from_secs(20);

/// Stops all threads until the calling thread ends, and returns them.
pub(super) fn stop(process: Pid) -> Result<BTreeSet<Pid>> {
    let (began, mut traced) = (Instant::now(), BTreeSet::new());
    loop {
        // Read before the threads are listed: one that still runs may start another.
        let were_stopped = !traced.is_empty() && traced.iter().all(|thread| !runs(process, *thread));
        let threads =
            fs::read_dir(format!("/proc/{process}/task")).with_context(|| format!("process {process} has ended"))?;
        let threads: BTreeSet<Pid> =
            threads.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok()).map(Pid::from_raw).collect();
        if were_stopped && threads.is_subset(&traced) {
            return Ok(threads);
        }
        for thread in &threads - &traced {
            match ptrace::seize(thread, ptrace::Options::empty()).and_then(|()| ptrace::interrupt(thread)) {
                Ok(()) => _ = traced.insert(thread),
                Err(Errno::ESRCH) => {}
                Err(_) if !runs(process, thread) && !traced.is_empty() => _ = traced.insert(thread),
                Err(error) => {
                    let why = "a debugger has it, or kernel.yama.ptrace_scope is 3";
                    return Err(error).with_context(|| format!("trace process {process}; perhaps {why}"));
                }
            }
        }
        ensure!(began.elapsed() < LIMIT, "process {process} does not stop within {LIMIT:?}");
        std::thread::sleep(Duration::from_millis(2));
    }
}

/// Whether one of them has been killed. Its parent learns of that only from its tracer.
pub(super) fn has_ended(threads: &BTreeSet<Pid>) -> bool {
    let flags = WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT | WaitPidFlag::__WALL;
    let is_dead = |thread: &Pid| {
        matches!(
            waitid(Id::Pid(*thread), flags),
            Ok(nix::sys::wait::WaitStatus::Signaled(_, nix::sys::signal::SIGKILL, _))
        )
    };
    threads.iter().any(is_dead)
}

fn runs(process: Pid, thread: Pid) -> bool {
    let stat = fs::read_to_string(format!("/proc/{process}/task/{thread}/stat")).unwrap_or_default();
    stat.rsplit_once(") ").is_some_and(|(_, rest)| !rest.starts_with(['t', 'Z', 'X']))
}
