//! Runs the tests of `ui/tests/`, which drive Chromium.

use hubble_web::Hosts;
use serde_json::json;

use crate::fake::Server;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs --long: it needs Chromium, and takes two minutes"]
async fn the_page_works_in_chromium() {
    let server = Server::start("/hubble", Hosts::Loopback, &json!({})).await;
    let mut npm = tokio::process::Command::new("npm");
    npm.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/ui")).args(["run", "--silent", "browser"]);
    let output = npm.env("HUBBLE_PAGE", format!("http://{}/hubble/", server.address)).output().await.expect("run npm");
    println!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "the tests in Chromium failed");
}
