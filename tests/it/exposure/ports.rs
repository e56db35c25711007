//! Tests clients that hold idle connections, and clients that request what they may not see.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use nix::sys::resource::{Resource, getrlimit, setrlimit};

use super::{api_server, binary, says, start};
use crate::secrets::port;

fn get(port: u16, path: &str) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("it answers");
    answer
}

/// Regression: processes start with the usual limit of 1,024 open files. More idle connections than that to the public
/// health port kept out probes and other clusters.
#[test]
fn silent_connections_keep_neither_probes_nor_other_clusters_out() {
    let _shared = crate::share_machine();
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
    setrlimit(Resource::RLIMIT_NOFILE, hard, hard).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let (health, store) = (port(), port());
    let (_server, log) = start(&format!("ulimit -Sn 1024; {}", api_server(health, store)), folder.path());
    says(&log, "serving other clusters");
    let silent: Vec<_> = (0..1_100).map(|_| TcpStream::connect(("127.0.0.1", health)).unwrap()).collect();
    assert!(get(health, "/readyz").starts_with("HTTP/1.0 200"));
    let at = format!("--kvstore-opt=etcd.address=http://127.0.0.1:{store}");
    let read = Command::new(binary()).args(["kvstore", &at, "get", "cilium/cluster-config/east"]).output().unwrap();
    assert!(read.status.success(), "another cluster cannot read: {}", String::from_utf8_lossy(&read.stderr));
    let metrics = get(store, "/metrics");
    let value = |name: &str| {
        let line = metrics.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_else(|| panic!("no {name}"));
        line.trim().parse::<f64>().unwrap()
    };
    let (open, max) = (value("process_open_fds "), value("process_max_fds "));
    assert!(open < 400.0 && max == hard as f64, "{open} files are open, and there may be {max}");
    drop(silent);
}

/// Runs a script in its own network namespace, in which the stranger has the address 192.0.2.7.
fn in_a_network(script: &str) -> String {
    let script = format!(
        "ip link set lo up; ip address add 192.0.2.7/32 dev lo; trap 'kill $(jobs -p) 2>/dev/null' EXIT\n\
         ask() {{ for _ in $(seq 150); do\n\
             if exec 3<>/dev/tcp/$1/$2; then printf 'GET %s HTTP/1.0\\r\\n\\r\\n' $3 >&3; head -n1 <&3; return; fi; sleep 0.2\n\
         done 2>/dev/null; echo 'no answer'; }}\n{script}"
    );
    let mut unshare = Command::new("unshare");
    if !nix::unistd::geteuid().is_root() {
        unshare.arg("--map-root-user");
    }
    let folder = tempfile::tempdir().unwrap();
    let output = unshare.args(["--net", "bash", "-c", &script]).env("CAUSEWAY", binary()).current_dir(&folder).output();
    let output = output.unwrap();
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

#[test]
fn a_store_that_is_open_to_strangers_says_so() {
    let _shared = crate::share_machine();
    let serve = "$CAUSEWAY kvstore serve --data-dir=data --log-format=text";
    let said = in_a_network(&format!(
        "{serve} --listen-client-urls=http://192.0.2.7:2379 & ask 192.0.2.7 2379 /health
         $CAUSEWAY kvstore --kvstore-opt=etcd.address=http://192.0.2.7:2379 set --key a --value b && echo written; sleep 0.5"
    ));
    assert!(said.contains("written"), "released command lines go on: {said}");
    let warning = said.lines().find(|line| line.contains("anyone who can reach http://192.0.2.7:2379, pods included"));
    let warning = warning.unwrap_or_else(|| panic!("{said}"));
    assert!(warning.contains("level=warning") && warning.contains("--trusted-ca-file=FILE"), "{warning}");
    let quiet =
        in_a_network(&format!("{serve} --listen-client-urls=http://127.0.0.1:2379 & ask 127.0.0.1 2379 /health"));
    assert!(quiet.contains("200 OK") && !quiet.contains("anyone who can reach"), "{quiet}");
}

#[test]
fn a_mirror_keeps_its_metrics_to_its_machine_when_it_is_told_to() {
    let _shared = crate::share_machine();
    let mirror = "$CAUSEWAY clustermesh-apiserver kvstoremesh --cluster-name=east --cluster-id=1 \
                  --kvstore-opt=etcd.address=http://127.0.0.1:1 --api-serve-addr=127.0.0.1:9889";
    let ask = "& ask 192.0.2.7 9880 /metrics; ask 127.0.0.1 9880 /metrics; ask 192.0.2.7 9880 /healthz";
    let statuses = |option: &str| {
        let said = in_a_network(&format!("{mirror} {option} {ask}"));
        let answers = said.lines().filter_map(|line| line.strip_prefix("HTTP/1.0 "));
        answers.map(|line| line.split(' ').next().unwrap_or_default().to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(statuses("--health-metrics-for=local"), ["403", "200", "200"]);
    assert_eq!(statuses(""), ["200", "200", "200"], "released command lines go on");
}
