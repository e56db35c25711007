//! Nodes probe each other. A blocked tunnel and an unreachable node must be reported by all other nodes, and nothing
//! else may be reported.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use testbed::{Mesh, NodePlan, PodSpec, run, wait_until};

/// Time limit for the other nodes to report a problem, in a mesh of this size.
const NOTICED: Duration = Duration::from_secs(30);

#[test]
fn a_blocked_tunnel_and_a_lost_node_are_in_the_status_within_half_a_minute() {
    let Some(_machine) = crate::lock_machine("probes") else { return };
    let folder = tempfile::tempdir().unwrap();
    let mut mesh = crate::mesh(crate::plan(folder.path(), 2)).expect("the mesh comes up");
    answers(&mut mesh).expect("nodes answer each other, and pods as policy lets them");
    blocked(&mesh).expect("a blocked tunnel is noticed");
    lost(&mesh).expect("a lost node is noticed");
}

fn status(mesh: &Mesh, node: &NodePlan) -> String {
    // The command fails if there is an alarm, but prints the same text.
    mesh.causeway(node, &["status"]).unwrap_or_else(|error| format!("{error:#}"))
}

fn has(text: &str, parts: &[&str]) -> Result<()> {
    parts.iter().try_for_each(|part| {
        ensure!(text.contains(part), "no {part:?} in:\n{text}");
        Ok(())
    })
}

fn all_well(mesh: &Mesh) -> Result<()> {
    wait_until("every node reaches every other", NOTICED, || {
        for node in mesh.plan.clusters.iter().flat_map(|cluster| &cluster.nodes) {
            let text = status(mesh, node);
            has(&text, &["Cluster health: 4/4 reachable"])?;
            ensure!(!text.contains("nodes/"), "{text}");
        }
        Ok(())
    })
}

fn answers(mesh: &mut Mesh) -> Result<()> {
    all_well(mesh)?;
    let (here, there) = (mesh.node("east-1")?.clone(), mesh.node("east-2")?.clone());
    // The first ping may leave before the kernel knows the way to a new node, and only the next round repeats it.
    let text = wait_until("every probe is answered", NOTICED, || {
        let text = mesh.causeway(&here, &["health", "status"])?;
        ensure!(text.matches("OK, RTT=").count() == 16, "four nodes, two addresses, two questions:\n{text}");
        Ok(text)
    })?;
    has(
        &text,
        &["east/east-1 (localhost):", "west/west-2:", "Endpoint connectivity to 10.1.2.254:", "ICMP to stack:   OK"],
    )?;
    has(&mesh.causeway(&here, &["status", "--all-health"])?, &["west/west-1", "192.168.240.12"])?;

    // Udev assigns a new MAC address to a device unless the current one was set explicitly, which type 3 means.
    let script = "mount -t sysfs none /sys && cat /sys/class/net/lxc_health/addr_assign_type";
    let kind = run(&here.netns, &["unshare", "--mount", "sh", "-c", script])?;
    ensure!(kind.trim() == "3", "the health endpoint's address is of kind {kind}");

    // Send the requests of Cilium's agents, from the host and, subject to policy, from a pod.
    let ask = |netns: &str, ip: &str, path: &str| {
        let url = format!("http://{ip}:4240{path}");
        run(netns, &["curl", "-s", "--max-time", "2", "-o", "/dev/null", "-w", "%{http_code}", &url])
    };
    for ip in [there.ipv4.to_string(), "10.1.2.254".to_owned()] {
        ensure!(ask(&here.netns, &ip, "/hello")? == "200", "{ip} does not answer");
        ensure!(ask(&here.netns, &ip, "/metrics")? == "404", "{ip} answers more than probes");
    }
    mesh.add_pod("east", 0, PodSpec::new("demo", "curious", "curious"))?;
    let pod = mesh.pod("curious")?.netns.clone();
    ensure!(ask(&pod, "10.1.2.254", "/hello")? == "200", "nothing forbids it");
    let egress = |entity: &str| {
        let subject = serde_json::json!({"matchLabels": {"app": "curious"}});
        serde_json::json!({"endpointSelector": subject, "egress": [{"toEntities": [entity]}]})
    };
    for (entity, expected) in [("world", false), ("health", true)] {
        mesh.manifests("east")?.policy("demo", "curious", &egress(entity))?;
        wait_until("the policy holds for the health endpoint", NOTICED, || {
            let answer = ask(&pod, "10.1.2.254", "/hello");
            ensure!(answer.is_ok() == expected, "with {entity}: {answer:?}");
            Ok(())
        })?;
    }
    ensure!(!mesh.causeway(&here, &["endpoint", "list"])?.contains("reserved:health"), "it is no pod");
    Ok(())
}

fn blocked(mesh: &Mesh) -> Result<()> {
    let there = mesh.node("east-2")?;
    let chain = |hook: &str| format!("chain {hook} {{ type filter hook {hook} priority 0; udp dport 8472 drop; }};");
    let rules = format!("table inet blocked {{ {} {} }}", chain("input"), chain("output"));
    run(&there.netns, &["nft", &rules])?;
    let begun = Instant::now();
    for name in ["east-1", "west-1"] {
        let node = mesh.node(name)?;
        wait_until(&format!("{name} notices"), NOTICED, || {
            let text = status(mesh, node);
            let alarm = "open UDP port 8472 between the nodes";
            has(&text, &["Cluster health: 3/4 reachable", "nodes/overlay: 1 of 3 other nodes", "east/east-2", alarm])
        })?;
        println!("{name} noticed the blocked tunnel after {:.1} s", begun.elapsed().as_secs_f64());
        let text = mesh.causeway(node, &["metrics", "list", "-p", "node_health_connectivity_status"])?;
        let counted = |line: &str| line.contains("status=\"unreachable\" type=\"endpoint\"") && line.ends_with(" 1");
        ensure!(text.lines().any(counted), "{text}");
    }
    run(&there.netns, &["nft", "delete table inet blocked"])?;
    all_well(mesh)
}

fn lost(mesh: &Mesh) -> Result<()> {
    let there = mesh.node("east-2")?;
    mesh.network.set_port(&there.uplink, false)?;
    let begun = Instant::now();
    let noticed = |name: &str, parts: &[&str]| -> Result<()> {
        let node = mesh.node(name)?;
        wait_until(&format!("{name} notices"), NOTICED, || has(&status(mesh, node), parts))?;
        println!("{name} noticed the lost node after {:.1} s", begun.elapsed().as_secs_f64());
        Ok(())
    };
    noticed("west-2", &["Cluster health: 3/4 reachable", "nodes/unreachable: 1 of 3 other nodes", "east/east-2"])?;
    noticed("east-2", &["Cluster health: 1/4 reachable", "this node is probably cut off"])?;
    mesh.network.set_port(&there.uplink, true)?;
    all_well(mesh)
}
