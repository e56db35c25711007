//! `cargo xtask test --guest`: the integration tests that need modules which this machine's kernel may lack, on Debian's kernels,
//! and the package for arm64.

use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use super::jobs::{Job, UNCAPTURED};
use super::needs::{self, Need};
use super::totals::Totals;
use super::{binaries, pool};
use crate::arch::{self, Arch};
use crate::{package, released, repo, setup};

/// In the names of the tests that run nowhere else.
pub(crate) const ONLY_THERE: &str = "::in_guest_";
/// These run with a program in place of the kernel's WireGuard elsewhere.
const ALSO_THERE: &str = "encryption::wireguard_";
/// Asks tests for the fixtures of a release.
const WRITE: &str = "CAUSEWAY_WRITE_RELEASE";
/// The oldest kernel and the newest.
const SUITES: [&str; 2] = ["bookworm-backports", "bullseye"];
/// In the reason of a skip that an old kernel excuses.
const TOO_OLD: &str = ": before Linux ";

/// All that the arm64 machine has beside our package: a shell, nsenter and etcdctl with their libraries.
const ON_ARM64: [&str; 7] =
    ["busybox-static", "etcd-client", "libc6", "libgcc-s1", "libpcre2-8-0", "libselinux1", "util-linux"];

pub(super) fn run(filter: Option<&str>, fast_paths: Option<&str>) -> Result<()> {
    setup::run(setup::Purpose::Test)?;
    match filter {
        Some("arm64") => demo_on_arm64(),
        Some(_) => integration_tests(filter, fast_paths),
        None => integration_tests(None, fast_paths).and(demo_on_arm64()),
    }
}

fn demo_on_arm64() -> Result<()> {
    setup::install_missing(&["busybox-static", "qemu-system-arm"])?;
    let (root, packages) = (repo::target().join("arm64-guest"), repo::target().join("package"));
    let version = env!("CARGO_PKG_VERSION");
    package::release(Arch::Arm64, &packages, version)?;
    setup::debian::unpack(&root, &arch::DEBIAN, Arch::Arm64, |_| Ok(ON_ARM64.map(str::to_owned).into()))?;
    setup::kernels::unpack("bookworm", Arch::Arm64, &root.join("kernel"))?;
    let package = packages.join(format!("causeway_{version}_arm64.deb"));
    repo::run(Command::new("dpkg-deb").arg("--extract").arg(package).arg(&root))?;
    let script =
        "mkdir /more; /bin/busybox --install -s /more; PATH=/usr/bin:/bin:/more causeway demo --only 1,2,3,4,5";
    repo::run(guest().arg(root.join("kernel")).arg(script).arg(&root))
}

fn guest() -> Command {
    Command::new(repo::root().join("xtask/src/test/guest.sh"))
}

/// Each test has a machine of its own, so that it finds nothing of the one before.
fn integration_tests(filter: Option<&str>, fast_paths: Option<&str>) -> Result<()> {
    let kernels = setup::fetch_kernels()?;
    let built = binaries::read(&repo::output(binaries::build_first().stderr(Stdio::inherit()))?)?;
    let binary = built.iter().find(|binary| binary.is_of_integration_tests()).context("find the integration tests")?;
    let tests = binary.tests.iter().map(|test| test.name.as_str());
    let tests = tests.filter(|test| filter.is_none_or(|filter| test.contains(filter)));
    let takes_any = filter.is_some() && fast_paths.is_some();
    let tests: Vec<_> =
        tests.filter(|test| takes_any || test.contains(ONLY_THERE) || test.contains(ALSO_THERE)).collect();
    ensure!(!tests.is_empty(), "no test for a guest has that name");
    let needs_releases = tests.iter().any(|test| needs::of(test).any(|need| need == Need::Released));
    let releases = needs_releases.then(released::build_packages).transpose()?.unwrap_or_default();
    let writes = if std::env::var_os(WRITE).is_some() { format!("{WRITE}=1") } else { String::new() };
    let mut totals = Totals::default();
    for (suite, test) in SUITES.into_iter().flat_map(|suite| tests.iter().map(move |test| (suite, test))) {
        let script = format!(
            "cd {:?} && CI=true CAUSEWAY_TEST_EMULATED=1 CAUSEWAY_TEST_RELEASED={releases:?} {writes} \
             CAUSEWAY_TEST_FAST_PATHS={} {:?} {} --include-ignored --exact {test}",
            repo::root().join("tests"),
            fast_paths.unwrap_or_default(),
            binary.path,
            UNCAPTURED.join(" ")
        );
        let mut command = guest();
        command.arg(kernels.join(suite)).arg(script);
        let job = Job::of_command(&format!("{test} on {suite}"), command);
        println!("=== {}", job.name);
        let ended = pool::run_one(job, None, None)?;
        println!("{}", ended.output);
        totals.add(&ended);
    }
    totals.print();
    totals.check(|skip| skip.contains(TOO_OLD))
}
