//! Keeps a test apart from the machine, and from other tests.

use std::process::Command;

/// The script that runs as the first process of the sandbox. It mounts file systems of its own for namespaces and pins,
/// and ends on signals, which a first process would otherwise ignore. A shell starts a background command with two
/// signals ignored, which the children of a test would inherit.
const SANDBOX: &str = r#"
set -e
mkdir -p /run/netns /sys/fs/bpf
mount -t tmpfs tmpfs /run/netns
mount -t bpf bpf /sys/fs/bpf
trap 'exit 130' INT TERM HUP
env --default-signal=INT,QUIT "$@" &
wait $!
"#;

/// Runs the command with mounts and process ids of its own. However the tests end, the kernel then removes their
/// namespaces, pins and processes.
pub(crate) fn sandboxed(command: &Command) -> Command {
    let mut sandboxed = Command::new("setpriv");
    // The sandbox also ends when its runner is killed.
    sandboxed.args(["--pdeathsig", "KILL", "unshare"]);
    sandboxed.args(["--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "--propagation", "private", "--"]);
    crate::repo::wrap(sandboxed.args(["sh", "-c", SANDBOX, "sh"]), command);
    sandboxed
}

/// Runs the command before other work of the machine, as far as the kernel allows. Where it shares CPU time by sessions,
/// the priority of a process counts only within its session, so the command gets one of its own.
pub(super) fn with_priority(command: &Command) -> Command {
    let script = r#"{ echo -20 >/proc/self/autogroup; } 2>/dev/null; exec nice -n -20 "$@""#;
    let mut first = Command::new("setsid");
    crate::repo::wrap(first.args(["sh", "-c", script, "sh"]), command);
    first
}
