//! Whatever umask a process is started with, other users must not be able to read or write its files.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use super::{api_server, binary, says, start};
use crate::secrets::port;

/// Collects the paths and modes of everything below a folder.
fn modes(folder: &Path, found: &mut Vec<(String, u32)>) {
    for entry in fs::read_dir(folder).unwrap().map(Result::unwrap) {
        let metadata = entry.metadata().unwrap();
        found.push((entry.path().display().to_string(), metadata.permissions().mode() & 0o777));
        if metadata.is_dir() {
            modes(&entry.path(), found);
        }
    }
}

#[test]
fn an_api_server_s_files_are_its_user_s_alone() {
    let _shared = crate::share_machine();
    let folder = tempfile::tempdir().unwrap();
    let state = folder.path().join("state");
    let script = |umask: &str| format!("umask {umask}; {}", api_server(port(), port()));
    let (server, log) = start(&script("000"), folder.path());
    says(&log, "serving other clusters");
    let mut found = vec![("state".to_owned(), fs::metadata(&state).unwrap().permissions().mode() & 0o777)];
    modes(&state, &mut found);
    assert!(found.iter().any(|(path, _)| path.ends_with("root.sock")), "control: {found:?}");
    let open: Vec<_> = found.iter().filter(|(_, mode)| mode & 0o077 != 0).collect();
    assert!(open.is_empty(), "others may open {open:?}");
    drop(server);

    // A directory with the modes of an earlier release is accepted. If others may write to it, it must contain only our
    // own files.
    for (mode, refusal) in [(0o755, None), (0o777, None), (0o1777, None), (0o777, Some("planted is not ours"))] {
        fs::set_permissions(&state, fs::Permissions::from_mode(mode)).unwrap();
        if refusal.is_some() {
            std::os::unix::fs::symlink("/etc/passwd", state.join("planted")).unwrap();
        }
        let (_server, log) = start(&script("022"), folder.path());
        says(&log, refusal.unwrap_or("serving other clusters"));
        let after = fs::metadata(&state).unwrap().permissions().mode() & 0o7777;
        assert_eq!(after, if refusal.is_some() { mode } else { 0o700 }, "{mode:o}");
    }
}

/// Creates the first host's files with umask 000. If others could write to them, they could replace the cluster's
/// authority.
#[test]
fn what_up_writes_is_its_user_s_to_change() {
    let _shared = crate::share_machine();
    if !nix::unistd::geteuid().is_root() {
        println!("SKIP up: it writes a host's configuration, which needs root");
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let config = folder.path().join("etc");
    let script = format!(
        "umask 000; exec unshare --net bash -ec 'ip link set lo up; ip address add 192.0.2.7/32 dev lo; PATH=/nowhere {} up \
         --cluster-name=alpha --address=192.0.2.7 --wait=0s --config-root={} --store-data={}'",
        binary().display(),
        config.display(),
        folder.path().join("data").display(),
    );
    let output = Command::new("bash").args(["-ec", &script]).output().unwrap();
    let mut found = Vec::new();
    modes(&config, &mut found);
    assert!(found.iter().any(|(path, _)| path.ends_with("ca.key")), "{}", String::from_utf8_lossy(&output.stderr));
    let open: Vec<_> = found.iter().filter(|(_, mode)| mode & 0o022 != 0).collect();
    assert!(open.is_empty(), "others may write {open:?}");
}
