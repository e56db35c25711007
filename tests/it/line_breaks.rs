//! A line break in a name, a key, a label or a file's name began a line of its own, which could pose as any other.

use anyhow::{Result, ensure};
use serde_json::json;
use testbed::demo::SETTLE;
use testbed::{Mesh, PodSpec, wait_until};

const BROKEN: &str = "a\nforged";

#[test]
fn no_value_begins_a_line_of_its_own() {
    let Some(_machine) = crate::lock_machine("line breaks") else { return };
    let folder = tempfile::tempdir().unwrap();
    let mut plan = crate::plan(folder.path(), 1);
    plan.clusters[0].nodes.truncate(1);
    scenario(&mut crate::mesh(plan).expect("the mesh comes up")).unwrap();
}

fn scenario(mesh: &mut Mesh) -> Result<()> {
    let node = mesh.cluster("east")?.nodes[0].clone();
    mesh.add_pod("east", 0, PodSpec::new("demo", "web", "web"))?;
    let policy = |name: &str, spec| {
        let metadata = json!({"name": name, "namespace": "demo"});
        json!({"apiVersion": "cilium.io/v2", "kind": "CiliumNetworkPolicy", "metadata": metadata, "spec": spec})
            .to_string()
    };
    let peers = json!([{"fromEndpoints": [{"matchLabels": {"container:k": BROKEN}}]}]);
    let text = policy("valid", json!({"endpointSelector": {}, "ingress": peers}))
        + &policy("key", json!({"endpointSelector": {}, "ingress": [{BROKEN: 1}]}))
        + &policy(BROKEN, json!({"endpointSelector": {}, "ingress": [{}]}));
    mesh.manifests("east")?.write(&format!("{BROKEN}.json"), &text)?;
    let copy = mesh.plan.dir.join(format!("{BROKEN}.json"));
    std::fs::write(&copy, text)?;
    let (store, _) = mesh.store("east")?;
    store.etcdctl(&["put", "cilium/state/identities/v1/id/70000", &format!("k8s:app={BROKEN};")])?;
    let copy = copy.display().to_string();
    for words in [
        &["policy", "validate", &copy][..],
        &["policy", "test", &copy],
        &["policy", "get"],
        &["policy", "refused"],
        &["policy", "selectors"],
        &["policy", "explain", "demo/web", "demo/web", "80"],
        &["status", "--verbose"],
        &["identity", "list"],
        &["endpoint", "get", BROKEN],
    ] {
        wait_until(&words.join(" "), SETTLE, || {
            let mut command = std::process::Command::new(&mesh.binaries.causeway);
            let output = command.env("CAUSEWAY_SOCK", &node.socket).args(words).output()?;
            let text = String::from_utf8([output.stdout, output.stderr].concat())?;
            ensure!(text.contains("a\\nforged"), "the value is not shown: {text}");
            ensure!(text.matches("forged").count() == text.matches("\\nforged").count(), "it is not escaped: {text}");
            Ok(())
        })?;
    }
    Ok(())
}
