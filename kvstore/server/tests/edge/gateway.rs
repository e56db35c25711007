//! etcd's JSON gateway, held against etcd's own.

use std::sync::Arc;

use kvstore_server::{TlsConfig, TlsSource};
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
};
use serde_json::Value;
use tokio::{
    io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader},
    net::TcpStream,
    time::timeout,
};

use crate::{
    certificates::{Authority, Spec},
    peer::Etcd,
    server::{SOON, Store},
};

#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) code: u16,
    head: Vec<(String, String)>,
    pub(crate) text: String,
}

// === impl Answer ===

impl Answer {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.head.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }
}

/// One request over HTTP/1.1, with its answer until the server ends it or has said nothing for a while.
pub(crate) async fn ask(address: &str, method: &str, path: &str, headers: &[(&str, &str)], body: &str) -> Answer {
    let headers = if headers.iter().any(|(name, _)| *name == "host") {
        headers.to_vec()
    } else {
        [headers, &[("host", address)]].concat()
    };
    talk(TcpStream::connect(address).await.unwrap(), (method, path), &headers, body).await
}

async fn talk(
    socket: impl AsyncRead + AsyncWrite + Unpin,
    (method, path): (&str, &str),
    headers: &[(&str, &str)],
    body: &str,
) -> Answer {
    let mut socket = BufReader::new(socket);
    let mut request = format!("{method} {path} HTTP/1.1\r\nconnection: close\r\ncontent-length: {}\r\n", body.len());
    headers.iter().for_each(|(name, value)| request.push_str(&format!("{name}: {value}\r\n")));
    socket.write_all(format!("{request}\r\n{body}").as_bytes()).await.unwrap();
    let mut lines = Vec::new();
    loop {
        let mut line = String::new();
        timeout(SOON, socket.read_line(&mut line)).await.expect("it answers").unwrap();
        match line.trim_end() {
            "" => break,
            line => lines.push(line.to_owned()),
        }
    }
    let code = lines[0].split(' ').nth(1).unwrap().parse().unwrap();
    let head: Vec<_> = lines[1..].iter().filter_map(|line| line.split_once(": ")).collect();
    let head = head.into_iter().map(|(name, value)| (name.to_lowercase(), value.to_owned())).collect();
    let mut answer = Answer { code, head, text: String::new() };
    let is_chunked = answer.header("transfer-encoding").is_some();
    let silence = std::time::Duration::from_millis(if is_chunked { 700 } else { 10_000 });
    let mut bytes = Vec::new();
    while let Ok(Ok(read)) = timeout(silence, socket.read_buf(&mut bytes)).await
        && read > 0
    {}
    answer.text = String::from_utf8(if is_chunked { unchunked(&bytes) } else { bytes }).unwrap();
    answer
}

fn unchunked(mut bytes: &[u8]) -> Vec<u8> {
    let mut whole = Vec::new();
    while let Some(end) = bytes.windows(2).position(|pair| pair == b"\r\n") {
        let length = usize::from_str_radix(std::str::from_utf8(&bytes[..end]).unwrap(), 16).unwrap();
        whole.extend_from_slice(&bytes[end + 2..end + 2 + length]);
        bytes = &bytes[(end + 4 + length).min(bytes.len())..];
    }
    whole
}

/// What is different between any two stores.
const THEIR_OWN: [&str; 21] = [
    "cluster_id",
    "member_id",
    "raft_term",
    "token",
    "hash",
    "hash_revision",
    "compact_revision",
    "dbSize",
    "dbSizeInUse",
    "leader",
    "raftIndex",
    "raftTerm",
    "raftAppliedIndex",
    "memberID",
    "clientURLs",
    "peerURLs",
    "name",
    "blob",
    "remaining_bytes",
    "TTL",
    "details",
];

fn masked(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            if fields.contains_key("canceled") {
                // A watch that ends has the revision of its end here, and in etcd none.
                fields.remove("header");
            }
            for (name, value) in fields {
                if THEIR_OWN.contains(&name.as_str()) {
                    *value = Value::Null;
                } else {
                    masked(value);
                }
            }
        }
        Value::Array(items) => items.iter_mut().for_each(masked),
        _ => {}
    }
}

