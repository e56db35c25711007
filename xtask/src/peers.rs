//! Builds peers from their Go modules: servers and clients of other projects, with which ours are compared and tested.
//!
//! Versions are pinned in `tests/interop/*/go.mod` and checked by `go.sum`. The binaries are in `target/peers/`.
//! Nothing else in the repository needs Go.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;
use std::{env, fs};

use anyhow::{Context, Result, bail};

use crate::repo;

/// The oldest version of Go that can build the modules.
const GO: (u32, u32) = (1, 27);

/// A binary, the folder below `tests/interop/` that pins its version, and its Go package.
struct Peer {
    name: &'static str,
    module: &'static str,
    package: &'static str,
}

const PEERS: [Peer; 8] = [
    Peer { name: "etcd-3.6.16", module: "etcd", package: "go.etcd.io/etcd/server/v3" },
    Peer { name: "etcdctl", module: "etcd", package: "go.etcd.io/etcd/etcdctl/v3" },
    Peer { name: "etcdutl", module: "etcd", package: "go.etcd.io/etcd/etcdutl/v3" },
    Peer { name: "etcd-3.5", module: "etcd-3.5", package: "go.etcd.io/etcd/server/v3" },
    Peer { name: "etcdutl-3.5", module: "etcd-3.5", package: "go.etcd.io/etcd/etcdutl/v3" },
    Peer { name: "interop-etcd", module: "etcd", package: "./client" },
    Peer { name: "robustness", module: "robustness", package: "." },
    // The first build of this one takes minutes, because it needs much of Cilium.
    Peer { name: "interop-cilium", module: "cilium-kvstore", package: "." },
];

/// Peers that take too long to build for every test run.
const SLOW: [Peer; 10] = [
    Peer { name: "benchmark", module: "etcd-benchmark", package: "go.etcd.io/etcd/v3/tools/benchmark" },
    Peer {
        name: "kubernetes-storage.test",
        module: "kubernetes-storage",
        package: "k8s.io/apiserver/pkg/storage/etcd3",
    },
    Peer { name: "kube-apiserver", module: "kube-apiserver", package: "./server" },
    Peer { name: "kube-client", module: "kube-apiserver", package: "./client" },
    Peer {
        name: "clustermesh-apiserver",
        module: "cilium-apiserver",
        package: "github.com/cilium/cilium/clustermesh-apiserver",
    },
    Peer { name: "hubble", module: "cilium-apiserver", package: "github.com/cilium/cilium/hubble" },
    Peer { name: "hubble-relay", module: "cilium-apiserver", package: "github.com/cilium/cilium/hubble-relay" },
    Peer { name: "interop-mcs", module: "cilium-apiserver", package: "./mcs" },
    Peer {
        name: "clustermesh-apiserver-1.19",
        module: "cilium-apiserver-1.19",
        package: "github.com/cilium/cilium/clustermesh-apiserver",
    },
    Peer {
        name: "clustermesh-apiserver-1.18",
        module: "cilium-apiserver-1.18",
        package: "github.com/cilium/cilium/clustermesh-apiserver",
    },
];

/// Peers that only `--kubernetes` and its benchmark need.
const KUBERNETES: [Peer; 5] = [
    Peer { name: "containerd", module: "containerd", package: "github.com/containerd/containerd/v2/cmd/containerd" },
    Peer {
        name: "containerd-shim-runc-v2",
        module: "containerd",
        package: "github.com/containerd/containerd/v2/cmd/containerd-shim-runc-v2",
    },
    Peer { name: "ctr", module: "containerd", package: "github.com/containerd/containerd/v2/cmd/ctr" },
    Peer { name: "karpenter", module: "karpenter", package: "sigs.k8s.io/karpenter/kwok" },
    Peer { name: "kube-informers", module: "kube-apiserver", package: "./informers" },
];

/// Peers that only a benchmark needs.
const BENCHMARKS: [Peer; 2] = [
    Peer { name: "etcd-3.7", module: "robustness", package: "go.etcd.io/etcd/server/v3" },
    Peer { name: "hubble-parser", module: "cilium-apiserver", package: "./parser" },
];

