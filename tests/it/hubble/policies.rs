//! `policy suggest` and `policy simulate` on flows that agents have recorded.

use std::fs;

use anyhow::{Context, Result, ensure};
use serde_json::json;
use testbed::demo::SETTLE;
use testbed::wait_until;

use super::Scene;
use crate::traffic::drops::Reason;
use crate::traffic::peer::PORT;

/// The suggested policies pass their own test, change no recorded verdict, and in agents allow that traffic and no other.
pub(super) fn simulated_and_suggested(scene: &mut Scene) -> Result<()> {
    let Scene { client, web, db, outside, mesh, .. } = &*scene;
    let since = scene.now()?;
    let wanted = [web.at(false, PORT), db.at(true, PORT), outside.at(false, PORT)];
    wanted.into_iter().try_for_each(|to| client.connect(to).map(drop))?;
    scene.flow(&format!("--since {since} --from-ip {}", outside.ip(false)), &json!({"is_reply": true}))?;
    let (flows, policies) = (scene.file("flows.json"), scene.file("policies.yaml"));
    fs::write(&flows, scene.hubble(&format!("observe -o json --since {since} --namespace demo"))?)?;
    let (flows, path) = (flows.display(), policies.display());
    let policy =
        |line: String| mesh.causeway(mesh.node("east-1")?, &format!("policy {line}").split(' ').collect::<Vec<_>>());

    let suggested = policy(format!("suggest --flows {flows} --cluster-name east"))?;
    fs::write(&policies, &suggested)?;
    let unchanged = policy(format!("simulate {path} --flows {flows} --cluster-name east"))?;
    ensure!(unchanged.contains(" 0 would change"), "{unchanged}");
    fs::write(&policies, suggested.replace("app: db", "app: other"))?;
    let changed =
        policy(format!("simulate {path} --flows {flows} --cluster-name east")).err().context("nothing changes")?;
    ensure!(format!("{changed}").contains("east/demo/client -> west/demo/db 8080/TCP"), "{changed}");
    fs::write(&policies, policy(format!("suggest --flows {flows} --cluster-name east --with-test"))?)?;
    policy(format!("test {path}"))?;

    mesh.manifests("east")?.write("suggested.yaml", &suggested)?;
    let enforced = wait_until("only the recorded traffic passes", SETTLE, || {
        client
            .is_dropped(web.at(false, 22), Reason::Policy)
            .and_then(|()| db.is_dropped(web.at(false, PORT), Reason::Policy))?;
        wanted.into_iter().try_for_each(|to| client.connect(to).map(drop))
    });
    mesh.manifests("east")?.remove("suggested.yaml")?;
    wait_until("web is open again", SETTLE, || db.connect(web.at(false, PORT))).and(enforced)
}
