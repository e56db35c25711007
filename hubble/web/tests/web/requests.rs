//! What the server answers, without a browser.

use hubble_web::Hosts;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use crate::fake::Server;

async fn ask(server: &Server, host: &str, path: &str) -> BufReader<TcpStream> {
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    stream.write_all(format!("GET {path} HTTP/1.0\r\nHost: {host}\r\n\r\n").as_bytes()).await.unwrap();
    BufReader::new(stream)
}

async fn get(server: &Server, host: &str, path: &str) -> String {
    let mut text = String::new();
    ask(server, host, path).await.read_to_string(&mut text).await.unwrap();
    text
}

/// The links that these flows make, as text, and the last frame. A flow to the port 1 must come last and pass the query.
async fn map(flows: Vec<Value>, query: &str) -> (Vec<String>, Value) {
    let server = Server::start("/", Hosts::Loopback, &json!({ "recorded": flows })).await;
    let mut lines = ask(&server, "localhost", &format!("/api/live?{query}")).await.lines();
    let (mut names, mut links) = (std::collections::BTreeMap::new(), std::collections::BTreeMap::new());
    loop {
        let line = lines.next_line().await.unwrap().unwrap();
        let Some(frame) = line.strip_prefix("data: ") else { continue };
        let frame: Value = serde_json::from_str(frame).unwrap();
        let by_id = |key: &str| frame[key].as_array().unwrap().clone().into_iter().map(|it| (it["id"].as_u64(), it));
        names.extend(by_id("services"));
        links.extend(by_id("links"));
        if !frame["end"].is_null() || frame["rows"].as_array().unwrap().iter().any(|row| row["port"] == "1/TCP") {
            let text = |link: &Value| {
                let [from, to] = ["from", "to"].map(|end| &names[&link[end].as_u64()]["name"]);
                format!("{from} > {to} {} {} {}", link["port"], link["verdict"], link["count"]).replace('"', "")
            };
            return (links.values().filter(|link| link["port"] != "1/TCP").map(text).collect(), frame);
        }
    }
}

/// An end is `CLUSTER/NAMESPACE/APP`, or a label.
fn flow(from: &str, to: &str, port: u16, verdict: &str) -> Value {
    let end = |text: &str| match text.split('/').collect::<Vec<_>>()[..] {
        [cluster, namespace, app] => json!({
            "cluster_name": cluster, "namespace": namespace, "pod_name": format!("{app}-0"), "labels": [format!("k8s:app={app}")],
        }),
        _ => json!({ "labels": [text] }),
    };
    json!({
        "source": end(from), "destination": end(to), "l4": { "TCP": { "destination_port": port } }, "verdict": verdict,
        "is_reply": false, "node_name": "east/one", "IP": { "source": "10.0.0.1", "destination": "10.0.0.2" },
    })
}

fn last() -> Value {
    flow("east/shop/web", "east/shop/db", 1, "FORWARDED")
}

#[tokio::test]
async fn on_loopback_only_its_own_names_are_answered() {
    let server = Server::start("/", Hosts::Loopback, &json!({})).await;
    for host in ["localhost:12000", "127.0.0.1", "[::1]:80"] {
        let page = get(&server, host, "/").await;
        assert!(page.starts_with("HTTP/1.0 200") && page.contains("content-security-policy: default-src 'none'"));
    }
    for (host, path) in [("example.com", "/"), ("localhost.example.com", "/api/health"), ("", "/api/live")] {
        assert!(get(&server, host, path).await.starts_with("HTTP/1.0 403"), "{host}");
    }
    assert!(get(&server, "example.com", "/healthz").await.starts_with("HTTP/1.0 200"));
}

#[tokio::test]
async fn below_a_base_path_the_page_is_found_and_the_health_check_stays() {
    let server = Server::start("/hubble", Hosts::Any, &json!({})).await;
    for path in ["/hubble/", "/hubble/page.js", "/hubble/api/health", "/healthz"] {
        assert!(get(&server, "example.com", path).await.starts_with("HTTP/1.0 200"), "{path}");
    }
    for path in ["/?port=80", "/hubble?port=80"] {
        assert!(get(&server, "example.com", path).await.contains("location: /hubble/?port=80\r\n"), "{path}");
    }
}

#[tokio::test]
async fn clusters_namespaces_and_a_pod_must_all_match() {
    let flows = vec![
        flow("east/shop/web", "reserved:host", 80, "DROPPED"),
        flow("east/blog/web", "east/shop/db", 81, "FORWARDED"),
        flow("east/blog/web", "west/shop/db", 82, "FORWARDED"),
        flow("east/shop/cart", "east/shop/db", 83, "FORWARDED"),
        last(),
    ];
    let (links, _) = map(flows, "cluster=east&namespace=shop&namespace=mail&from=web").await;
    assert_eq!(links, ["web > host 80/TCP dropped 1", "web > db 81/TCP forwarded 1"]);
}

#[tokio::test]
async fn an_end_is_named_by_address_label_or_pod() {
    for from in ["10.0.0.0/8", "10.0.0.1", "app%3Dweb", "shop/we", "we"] {
        let mut other = flow("east/shop/cart", "east/shop/db", 81, "FORWARDED");
        other["IP"]["source"] = json!("192.0.2.1");
        let flows = vec![other, flow("east/shop/web", "reserved:world", 80, "AUDIT"), last()];
        assert_eq!(map(flows, &format!("from={from}")).await.0, ["web > world 80/TCP audit 1"], "{from}");
    }
}

#[tokio::test]
async fn a_wrong_filter_is_explained_and_not_tried_again() {
    for (query, word) in [("port=http", "65535"), ("verdict=lost", "dropped"), ("since=then", "6h")] {
        let end = &map(Vec::new(), query).await.1["end"];
        assert!(end["why"].as_str().unwrap().contains(word) && end["retry"] == false, "{end}");
    }
}

#[tokio::test]
async fn pods_without_an_app_are_one_card_whichever_node_saw_them_and_replies_make_no_link() {
    let [mut remote, mut local, mut reply] = [(); 3].map(|()| flow("east/shop/web", "", 80, "FORWARDED"));
    remote["destination"] = json!({ "namespace": "shop", "identity": 300, "pod_name": "db-1" });
    local["destination"] = json!({ "namespace": "shop", "identity": 300, "workloads": [{ "name": "db" }] });
    reply["is_reply"] = json!(true);
    assert_eq!(map(vec![remote, local, reply, last()], "").await.0, ["web > db 80/TCP forwarded 2"]);
}

#[tokio::test]
async fn a_port_scan_makes_few_links() {
    let scan = (100..200).map(|port| flow("reserved:world", "east/shop/web", port, "DROPPED"));
    let (links, _) = map(scan.chain([last()]).collect(), "").await;
    assert_eq!((links.len(), links[16].as_str()), (17, "world > web other ports dropped 84"));
}

#[tokio::test]
async fn a_full_map_says_so_and_still_takes_drops() {
    let many = (0..5002).map(|at| flow(&format!("east/shop/app{at}"), "reserved:world", 80, "FORWARDED"));
    let flows = many.chain([flow("east/shop/web", "reserved:host", 22, "DROPPED"), last()]);
    let (links, frame) = map(flows.collect(), "").await;
    assert_eq!((links.len(), links[5000].as_str()), (5001, "web > host 22/TCP dropped 1"));
    assert_eq!(frame["left_out"], 3);
}