/// Kubernetes' own network tests, and what runs in their clusters.
const E2E: [Peer; 9] = [
    Peer { name: "kubectl", module: "kubernetes-e2e", package: "k8s.io/kubernetes/cmd/kubectl" },
    Peer { name: "mcs-conformance.test", module: "mcs-conformance", package: "." },
    Peer { name: "agnhost", module: "kubernetes-e2e", package: "./agnhost" },
    Peer { name: "coredns", module: "kubernetes-e2e", package: "./coredns" },
    Peer { name: "webhook", module: "kubernetes-e2e", package: "./webhook" },
    Peer { name: "e2e.test", module: "kubernetes-e2e", package: "." },
    Peer { name: "ginkgo", module: "kubernetes-e2e", package: "github.com/onsi/ginkgo/v2/ginkgo" },
    Peer { name: "kube-proxy", module: "kubernetes-e2e", package: "k8s.io/kubernetes/cmd/kube-proxy" },
    Peer {
        name: "regression-issue-74839",
        module: "kubernetes-e2e",
        package: "k8s.io/kubernetes/test/images/regression-issue-74839",
    },
];

/// The conformance suite of Gateway API, and its backend.
const GATEWAY: [Peer; 2] = [
    Peer { name: "gateway-conformance.test", module: "gateway-conformance", package: "." },
    Peer {
        name: "echo-basic",
        module: "gateway-conformance",
        package: "sigs.k8s.io/gateway-api/conformance/echo-basic",
    },
];

/// Whether the peers are available.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Peers {
    Built,
    /// Go is missing or too old, which was already reported.
    NoGo,
}

/// Builds the peers that are missing or out of date. Without Go, prints what is left out.
///
/// # Errors
/// If a build fails; in CI also if there is no Go.
pub(crate) fn build() -> Result<Peers> {
    build_all(PEERS.iter())
}

/// Whether the Go tests in this folder are a peer, and so are run by some suite.
pub(crate) fn builds_tests_of(folder: &Path) -> bool {
    E2E.iter().chain(&GATEWAY).any(|peer| peer.name.ends_with(".test") && module(peer) == folder)
}

/// Does the same as [`build`] for the peers with these names, including slow ones.
///
/// # Errors
/// As for [`build`].
pub(crate) fn build_these(names: &[&str]) -> Result<Peers> {
    build_all(
        PEERS
            .iter()
            .chain(&SLOW)
            .chain(&KUBERNETES)
            .chain(&E2E)
            .chain(&GATEWAY)
            .chain(&BENCHMARKS)
            .filter(|peer| names.contains(&peer.name)),
    )
}

/// Does the same as [`build`], and also builds the slow peers.
///
/// # Errors
/// As for [`build`].
pub(crate) fn build_slow() -> Result<Peers> {
    match build()? {
        Peers::Built => build_all(SLOW.iter()),
        Peers::NoGo => Ok(Peers::NoGo),
    }
}

fn build_all(peers: impl Iterator<Item = &'static Peer>) -> Result<Peers> {
    let stale = stale(peers)?;
    if stale.is_empty() {
        return Ok(Peers::Built);
    }
    if let Err(error) = check_go() {
        if env::var_os("CI").is_some() {
            return Err(error.context("in CI nothing may be left out"));
        }
        eprintln!("peers: {error:#}");
        eprintln!("peers: the tests with programs that are built with Go are skipped");
        return Ok(Peers::NoGo);
    }
    let started = Instant::now();
    for (peer, sources) in &stale {
        build_one(peer, *sources)?;
    }
    let names: Vec<&str> = stale.iter().map(|(peer, _)| peer.name).collect();
    eprintln!("peers: built {} ({:.0} s)", names.join(", "), started.elapsed().as_secs_f64());
    Ok(Peers::Built)
}

/// The path of a peer's binary.
pub(crate) fn binary(name: &str) -> PathBuf {
    repo::target().join("peers").join(name)
}

/// Where Go has the files of a module, in the version that this folder of `tests/interop` pins.
pub(crate) fn files_of(folder: &str, name: &str) -> Result<PathBuf> {
    let mut go = Command::new("go");
    go.args(["mod", "download", "-json", name]).current_dir(repo::root().join("tests/interop").join(folder));
    let found: serde_json::Value = serde_json::from_str(&repo::output(&mut go)?)?;
    found["Dir"].as_str().map(PathBuf::from).with_context(|| format!("Go cannot get {name}: {found}"))
}

