//! `causeway apply`, `get` and `delete`.

use anyhow::{Result, ensure};

use super::{POLICY, SERVICE, apply, get, is_in_force};
use crate::hosts::steps::{refuses, says};
use crate::hosts::{Host, Hosts};

const KEY: &str = "causeway-objects/v1/alpha/CiliumNetworkPolicy/default/web";

pub(super) fn objects_reach_all_hosts(hosts: &Hosts) -> Result<()> {
    let (a1, a2) = (hosts.host("a1")?, hosts.host("a2")?);
    a1.run(&format!("mkdir objects; echo '{SERVICE}' >objects/service.yaml; echo '{POLICY}' >objects/policy.yaml"))?;
    refuses(a1, "sed s/fromEnd/formEnd/ objects/policy.yaml | causeway apply -f objects -f -", "nothing was applied")?;
    refuses(a1, "causeway apply --diff -f objects", "+kind: Service")?;
    refuses(a1, "causeway apply --dry-run -f objects; causeway get svc web", "the store has no Service default/web")?;
    let said = a1.run("causeway apply -f objects")?;
    ensure!(said == "CiliumNetworkPolicy default/web created\nService default/web created\n", "{said}");
    is_in_force(hosts)?;

    // What `get` prints is what was applied.
    a1.run("causeway get -o yaml | causeway apply --diff -f -; causeway apply --diff -f objects")?;
    let listed = a2.run("causeway get networkpolicies; causeway get cnp")?;
    ensure!(listed.matches("web").count() == 1, "{listed}");
    refuses(a2, "causeway delete cnp web", "only administrators may change objects")?;
    refuses(a2, &format!("causeway kvstore set --key {KEY} --value x"), "permission denied")?;

    // projectcalico/kube-controllers#243: one value that was not JSON ended the process.
    a1.run(&format!("causeway kvstore set --key {KEY} --value '{{'"))?;
    says(a2, "causeway status || true", |status| status.contains("its value is not JSON"))?;
    is_in_force(hosts)?;
    a1.run("causeway apply -f objects")?;
    says(a2, "causeway status --brief", |_| true)
}

pub(super) fn a_host_that_joins_has_them_at_once(hosts: &Hosts) -> Result<()> {
    let printed = hosts.host("a3")?.run("$(cat /mnt/join) 2>&1; causeway policy get; causeway service list")?;
    ensure!(printed.matches("default/web").count() >= 2, "{printed}");
    ensure!(printed.contains("files in /etc/causeway/manifests, copy them"), "{printed}");
    Ok(())
}

pub(super) fn they_outlast_the_store(hosts: &Hosts) -> Result<()> {
    let (a1, a2) = (hosts.host("a1")?, hosts.host("a2")?);
    a1.run("systemctl stop causeway-store; rm -r /var/lib/causeway-store/*")?;
    a2.run("systemctl restart causeway-agent")?;
    says(a2, "causeway policy get", |policies| policies.contains("default/web"))?;
    a1.run("systemctl start causeway-store; systemctl restart causeway-join")?;
    let advice = "causeway apply -f /var/lib/causeway/applied.json";
    says(a2, "causeway status || true", |status| status.contains(advice))?;
    is_in_force(hosts)?;
    // It would have had no policy, and a good status.
    let a3 = hosts.host("a3")?;
    a3.run("causeway leave --force")?;
    refuses(a3, "$(cat /mnt/join)", advice)?;
    with_a_directory_that_only_the_unit_names(a1, a3)?;
    says(a1, advice, |_| true)?;
    a_host_that_joins_has_them_at_once(hosts)?;
    says(a2, "causeway status || true", |status| !status.contains("k8s/applied"))
}

fn with_a_directory_that_only_the_unit_names(server: &Host, newcomer: &Host) -> Result<()> {
    const UNIT: &str = "/lib/systemd/system/causeway-agent.service";
    server.run(&format!(
        "systemctl stop causeway-agent; cp -a /var/lib/causeway /var/lib/moved
         sed -i '/^.Service.$/a Environment=CAUSEWAY_LIB_DIR=/var/lib/moved' {UNIT}"
    ))?;
    refuses(newcomer, "$(cat /mnt/join)", "start that agent")?;
    server.run("systemctl start causeway-agent")?;
    says(server, "causeway status || true", |status| status.contains("k8s/applied"))?;
    refuses(newcomer, "$(cat /mnt/join)", "causeway apply -f /var/lib/moved/applied.json")?;
    refuses(server, "causeway prepare-downgrade 0.2.0 --force", "the agent runs with lib-dir /var/lib/moved")?;
    let back = format!(
        "systemctl stop causeway-agent; rm -rf /var/lib/causeway; mv /var/lib/moved /var/lib/causeway
         sed -i /CAUSEWAY_LIB_DIR/d {UNIT}; systemctl start causeway-agent"
    );
    server.run(&back).map(drop)
}

pub(super) fn a_delete_reaches_a_host_that_was_away(hosts: &Hosts) -> Result<()> {
    let (a1, a2) = (hosts.host("a1")?, hosts.host("a2")?);
    a2.run("systemctl stop causeway-agent")?;
    refuses(a1, "causeway delete cnp web other", "nothing was deleted")?;
    a1.run("causeway delete -f objects/policy.yaml")?;
    a2.run("systemctl start causeway-agent")?;
    says(a1, &get("stranger", "web"), |answer| answer == "hello\n")?;
    a_copy_that_is_behind_opens_nothing(hosts)?;
    a1.run("causeway delete service web")?;
    says(a2, "causeway service list", |services| !services.contains("web"))
}

