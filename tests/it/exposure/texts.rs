//! Tests output that contains passwords in URLs, or names chosen by others.

use std::fs::File;
use std::io::Read;
use std::process::{Command, Stdio};

use super::{binary, says, start};
use crate::secrets::port;

const PASSWORD: &str = "canary-typed-31e0";

/// Runs a command that must fail; returns its combined output.
fn told(words: &[&str]) -> String {
    let output = Command::new(binary()).args(words).stdin(Stdio::null()).output().unwrap();
    assert!(!output.status.success(), "{words:?} succeeded");
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

#[test]
fn no_error_repeats_a_password() {
    let _shared = crate::share_machine();
    let own = ["--cluster-name=east", "--cluster-id=1"];
    for user in ["root:", "root:a,", "root:a/", "root:a=b,c=", "root:a@", "root:a\""] {
        for scheme in ["http://", ""] {
            let option = format!("--kvstore-opt=etcd.address={scheme}{user}{PASSWORD}@127.0.0.1:1");
            for words in [
                &["operator", own[0], own[1], &option][..],
                &["agent", own[0], own[1], "--ipv4-range=10.9.0.0/24", &option],
                &["clustermesh-apiserver", "clustermesh", own[0], own[1], &option],
                &["clustermesh-apiserver", "kvstoremesh", own[0], own[1], &option],
                &["join-server", own[0], own[1], &option],
                &["kvstore", &option, "get", "x"],
                &["kvstore", &option, "status"],
            ] {
                let said = told(words);
                assert!(!said.contains(PASSWORD), "{words:?}: {said}");
            }
        }
    }
    let url = format!("http://root:{PASSWORD}@127.0.0.1:1");
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("client.yaml");
    std::fs::write(&file, format!("endpoints: [\"{url}\"]\n")).unwrap();
    let config = format!("--kvstore-opt=etcd.config={}", file.display());
    let data = format!("--data-dir={}", folder.path().join("data").display());
    for words in [
        &["kvstore", "migrate", "--from", &url, "--to", &url][..],
        &["kvstore", "serve", &format!("--listen-client-urls={url}"), &data],
        &["kvstore", &config, "get", "x"],
        &["agent", &format!("--prometheus-serve-addr={url}")],
        &["troubleshoot", "kvstore", &config],
    ] {
        let said = told(words);
        assert!(!said.contains(PASSWORD), "{words:?}: {said}");
    }
}

/// Values are printed unchanged into a pipe, for scripts. On a terminal, a value must not be able to clear the screen
/// or forge a line.
#[test]
fn what_a_store_holds_does_not_steer_a_terminal() {
    let _shared = crate::share_machine();
    let folder = tempfile::tempdir().unwrap();
    let url = format!("http://127.0.0.1:{}", port());
    let (_store, log) =
        start(&format!("exec $CAUSEWAY kvstore serve --data-dir=data --listen-client-urls={url}"), folder.path());
    says(&log, "the store serves clients");
    let at = format!("--kvstore-opt=etcd.address={url}");
    let value = "a\x1b[2J\r\nforged => b";
    let set = Command::new(binary()).args(["kvstore", &at, "set", "--key=k", "--value", value]).status().unwrap();
    assert!(set.success());
    let get = || {
        let mut get = Command::new(binary());
        get.args(["kvstore", &at, "get", "k"]);
        get
    };
    assert_eq!(get().output().unwrap().stdout, format!("k => {value}\n").as_bytes());
    let terminal = nix::pty::openpty(None, None).unwrap();
    assert!(get().stdout(Stdio::from(terminal.slave)).status().unwrap().success());
    let mut shown = Vec::new();
    // Reading ends with an error when the terminal is closed.
    File::from(terminal.master).read_to_end(&mut shown).ok();
    assert_eq!(String::from_utf8_lossy(&shown), "k => a\\u{1b}[2J\\r\\nforged => b\r\n");
}