fn stamp(name: &str) -> PathBuf {
    binary(name).with_file_name(format!("{name}.stamp"))
}

fn module(peer: &Peer) -> PathBuf {
    repo::root().join("tests/interop").join(peer.module)
}

/// The peers that must be built, each with the fingerprint of its sources.
fn stale(peers: impl Iterator<Item = &'static Peer>) -> Result<Vec<(&'static Peer, u64)>> {
    let mut stale = Vec::new();
    for peer in peers {
        let sources = fingerprint(&module(peer), peer.package.starts_with('.') || peer.name.ends_with(".test"))?;
        let built = fs::read_to_string(stamp(peer.name)).unwrap_or_default();
        if built != sources.to_string() || !binary(peer.name).exists() {
            stale.push((peer, sources));
        }
    }
    Ok(stale)
}

/// A hash of the pinned versions, and of the sources if they are ours.
fn fingerprint(module: &Path, ours: bool) -> Result<u64> {
    let mut hasher = DefaultHasher::new();
    for path in repo::files(module)? {
        let name = path.file_name().unwrap_or_default();
        if ours || name == "go.mod" || name == "go.sum" {
            fs::read(&path).with_context(|| format!("read {}", path.display()))?.hash(&mut hasher);
        }
    }
    Ok(hasher.finish())
}

fn build_one(peer: &Peer, sources: u64) -> Result<()> {
    eprintln!("peers: building {}", peer.name);
    let binary = binary(peer.name);
    fs::create_dir_all(binary.parent().context("the build directory has a parent")?)?;
    let mut go = Command::new("go");
    go.args(if peer.name.ends_with(".test") { &["test", "-c", "-vet=off"][..] } else { &["build"] });
    // The compiler takes 0.6 of its time without debug information, with one thread a package and with fewer collections.
    // The code is the same.
    go.args(["-gcflags=all=-dwarf=false -c=1", "-ldflags=-w"]).env("GOGC", "400").env("GOMEMLIMIT", "2GiB");
    go.args(["-buildvcs=false", "-mod=readonly", "-o"]).arg(&binary).arg(peer.package);
    if ["containerd", "gateway-conformance", "kubernetes-e2e"].contains(&peer.module) {
        // Leaves out containerd's snapshotters that need C headers, and lets programs run in any image.
        go.env("CGO_ENABLED", "0");
    }
    repo::run(go.current_dir(module(peer)))?;
    fs::write(stamp(peer.name), sources.to_string()).with_context(|| format!("note what {} is built of", peer.name))
}

pub(crate) fn check_go() -> Result<()> {
    let printed = repo::output(Command::new("go").args(["env", "GOVERSION"])).context("look for Go")?;
    let Some(found) = version(printed.trim()) else { bail!("go env GOVERSION prints {:?}", printed.trim()) };
    if found < GO {
        bail!("Go {}.{} is older than {}.{}", found.0, found.1, GO.0, GO.1);
    }
    Ok(())
}

/// Major and minor of "go1.26.8".
fn version(printed: &str) -> Option<(u32, u32)> {
    let mut parts = printed.strip_prefix("go")?.split(|c: char| !c.is_ascii_digit());
    Some((parts.next()?.parse().ok()?, parts.next()?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn go_versions_compare_by_number() {
        assert_eq!(version("go1.26.8"), Some((1, 26)));
        assert_eq!(version("go1.27rc1"), Some((1, 27)));
        assert_eq!(version("devel"), None);
        assert!(version("go1.9.2") < Some(GO));
    }

    #[test]
    fn another_version_of_a_peer_is_another_fingerprint() {
        let module = tempfile::tempdir().unwrap();
        fs::write(module.path().join("go.mod"), "v1").unwrap();
        fs::write(module.path().join("main.go"), "one").unwrap();
        let (theirs, ours) = (fingerprint(module.path(), false).unwrap(), fingerprint(module.path(), true).unwrap());
        fs::write(module.path().join("main.go"), "two").unwrap();
        assert_eq!(fingerprint(module.path(), false).unwrap(), theirs);
        assert_ne!(fingerprint(module.path(), true).unwrap(), ours);
        fs::write(module.path().join("go.mod"), "v2").unwrap();
        assert_ne!(fingerprint(module.path(), false).unwrap(), theirs);
    }
}