/// Every line of it, without what is a store's own.
fn compared(answer: &Answer, path: &str) -> (u16, Option<String>, Vec<Value>) {
    let lines = answer.text.lines().map(|line| {
        let mut value = serde_json::from_str(line).unwrap_or_else(|_| Value::String(line.to_owned()));
        masked(&mut value);
        if path.contains("/member/")
            && let Some(id) = value.pointer_mut("/members/0/ID")
        {
            *id = Value::Null;
        }
        value
    });
    (answer.code, answer.header("content-type").map(str::to_owned), lines.collect())
}

/// In this order, on both.
const REQUESTS: &[(&str, &str)] = &[
    ("/v3/kv/put", r#"{"key":"Zm9v","value":"YmFy"}"#),
    ("/v3/kv/put", r#"{"key":"Zm9v","value":"YmF6","prevKv":true}"#),
    ("/v3/kv/put", r#"{"key":"Zm94","value":"","lease":"12345"}"#),
    ("/v3/kv/put", "{}"),
    ("/v3/kv/put", r#"{"key":"Zm94","unknown":{"a":[1,2]}}"#),
    ("/v3/kv/range", r#"{"key":"Zm9v"}"#),
    ("/v3/kv/range", r#"{"key":"AA==","range_end":"AA==","sort_order":"DESCEND","sort_target":"KEY","limit":"1"}"#),
    ("/v3/kv/range", r#"{"key":"AA","range_end":"AA","sort_order":2,"limit":1,"keysOnly":true,"serializable":true}"#),
    ("/v3/kv/range", r#"{"key":"AA==","range_end":"AA==","count_only":true}"#),
    ("/v3/kv/range", r#"{"key":"Zm9v","revision":"999"}"#),
    ("/v3/kv/range", r#"{"key":"Zm9v","revision":"2"} {"key":"Zm94"}"#),
    ("/v3/kv/range", r#"{"key":"bm93aGVyZQ=="}"#),
    ("/v3/kv/range", ""),
    ("/v3beta/kv/range", r#"{"key":"Zm9v"}"#),
    (
        "/v3/kv/txn",
        r#"{"compare":[{"target":"VALUE","key":"Zm9v","value":"YmF6"},{"result":"GREATER","target":"MOD","key":"Zm9v","mod_revision":"2"}],"success":[{"request_range":{"key":"Zm9v"}},{"request_put":{"key":"dHhu","value":"dg=="}},{"request_delete_range":{"key":"Zm94","prev_kv":true}}],"failure":[{"request_range":{"key":"eA=="}}]}"#,
    ),
    ("/v3/kv/txn", r#"{"compare":[{"target":"VERSION","key":"Zm9v","version":"0"}],"failure":[{"request_txn":{}}]}"#),
    ("/v3/kv/txn", r#"{"success":[{"request_put":{"key":"eA=="}},{"request_put":{"key":"eA=="}}]}"#),
    ("/v3/watch", r#"{"create_request":{"key":"AA==","range_end":"AA==","start_revision":"2","prev_kv":true}}"#),
    ("/v3/watch", r#"{"create_request":{"key":"Zm9v","watch_id":"7"}}{"cancel_request":{"watch_id":"7"}}"#),
    ("/v3/kv/deleterange", r#"{"key":"dHhu","prev_kv":true}"#),
    ("/v3/kv/compaction", r#"{"revision":"3"}"#),
    ("/v3/kv/compaction", r#"{"revision":"3"}"#),
    ("/v3/kv/range", r#"{"key":"Zm9v","revision":"2"}"#),
    ("/v3/watch", r#"{"create_request":{"key":"Zm9v","start_revision":"2"}}"#),
    ("/v3/lease/grant", r#"{"TTL":"600","ID":"77"}"#),
    ("/v3/lease/grant", r#"{"TTL":"600","ID":"77"}"#),
    ("/v3/kv/put", r#"{"key":"bGVhc2Vk","lease":"77"}"#),
    ("/v3/lease/timetolive", r#"{"ID":"77","keys":true}"#),
    ("/v3/kv/lease/timetolive", r#"{"ID":"78"}"#),
    ("/v3/lease/leases", "{}"),
    ("/v3/kv/lease/leases", "{}"),
    ("/v3/lease/keepalive", r#"{"ID":"77"}{"ID":"78"}"#),
    ("/v3/lease/revoke", r#"{"ID":"77"}"#),
    ("/v3/kv/lease/revoke", r#"{"ID":"77"}"#),
    ("/v3/cluster/member/list", "{}"),
    ("/v3/maintenance/status", "{}"),
    ("/v3/maintenance/alarm", "{}"),
    ("/v3/maintenance/alarm", r#"{"action":"ACTIVATE","alarm":"NOSPACE"}"#),
    ("/v3/kv/put", r#"{"key":"Zm9v"}"#),
    ("/v3/maintenance/alarm", r#"{"action":"DEACTIVATE","alarm":"NOSPACE"}"#),
    ("/v3/maintenance/defragment", "{}"),
    ("/v3/maintenance/hash", "{}"),
    ("/v3/maintenance/hashkv", "{}"),
    ("/v3/maintenance/transfer-leadership", r#"{"targetID":"1"}"#),
    ("/v3/lock/lock", r#"{"name":"bG9jaw==","lease":"5"}"#),
    ("/v3/lock/unlock", r#"{"key":"bG9jaw=="}"#),
    ("/v3/election/leader", r#"{"name":"bm9ib2R5"}"#),
    ("/v3/kv/nothing", "{}"),
    ("/v3/", "{}"),
    ("/v3alpha/kv/range", "{}"),
    ("/v3/auth/status", "{}"),
    ("/v3/auth/enable", "{}"),
    ("/v3/auth/authenticate", r#"{"name":"root","password":"secret"}"#),
    ("/v3/auth/user/add", r#"{"name":"root","password":"secret"}"#),
    ("/v3/auth/user/add", r#"{"name":"root","password":"secret"}"#),
    ("/v3/auth/role/add", r#"{"name":"reader"}"#),
    ("/v3/auth/role/grant", r#"{"name":"reader","perm":{"permType":"READ","key":"Zm9v","range_end":"Zm94"}}"#),
    ("/v3/auth/role/get", r#"{"role":"reader"}"#),
    ("/v3/auth/role/list", "{}"),
    ("/v3/auth/user/grant", r#"{"user":"root","role":"root"}"#),
    ("/v3/auth/user/get", r#"{"name":"root"}"#),
    ("/v3/auth/user/list", "{}"),
    ("/v3/auth/enable", "{}"),
    ("/v3/auth/authenticate", r#"{"name":"root","password":"wrong"}"#),
    ("/v3/kv/range", r#"{"key":"Zm9v"}"#),
];

async fn both(etcd: &str, ours: &str, headers: [&[(&str, &str)]; 2], (path, body): (&str, &str)) -> [Answer; 2] {
    let (theirs, ours) =
        tokio::join!(ask(etcd, "POST", path, headers[0], body), ask(ours, "POST", path, headers[1], body));
    assert_eq!(compared(&ours, path), compared(&theirs, path), "{path} {body}");
    [theirs, ours]
}

#[tokio::test(flavor = "multi_thread")]
async fn json_is_answered_as_by_etcd() {
    let Some(etcd) = Etcd::start("json_is_answered_as_by_etcd").await else { return };
    let store = Store::plain();
    let (theirs, ours) = (etcd.url.strip_prefix("http://").unwrap(), store.plain_address());
    for request in REQUESTS {
        both(theirs, ours, [&[], &[]], *request).await;
    }
    let login = ("/v3/auth/authenticate", r#"{"name":"root","password":"secret"}"#);
    let tokens = both(theirs, ours, [&[], &[]], login).await.map(|answer| {
        let answer: Value = serde_json::from_str(&answer.text).unwrap();
        answer["token"].as_str().unwrap().to_owned()
    });
    let shown = [[("authorization", tokens[0].as_str())], [("authorization", tokens[1].as_str())]];
    for request in [
        ("/v3/kv/range", r#"{"key":"Zm9v"}"#),
        ("/v3/watch", r#"{"create_request":{"key":"Zm9v"}}"#),
        ("/v3/auth/user/changepw", r#"{"name":"root","password":"other"}"#),
        ("/v3/kv/range", r#"{"key":"Zm9v"}"#),
    ] {
        both(theirs, ours, [&shown[0], &shown[1]], request).await;
    }
    let forged = [("authorization", "forged")];
    let refused = both(theirs, ours, [&forged, &forged], ("/v3/kv/range", r#"{"key":"Zm9v"}"#)).await;
    assert_eq!(refused[0].header("www-authenticate"), refused[1].header("www-authenticate"));
    // Where the texts are of the libraries.
    for (method, body, code) in [("POST", "{", 400), ("POST", r#"{"limit":"x"}"#, 400), ("GET", "", 501)] {
        for address in [theirs, ours] {
            let refused = ask(address, method, "/v3/kv/range", &[], body).await;
            assert_eq!(refused.code, code, "{method} {body}: {refused:?}");
        }
    }
}

/// The same over HTTP/2, and with the limits of gRPC.
#[tokio::test(flavor = "multi_thread")]
async fn json_is_taken_over_http2_and_only_up_to_a_limit() {
    let store = Store::start(|config| config.max_request_bytes = 1 << 20);
    let socket = TcpStream::connect(store.plain_address()).await.unwrap();
    let (mut client, connection) = h2::client::handshake(socket).await.unwrap();
    tokio::spawn(connection);
    let request = http::Request::post(format!("http://{}/v3/kv/put", store.plain_address())).body(()).unwrap();
    let (response, mut stream) = client.send_request(request, false).unwrap();
    stream.send_data(bytes::Bytes::from_static(br#"{"key":"aw==","value":"dg=="}"#), true).unwrap();
    let response = response.await.unwrap();
    assert_eq!(
        (response.status().as_u16(), &response.headers()["content-type"]),
        (200, &"application/json".parse().unwrap())
    );
    assert_eq!(store.client().await.get("k", None).await.unwrap().kvs()[0].value(), b"v");
    for (length, code, text) in [
        (900 << 10, 200, "\"header\""),
        (1_200 << 10, 400, "etcdserver: request is too large"),
        (2_000 << 10, 429, "grpc: received message larger than max"),
        (9_000 << 10, 429, "grpc: received message larger than max"),
    ] {
        let body = format!(r#"{{"key":"aw==","value":"{}"}}"#, "AAAA".repeat(length / 3));
        let answer = ask(store.plain_address(), "POST", "/v3/kv/put", &[], &body).await;
        assert!(answer.code == code && answer.text.contains(text), "{length}: {} {}", answer.code, answer.text);
    }
}

/// A browser shows a certificate for any page, and comes from where its machine is: neither names anybody here.
#[tokio::test(flavor = "multi_thread")]
async fn only_a_token_says_who_asks_the_gateway() {
    let folder = tempfile::tempdir().unwrap();
    let ca = Authority::new(folder.path(), "ca");
    let (cert, key) = ca.issue("root", Spec::default());
    let (server_cert, server_key) = ca.issue("server", Spec::server());
    let store = Store::start(|config| {
        let mut tls = TlsConfig::new(server_cert, server_key);
        tls.trusted_ca_file = Some(ca.ca());
        config.tls = Some(TlsSource::Files(tls));
        config.plain_user = Some("root".to_owned());
    });
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(ca.ca()).unwrap()).unwrap();
    let chain = vec![CertificateDer::from_pem_file(cert).unwrap()];
    let provider = Arc::new(certificates::crypto_provider());
    let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    let config = config.with_root_certificates(roots);
    let config = config.with_client_auth_cert(chain, PrivateKeyDer::from_pem_file(key).unwrap()).unwrap();
    let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
    let over_tls = || async {
        let socket = TcpStream::connect(store.address()).await.unwrap();
        let socket = connector.connect("127.0.0.1".try_into().unwrap(), socket).await.unwrap();
        talk(socket, ("POST", "/v3/kv/range"), &[("host", "any.example")], r#"{"key":"aw=="}"#).await
    };
    assert_eq!(over_tls().await.code, 200);
    let mut client = store.client().await;
    client.user_add("root", "secret", None).await.unwrap();
    client.user_grant_role("root", "root").await.unwrap();
    client.auth_enable().await.unwrap();
    client.put("k", "v", None).await.expect("over gRPC it is root");
    let answer = ask(store.plain_address(), "POST", "/v3/kv/range", &[], r#"{"key":"aw=="}"#).await;
    assert!(answer.code == 400 && answer.text.contains("user name is empty"), "{answer:?}");
    let answer = over_tls().await;
    assert!(answer.code == 400 && answer.text.starts_with("CommonName of client"), "{answer:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_gateway_its_paths_are_not_there() {
    let store = Store::start(|config| config.clients.gateway = false);
    assert_eq!(ask(store.plain_address(), "POST", "/v3/kv/range", &[], "{}").await.code, 404);
}
