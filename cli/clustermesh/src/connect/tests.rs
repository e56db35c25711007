use bootstrap::files;
use certificates::Purpose;
use certificates::authority::Authority;

use super::*;

fn access(endpoint: &str) -> AccessFile {
    let (authority, _) = Authority::create("alpha").unwrap();
    let made = authority.issue("remote-beta", &[], Purpose::Client).unwrap();
    AccessFile {
        cluster_name: "alpha".to_owned(),
        cluster_id: 1,
        max_connected_clusters: 255,
        options: None,
        reader: "beta".to_owned(),
        endpoints: vec![endpoint.to_owned()],
        authority: authority.certificate().to_owned(),
        certificate: made.certificate,
        key: made.key,
    }
}

/// An address at which nobody listens.
fn nobody() -> String {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    listener.local_addr().unwrap().to_string()
}

#[derive(clap::Parser)]
struct Command {
    #[command(flatten)]
    args: Args,
}

/// Without an agent, and with a store that does not answer: whoever gets that far has passed every check of the file.
#[tokio::test]
async fn a_file_that_cannot_be_used_is_refused_before_anybody_is_asked() {
    let folder = tempfile::tempdir().unwrap();
    let layout = Layout { config: folder.path().join("etc"), ..Default::default() };
    fs::create_dir_all(&layout.config).unwrap();
    files::write(&layout.cluster(), "cluster-name: \"beta\"\ncluster-id: 2\n", files::PUBLIC).unwrap();
    files::write(&layout.store_client(), &format!("endpoints: [\"http://{}\"]", nobody()), files::PUBLIC).unwrap();
    let check = async |text: &str, no_check: bool, part: &str| {
        let path = folder.path().join("alpha.yaml");
        fs::write(&path, text).unwrap();
        let socket = Socket { socket_path: folder.path().join("agent.sock") };
        let Command { args } = clap::Parser::parse_from(["connect", "FILE", "--timeout=1s"]);
        let error = format!("{:#}", run(&layout, &socket, &path, &Args { no_check, ..args }).await.unwrap_err());
        assert!(error.contains(part), "{part}: {error}");
        assert!(!layout.pki().exists(), "{part}: a key was left behind");
    };
    let good = access("https://192.0.2.1:12479").text();
    check(&good, true, "refused").await;
    check(&good, false, "--no-check connects without the agent").await;
    check(&good.replace("https://", "http://"), true, "alpha.yaml cannot be used: endpoint \"http://").await;
    check("{}", true, "alpha.yaml cannot be used: it is not what `causeway clustermesh access` prints").await;
    check(&"#".repeat(1 << 20), true, "more than 65536 bytes").await;
    fs::remove_file(layout.cluster()).unwrap();
    check(&good, true, "this host is in no cluster yet").await;
}

#[tokio::test]
async fn a_cluster_that_does_not_answer_is_refused_with_the_reason() {
    let folder = tempfile::tempdir().unwrap();
    let layout = Layout { config: folder.path().join("etc"), ..Default::default() };
    let file = access(&format!("https://{}", nobody()));
    let shared = SharedRemote {
        endpoints: file.endpoints,
        authority: file.authority,
        certificate: file.certificate,
        key: file.key,
    };
    let (name, id) = ("alpha".parse().unwrap(), ClusterId::try_new(1).unwrap());
    let error = format!("{:#}", test_connection(&layout, &shared, &name, id).await.unwrap_err());
    assert!(error.contains("refused"), "{error}");
    assert_eq!(fs::read_dir(layout.pki()).unwrap().count(), 0, "the key of the trial is gone");
}

#[test]
fn a_cluster_that_the_agent_does_not_use_is_explained() {
    let name: ClusterName = "alpha".parse().unwrap();
    let mut mesh = ClusterMesh::default();
    assert!(missing(&mesh, &name).unwrap().contains("clustermesh-config"));
    mesh.clusters.push(api::RemoteCluster { name: "alpha".into(), status: "dialling".into(), ..Default::default() });
    assert_eq!(missing(&mesh, &name).as_deref(), Some("dialling"));
    mesh.clusters[0].ready = true;
    assert_eq!(missing(&mesh, &name), None);
}
