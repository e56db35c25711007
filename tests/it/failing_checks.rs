//! Runs each check of the demo's proofs on a system that is broken accordingly. The check must fail.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use testbed::demo::{Demo, dump, policy, service, talk};
use testbed::flow::Flow;

#[test]
fn checkers_fail_on_broken_systems() {
    let Some(_machine) = crate::lock_machine("broken") else { return };
    let folder = tempfile::tempdir().unwrap();
    let mut demo = crate::demo(folder.path()).expect("the mesh comes up");
    for (name, check) in [
        ("without its policy a forbidden flow is delivered", policy_removed as fn(&mut Demo) -> Result<()>),
        ("another identity on the wire", vni_altered),
        ("one backend only", one_backend_only),
        ("a lossy link", lossy_link),
        ("a row that went", row_gone),
    ] {
        check(&mut demo).unwrap_or_else(|error| panic!("{name}: {error:#}"));
    }
}

/// Expects a check to fail.
fn must_fail(what: &str, result: Result<()>) -> Result<()> {
    match result {
        Ok(()) => bail!("the checker did not notice: {what}"),
        Err(error) => {
            println!("noticed: {error:#}");
            Ok(())
        }
    }
}

fn policy_removed(demo: &mut Demo) -> Result<()> {
    let manifests = demo.mesh.manifests("east")?;
    manifests.policy("demo", "echo", &policy::spec())?;
    demo.expect("intruder-a", "echo-b", false, false)?;
    let flow = Flow::start("intruder-a to echo-b", demo.pod("intruder-a")?, demo.pod("echo-b")?, false, 9201, 100)?;
    std::thread::sleep(Duration::from_millis(500));
    manifests.remove_policy("demo", "echo")?;
    demo.expect("intruder-a", "echo-b", false, true)?;
    std::thread::sleep(Duration::from_millis(500));
    must_fail("a forbidden flow was delivered", flow.stop()?.check_none_delivered())
}

fn vni_altered(demo: &mut Demo) -> Result<()> {
    let wanted = demo.identity_in_etcd("client-a", false)?;
    // Simulates packets of client-a that carry the identity of another pod.
    let vni = talk::vni_on_the_wire(demo, "intruder-a", "echo-b", false)?;
    ensure!(vni != wanted, "control: the two pods have identities of their own");
    must_fail("another identity on the wire", talk::check_vni("client-a", vni, wanted))
}

fn one_backend_only(demo: &mut Demo) -> Result<()> {
    demo.mesh.add_service("east", "web", "web", &service::EAST.map(str::to_owned), &[])?;
    service::wait_for_backends(demo, "client-a", service::EAST[0], &["web-a", "web-b", "web-c"])?;
    for pod in ["web-b", "web-c"] {
        service::relabel(demo, pod, "retired")?;
    }
    service::wait_for_backends(demo, "client-a", service::EAST[0], &["web-a"])?;
    let answers = testbed::demo::ask_often(demo.pod("client-a")?, service::EAST[0].parse()?, 90)?;
    let count = |name: &'static str| (name, answers.get(name).copied().unwrap_or(0).into());
    let counts = ["web-a", "web-b", "web-c"].map(count).into();
    must_fail("one backend got everything", service::check_spread(&counts, 90))
}

fn lossy_link(demo: &mut Demo) -> Result<()> {
    demo.expect("client-a", "echo-b", false, true)?;
    let flow = Flow::start("client-a to echo-b", demo.pod("client-a")?, demo.pod("echo-b")?, false, 9202, 100)?;
    std::thread::sleep(Duration::from_millis(500));
    let uplink = demo.node_of("echo-b")?.uplink.clone();
    demo.mesh.network.set_port(&uplink, false)?;
    std::thread::sleep(Duration::from_millis(300));
    demo.mesh.network.set_port(&uplink, true)?;
    demo.expect("client-a", "echo-b", false, true)?;
    std::thread::sleep(Duration::from_millis(300));
    must_fail("datagrams were lost", flow.stop()?.check_all_delivered())
}

fn row_gone(demo: &mut Demo) -> Result<()> {
    let node = demo.node_of("client-a")?.clone();
    let before = dump::all(&demo.mesh, &node)?;
    demo.mesh.remove_pod("web-a")?;
    let after = dump::all(&demo.mesh, &node)?;
    let gone: Vec<_> = before.difference(&after).cloned().collect();
    must_fail("rows went", if gone.is_empty() { Ok(()) } else { Err(anyhow::anyhow!("{gone:?} went")) })
}
