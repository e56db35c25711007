//! Runs the commands of `docs/clustermesh.md` as written, except that ports are replaced by free ones.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use etcd_client::Client;
use testbed::Binaries;

use crate::child::Child;
use crate::kvstoremesh::{Authority, SOURCE, dump, free_port, page};

const DOCUMENT: &str = include_str!("../../docs/clustermesh.md");
const WITHIN: Duration = Duration::from_secs(30);

/// The ports in the document: cluster store, API server, its health and its metrics.
const PORTS: [&str; 4] = ["12379", "12479", "19880", "19962"];

/// Returns the command in the document that begins with `start`, from a code block or between backticks.
fn command(start: &str) -> String {
    let found = DOCUMENT.find(start).unwrap_or_else(|| panic!("the document has no {start:?}"));
    let before = DOCUMENT[..found].lines().last().unwrap_or_default();
    let ends = if before.starts_with("```") { "\n```" } else { "`" };
    DOCUMENT[found..].split(ends).next().unwrap().to_owned()
}

/// Returns port and path of a `curl` command.
fn asked(curl: &str) -> (u16, String) {
    let (port, path) = curl.rsplit_once(':').unwrap().1.split_once('/').unwrap();
    (port.parse().unwrap(), format!("/{path}"))
}

/// Runs the documented query for imported services in a network namespace; returns the response.
pub(crate) fn service_imports(netns: &str) -> anyhow::Result<String> {
    let (port, path) = asked(&command("curl http://127.0.0.1:9234/"));
    Ok(netlink::Namespace::open(netns)?.enter(|| page(port, &path))??)
}

fn shell(folder: &Path, text: &str) -> Command {
    let causeway = Binaries::beside_us().unwrap().causeway;
    let mut command = Command::new("sh");
    command.args(["-c", &format!("exec {text}").replace("exec causeway", &format!("exec {}", causeway.display()))]);
    command.current_dir(folder);
    command
}

#[test]
fn the_documented_api_server_runs() {
    crate::without_mesh(async {
        let folder = tempfile::tempdir().unwrap();
        let authority = Authority::new(folder.path());
        authority.issue("server");
        std::fs::write(folder.path().join("users.yaml"), command("users:\n")).unwrap();
        let ports = PORTS.map(|port| (port, free_port().to_string()));
        let text = |start: &str| ports.iter().fold(command(start), |text, (port, free)| text.replace(port, free));

        let store =
            format!("causeway kvstore serve --data-dir=store --listen-client-urls=http://127.0.0.1:{}", ports[0].1);
        let _store = Child::start(&mut shell(folder.path(), &store), &folder.path().join("store.log"));
        let began = Instant::now();
        let mut client = loop {
            match Client::connect([format!("http://127.0.0.1:{}", ports[0].1)], None).await {
                Ok(client) => break client,
                Err(error) => assert!(began.elapsed() < WITHIN, "{error}"),
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        };
        for (key, value) in dump(SOURCE).into_iter().filter(|(key, _)| !key.starts_with("cilium/synced/")) {
            while client.put(key.clone(), value.clone(), None).await.is_err() {
                assert!(began.elapsed() < WITHIN, "{key} cannot be written");
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }

        let log = folder.path().join("log");
        let _server =
            Child::start(&mut shell(folder.path(), &text("causeway clustermesh-apiserver clustermesh")), &log);
        let (port, path) = asked(&text("curl http://"));
        let status = loop {
            let status = page(port, &path).unwrap_or_default();
            if status.contains("Ready:      yes") {
                break status;
            }
            assert!(began.elapsed() < WITHIN, "{status}\n{}", std::fs::read_to_string(&log).unwrap());
            tokio::time::sleep(Duration::from_millis(50)).await;
        };
        // The document must explain every field in the output.
        for field in
            status.lines().skip_while(|line| !line.starts_with("Cluster:")).filter_map(|line| line.split_once(':'))
        {
            assert!(field.0.starts_with(' ') || DOCUMENT.contains(&format!("| `{}` |", field.0)), "{field:?}");
        }
        let shown = shell(folder.path(), &text("causeway kvstore get")).output().unwrap();
        let shown = String::from_utf8(shown.stdout).unwrap();
        assert!(shown.starts_with("cilium/cluster-config/east => {\"id\":2"), "{shown}");
    });
}
