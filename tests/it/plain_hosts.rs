//! What follows the README on hosts without Kubernetes: applied objects, names of Services, and containers.

mod applied;
mod containers;
mod names;

use anyhow::{Context, Result, bail};

use crate::hosts::steps::{on_hosts, says};
use crate::hosts::{Host, Hosts, package};

const README: &str = include_str!("../../README.md");

const SERVICE: &str = "
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}
";

const POLICY: &str = "
apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {name: web}
spec: {endpointSelector: {matchLabels: {app: web}}, ingress: [{fromEndpoints: [{matchLabels: {app: client}}]}]}
";

#[test]
fn objects_names_and_containers_work_on_all_hosts() {
    on_hosts(start)
        .stage("the README", follow_the_readme)
        .stage("apply", applied::objects_reach_all_hosts)
        .stage("a late host", applied::a_host_that_joins_has_them_at_once)
        .stage("names", names::pods_find_services_and_other_names)
        .stage("an empty store", applied::they_outlast_the_store)
        .stage("delete", applied::a_delete_reaches_a_host_that_was_away)
        .stage("containers", containers::follow_the_page)
        .stage("a reboot", containers::come_back_after_a_reboot)
        .run();
}

#[test]
#[ignore = "needs --long: it restores a store, and waits for the doctor and for connections that policy denies"]
fn directories_backups_and_dns_rules_work_with_them() {
    on_hosts(start)
        .stage("the README", follow_the_readme)
        .stage("apply", applied::objects_reach_all_hosts)
        .step("an image", applied::a_host_misses_nothing_after_an_image)
        .step("a backup", applied::they_are_in_backups)
        .stage("directories", applied::doctor_says_where_directories_differ)
        .stage("DNS rules", names::dns_rules_see_the_answers)
        .run();
}

fn start() -> Result<Hosts> {
    Hosts::start(&[("a1", 31), ("a2", 32), ("a3", 33)])
}

/// Types the commands for hosts, where their comments say. `a3` gets only the package. Leaves the pod `web` on `a2`.
fn follow_the_readme(hosts: &Hosts) -> Result<()> {
    let file = package("0.1.0", hosts.folder())?;
    hosts.all().iter().try_for_each(|host| host.run(&format!("cp /mnt/{file} .")).map(drop))?;
    let mut token = String::new();
    for line in README.lines().filter_map(|line| line.strip_prefix("sudo ")) {
        let (command, place) = line.split_once("# on ").with_context(|| format!("{line:?} names no host"))?;
        let names: &[&str] = match place.split([',', ';', ':']).next() {
            Some("each host") => &["a1", "a2", "a3"],
            Some("the first host") => &["a1"],
            Some("the others" | "the second host") => &["a2"],
            _ => bail!("{line:?} names a host that this test does not know"),
        };
        for name in names {
            let printed = hosts.host(name)?.run(&command.replace("TOKEN", &token))?;
            if let Some(join) = printed.lines().find(|line| line.starts_with("causeway join ")) {
                std::fs::write(hosts.folder().join("join"), join)?;
                token = join.rsplit(' ').next().unwrap_or_default().to_owned();
            }
        }
    }
    let (a1, a2) = (hosts.host("a1")?, hosts.host("a2")?);
    a2.run(
        "mkdir /srv/web; echo hello >/srv/web/index.html
         ip netns exec web busybox httpd -p 8080 -h /srv/web; causeway status --brief",
    )?;
    a1.run("for pod in client stranger; do causeway endpoint add $pod --netns $pod --create --label app=$pod; done")?;
    says(a1, &get("stranger", "10.3.1.2:8080"), |answer| answer == "hello\n")
}

/// The command by which a pod asks a web server. It prints `no answer` if there is none.
fn get(pod: &str, server: &str) -> String {
    format!("ip netns exec {pod} curl --silent --max-time 2 http://{server}/ || echo no answer")
}

fn apply(host: &Host, objects: &str) -> Result<String> {
    host.run(&format!("causeway apply -f - <<'EOF'\n{objects}\nEOF"))
}

/// Waits until `client` reaches the Service by its name, and `stranger` does not.
fn is_in_force(hosts: &Hosts) -> Result<()> {
    let both = [get("stranger", "web"), get("client", "web")].join("\n");
    says(hosts.host("a1")?, &both, |answers| answers == "no answer\nhello\n")
}
