use super::*;

/// A directory of network configurations, and agents that keep it.
struct Node {
    folder: tempfile::TempDir,
    lib: tempfile::TempDir,
}

impl Node {
    fn new() -> Self {
        Self { folder: tempfile::tempdir().unwrap(), lib: tempfile::tempdir().unwrap() }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn ours(&self) -> PathBuf {
        self.path("05-causeway.conflist")
    }

    fn plugins(&self) -> Vec<String> {
        let list: Value = serde_json::from_slice(&fs::read(self.ours()).unwrap()).unwrap();
        list["plugins"].as_array().unwrap().iter().map(|plugin| plugin["type"].as_str().unwrap().to_owned()).collect()
    }

    /// Runs an agent for ten seconds, in the middle of which something happens. Returns its alarms.
    async fn run(&self, flag: &str, readiness: Readiness, event: impl FnOnce()) -> String {
        let (file, lib) = (self.ours(), self.lib.path());
        let places =
            [format!("--write-cni-conf-when-ready={}", file.display()), format!("--lib-dir={}", lib.display())];
        let file = File::of(&Args::of_words(&[&places[0], &places[1], flag])).unwrap().unwrap();
        let (writer, alarms) = statedb::table();
        let story = async {
            runtime::sleep(Duration::from_secs(5)).await;
            event();
            runtime::sleep(Duration::from_secs(5)).await;
        };
        tokio::select! {
            () = file.keep(readiness, writer) => panic!("it ended"),
            () = story => {}
        }
        alarms.snapshot().iter().map(|alarm| alarm.message.to_string()).collect()
    }
}

const SHARED: &str = "--cni-exclusive=false";

#[tokio::test(start_paused = true)]
async fn the_file_comes_when_the_agent_is_ready_and_again_when_it_is_lost() {
    let (node, readiness) = (Node::new(), Readiness::default());
    let ready = readiness.condition("datapath");
    let become_ready = || {
        assert!(!node.ours().exists(), "pods would fail");
        ready.ready();
    };
    node.run(SHARED, readiness, become_ready).await;
    let conf: Value = serde_json::from_slice(&fs::read(node.ours()).unwrap()).unwrap();
    assert_eq!((&conf["cniVersion"], &conf["plugins"][0]["type"]), (&json!("1.0.0"), &json!("causeway-cni")));
    assert_eq!(fs::read_dir(node.folder.path()).unwrap().count(), 1);

    node.run(SHARED, Readiness::default(), || fs::remove_file(node.ours()).unwrap()).await;
    assert_eq!(node.plugins(), ["causeway-cni"]);
    node.run(SHARED, Readiness::default(), || fs::write(node.ours(), "{").unwrap()).await;
    assert_eq!(node.plugins(), ["causeway-cni"]);
}

/// A restart of the agent removed Istio's plugin, so new pods bypassed their sidecars.
#[tokio::test(start_paused = true)]
async fn a_plugin_of_another_installer_stays_unless_we_are_exclusive() {
    let node = Node::new();
    let source = node.lib.path().join("chain");
    fs::write(&source, r#"{"plugins": [{"type": "causeway-cni"}, {"type": "tuning"}]}"#).unwrap();
    let appended = r#"{"plugins": [{"type": "causeway-cni"}, {"type": "tuning"}, {"type": "istio-cni"}]}"#;
    let chain = format!("--read-cni-conf={}", source.display());
    node.run(&chain, Readiness::default(), || fs::write(node.ours(), appended).unwrap()).await;
    assert_eq!(node.plugins(), ["causeway-cni", "tuning", "istio-cni"]);
    node.run(SHARED, Readiness::default(), || ()).await;
    assert_eq!(node.plugins(), ["causeway-cni", "istio-cni"], "what was ours goes with our configuration");
    node.run("--cni-exclusive", Readiness::default(), || ()).await;
    assert_eq!(node.plugins(), ["causeway-cni"]);
}

/// Pods stayed in ContainerCreating while the status was OK.
#[tokio::test(start_paused = true)]
async fn a_configuration_that_sorts_first_is_named_or_set_aside() {
    let node = Node::new();
    let put = |name, text| fs::write(node.path(name), text).unwrap();
    assert_eq!(node.run(SHARED, Readiness::default(), || put("10-late.conf", "{}")).await, "");
    let alarm = node.run(SHARED, Readiness::default(), || put("01-old.conflist", "{}")).await;
    assert!(alarm.contains("01-old.conflist sorts before"), "{alarm}");
    assert_eq!(node.run(SHARED, Readiness::default(), || put("00-multus.conf", r#"{"type": "multus"}"#)).await, "");

    assert_eq!(node.run("--cni-exclusive", Readiness::default(), || ()).await, "");
    assert!(node.path("01-old.conflist.causeway_bak").exists() && !node.path("01-old.conflist").exists());
    restore_cni_configurations(&node.ours()).unwrap();
    assert!(node.path("01-old.conflist").exists() && node.path("10-late.conf").exists());
}

#[test]
fn a_configuration_of_the_users_is_checked() {
    let folder = tempfile::tempdir().unwrap();
    let source = folder.path().join("chain.conflist");
    let read = || {
        let words = ["--write-cni-conf-when-ready=/x".to_owned(), format!("--read-cni-conf={}", source.display())];
        File::of(&Args::of_words(&words.each_ref().map(String::as_str))).map(|file| file.unwrap().content)
    };
    assert!(read().unwrap_err().to_string().contains("chain.conflist"));
    fs::write(&source, "{}").unwrap();
    assert!(read().unwrap_err().to_string().contains("names no plugin"));
    fs::write(&source, r#"{"plugins":[{"type":"causeway-cni"},{"type":"portmap"},{"type":"bandwidth"}]}"#).unwrap();
    let ours = json!({"type": "causeway-cni", "capabilities": {"bandwidth": true}});
    assert_eq!(read().unwrap()["plugins"], json!([ours, {"type": "portmap"}]));
}