/// A policy was applied while the disk was full, and the next start took it out of the kernel.
fn a_copy_that_is_behind_opens_nothing(hosts: &Hosts) -> Result<()> {
    const COPY: &str = "/var/lib/causeway/applied.json";
    let (a1, a2) = (hosts.host("a1")?, hosts.host("a2")?);
    // A mount point cannot be replaced.
    a2.run(&format!("mount --bind {COPY} {COPY}"))?;
    a1.run("causeway apply -f objects/policy.yaml")?;
    says(a2, "causeway status || true", |status| status.contains("cannot write"))?;
    is_in_force(hosts)?;
    a1.run("systemctl stop causeway-store")?;
    a2.run("systemctl restart causeway-agent")?;
    says(a2, "causeway status || true", |status| status.contains("lacks changes"))?;
    is_in_force(hosts)?;
    a1.run("systemctl start causeway-store")?;
    says(a2, "causeway status || true", |status| status.contains("cannot write"))?;
    a2.run(&format!("umount {COPY}"))?;
    says(a2, &format!("cat {COPY}"), |copy| copy.contains("CiliumNetworkPolicy"))?;
    says(a2, "causeway status || true", |status| !status.contains("k8s/applied-copy"))?;
    says(a1, "causeway delete -f objects/policy.yaml", |_| true)
}

/// projectcalico/calico#4374 asks for objects that come back with a restore.
pub(super) fn they_are_in_backups(hosts: &Hosts) -> Result<()> {
    let a1 = hosts.host("a1")?;
    a1.run("causeway kvstore snapshot save backup; causeway delete cnp web")?;
    says(a1, &get("stranger", "web"), |answer| answer == "hello\n")?;
    a1.run("causeway kvstore snapshot save with-delete")?;
    restore(a1, "backup")?;
    is_in_force(hosts)?;
    a_restored_delete_removes_no_later_object(hosts)
}

/// Regression: the store had passed the host's revision again, so that resumed its watch behind the new policy.
pub(super) fn a_host_misses_nothing_after_an_image(hosts: &Hosts) -> Result<()> {
    let (a1, a2) = (hosts.host("a1")?, hosts.host("a2")?);
    let write = |count: u32| format!("for n in $(seq {count}); do causeway kvstore set --key other --value $n; done");
    a1.run(&format!(
        "systemctl stop causeway-store; cp -a /var/lib/causeway-store /srv/image; systemctl start causeway-store; {}",
        write(10)
    ))?;
    a2.run("systemctl restart causeway-agent; causeway status --wait >/dev/null; iptables -I OUTPUT -p tcp --dport 2379 -j REJECT")?;
    a1.run("systemctl stop causeway-store; rm -r /var/lib/causeway-store; mv /srv/image /var/lib/causeway-store; systemctl start causeway-store")?;
    apply(a1, &POLICY.replace("{name: web}", "{name: meanwhile}"))?;
    a1.run(&write(40))?;
    a2.run("iptables -D OUTPUT 1")?;
    says(a2, "causeway policy get", |policies| policies.contains("default/meanwhile"))?;
    a1.run("causeway delete cnp meanwhile").map(drop)
}

/// Regression: the policy went without an alarm, also from the copies.
fn a_restored_delete_removes_no_later_object(hosts: &Hosts) -> Result<()> {
    let (a1, a2) = (hosts.host("a1")?, hosts.host("a2")?);
    // This store has never had that delete, so only the clock orders the two.
    a1.run("sleep 1")?;
    apply(a1, &POLICY.replace("{name: web}", "{name: web, labels: {applied: later}}"))?;
    says(a2, "cat /var/lib/causeway/applied.json", |copy| copy.contains("later"))?;
    restore(a1, "with-delete")?;
    for host in [a1, a2] {
        says(host, "causeway status || true", |status| status.contains("lacks CiliumNetworkPolicy/default/web"))?;
    }
    says(a2, "causeway doctor --this-node || true", |found| found.contains("lacks CiliumNetworkPolicy/default/web"))?;
    is_in_force(hosts)?;
    a2.run("systemctl restart causeway-agent")?;
    says(a1, "causeway kvstore get causeway/v1/alpha/kept-objects/a2 || true", |kept| kept.contains("web@"))?;
    a1.run("causeway apply -f /var/lib/causeway/applied.json; causeway apply -f objects")?;
    says(a2, "causeway status || true", |status| !status.contains("k8s/applied"))
}

fn restore(server: &Host, snapshot: &str) -> Result<()> {
    let script = format!(
        "systemctl stop causeway-store; rm -r /var/lib/causeway-store
         causeway kvstore snapshot restore {snapshot} --data-dir=/var/lib/causeway-store; systemctl start causeway-store"
    );
    server.run(&script).map(drop)
}

/// With the policy in a file of `a1` and its pod on `a2`, `explain` said DENIED and `doctor` had no warning.
pub(super) fn doctor_says_where_directories_differ(hosts: &Hosts) -> Result<()> {
    let (a1, a2) = (hosts.host("a1")?, hosts.host("a2")?);
    a1.run("causeway delete cnp web; cp objects/policy.yaml /etc/causeway/manifests")?;
    says(a1, "causeway policy explain default/stranger default/web 8080 || true", |said| {
        said.contains("is on another node")
    })?;
    let lack = "differs from that of a1: CiliumNetworkPolicy default/web is missing";
    says(a1, "causeway doctor -o json || true", |said| said.contains(lack))?;
    a2.run(&format!("echo '{POLICY}' >/etc/causeway/manifests/other-name.yaml"))?;
    is_in_force(hosts)?;
    says(a1, "causeway doctor -o json || true", |said| said.contains("alpha") && !said.contains("differs"))?;

    apply(a1, &POLICY.replace("app: client", "app: stranger"))?;
    says(a1, &get("stranger", "web"), |answer| answer == "hello\n")?;
    a1.run("causeway delete cnp web")?;
    is_in_force(hosts)
}
