//! What else runs over a port with HTTP rules.

use std::io::{Read, Write};

use anyhow::{Context, Result, ensure};
use serde_json::json;
use testbed::demo::SETTLE;
use testbed::http::{Client, PORT};
use testbed::wait_until;

use super::{Cluster, Policy, allow, allow_at, expect, serve, spec, until};

const STORE: u16 = 2379;

pub(crate) fn pass(cluster: &Cluster) -> Result<()> {
    let Cluster { client, far, .. } = cluster;
    let (_server, to) = (serve(far, "far")?, far.at(false, PORT));
    let rules = json!([{"path": "/public.*"}, {"method": "CONNECT", "host": "good:443"}]);
    let _policy = Policy::new(cluster, &[spec("app=far", "ingress", &[allow(&rules)])])?;
    until(client, to, "GET /admin", 403)?;
    let ask = |request: &str, status| {
        let mut connection = Client::connect(&client.netns, to)?;
        expect(&mut connection, request, status).map(|_| connection)
    };
    // cilium/cilium#11672 and #24276.
    let upgrade = "connection: upgrade\nupgrade: websocket";
    for (request, status) in
        [(format!("GET /public\n{upgrade}"), 101), ("CONNECT good:443\nhost: good:443".to_owned(), 200)]
    {
        let (mut tunnel, mut back) = (ask(&request, status)?.0, [0; 4]);
        tunnel.get_mut().write_all(b"\x81\x02hi")?;
        tunnel.read_exact(&mut back).with_context(|| request.clone())?;
        ensure!(back == *b"\x81\x02hi");
    }
    ask(&format!("GET /admin\n{upgrade}"), 403)?;
    ask("CONNECT bad:443\nhost: bad:443", 403)?;
    ensure!(expect(&mut ask("GET /public", 200)?, "GET /public/bytes/50000000", 200)?.body.len() == 50_000_000);
    let old = client.run(&format!("curl -fsS --noproxy '*' --http1.0 -H 'Host:' http://{to}/public"))?;
    ensure!(old.starts_with("far "), "HTTP/1.0: {old}");
    // More than the 1,024 that Envoy allows by default.
    // --long: 4,000 idle connections instead of 1,100.
    let count = if crate::is_long() { 4_000 } else { 1_100 };
    nix::sys::resource::getrlimit(nix::sys::resource::Resource::RLIMIT_NOFILE)
        .and_then(|(_, most)| nix::sys::resource::setrlimit(nix::sys::resource::Resource::RLIMIT_NOFILE, most, most))?;
    let mut idle =
        (0..count).map(|_| ask("GET /public", 200)).collect::<Result<Vec<_>>>().context("idle connections")?;
    idle.iter_mut().try_for_each(|connection| expect(connection, "GET /public", 200).map(drop))
}

/// Our store is the server, and its client watches.
pub(crate) fn grpc_streams(cluster: &Cluster) -> Result<()> {
    let Cluster { client, far, mesh, .. } = cluster;
    let (folder, causeway) = (tempfile::tempdir()?, mesh.binaries.causeway.display());
    let (dir, to) = (folder.path().display(), far.at(false, STORE));
    let rules = json!([{"path": "/etcdserverpb[.](KV/(Put|Range)|Watch/.*|Maintenance/Status)"}]);
    let _policy =
        Policy::new(cluster, &[spec("app=far", "ingress", &[allow_at(STORE, &json!({"rules": {"http": rules}}))])])?;
    let store = far.run(&format!(
        "{causeway} kvstore serve --data-dir={dir}/data --listen-client-urls=http://{to} >{dir}/log 2>&1 & echo $!"
    ))?;
    let etcdctl = format!("ETCDCTL_API=3 NO_PROXY='*' etcdctl --command-timeout=2s --endpoints=http://{to}");
    let result = (|| {
        wait_until("a delete is denied", SETTLE, || {
            let said = client.run(&format!("{etcdctl} del a 2>&1 || true"))?;
            ensure!(said.contains("PermissionDenied"), "{said}");
            client.run(&format!("{etcdctl} put a first"))
        })?;
        let watch = format!(
            "{etcdctl} watch --rev=1 a >{dir}/seen & trap \"kill $!\" EXIT
             sees() {{ timeout 10 sh -c \"until grep -q $1 {dir}/seen; do sleep 0.05; done\"; }}
             sees first; {etcdctl} put a second; sees second"
        );
        client.run(&watch).context("a watch does not get its events one by one")
    })();
    far.run(&format!("kill -9 {store}")).and(result).map(drop)
}
