//! Debian's podman and `ctr`, with the commands of `docs/containers.md`.

use anyhow::{Result, ensure};

use crate::hosts::Hosts;
use crate::hosts::steps::says;

const PAGE: &str = include_str!("../../../docs/containers.md");

/// Gives both runtimes the image `busybox`. Their settings are for a host that is itself a kind of container: its root is an
/// overlay, its cgroups may have no controllers, and it may not raise limits. None is about the network.
const PREPARE: &str = r#"
    for folder in /var/lib/containers /var/lib/containerd; do mkdir -p $folder; mount -t tmpfs tmpfs $folder; done
    printf '[containers]\npids_limit = 0\ndefault_ulimits = ["nofile=1024:1024", "nproc=4096:4096"]\n[engine]\nruntime = "runc"\n' \
        >/etc/containers/containers.conf
    printf '#!/bin/sh\nexec /usr/bin/podman --log-level=error "$@"\n' >/usr/local/bin/podman
    printf '#!/bin/sh\n[ $1 = run ] && shift && set -- run --cpu-shares=0 --env PATH=/bin "$@"\nexec /usr/bin/ctr "$@"\n' >/usr/local/bin/ctr
    chmod +x /usr/local/bin/podman /usr/local/bin/ctr
    mkdir -p /srv/image/bin /srv/image/etc; cp /bin/busybox /srv/image/bin; chroot /srv/image /bin/busybox --install /bin
    tar -C /srv/image -c . | podman import - busybox
    containerd >/var/log/containerd.log 2>&1 &
    podman save busybox >/srv/image.tar; ctr images import /srv/image.tar; ctr images tag localhost/busybox:latest busybox"#;

const ASK: &str = "--rm --timeout 3 --network causeway busybox wget -q -O -";

pub(super) fn follow_the_page(hosts: &Hosts) -> Result<()> {
    let (a1, a2) = (hosts.host("a1")?, hosts.host("a2")?);
    [a1, a2].iter().try_for_each(|host| host.run(PREPARE).map(drop))?;
    crate::installed::follow_the_page(hosts, PAGE)?;
    // A way out, for a container with a name of podman's choice; and a published port at the host's own loopback address.
    says(a1, &format!("podman run {ASK} http://outside.test/"), |it| it == "outside\n")?;
    says(a2, "curl --silent --max-time 2 http://127.0.0.1:8000/", |it| it.contains("hello"))?;
    let left = a1.run("causeway endpoint list")?;
    ensure!(!left.contains("container="), "containers that have ended are still endpoints:\n{left}");
    Ok(())
}

/// The container has its labels again, although nobody repeats `CNI_ARGS`. containers/podman#3759: its address stayed taken.
pub(super) fn come_back_after_a_reboot(hosts: &Hosts) -> Result<()> {
    let (a1, a2) = (hosts.host("a1")?, hosts.host("a2")?);
    a2.reboot()?;
    // What podman-restart.service runs. It does not wait for the agent.
    a2.run("podman start --all --filter restart-policy=always")?;
    let from_podman = |name| format!("podman run --name {name} {ASK} http://shop/ 2>/dev/null || echo no answer");
    says(a1, &from_podman("buyer"), |it| it.contains("hello"))?;
    says(a1, &from_podman("thief"), |it| it == "no answer\n")?;
    says(a1, "curl --silent --max-time 2 http://192.168.50.32:8000/", |it| it.contains("hello"))?;
    a2.run("podman rm --force --time 0 shop")?;
    says(a2, "causeway endpoint list; causeway service list", |it| !it.contains("app=shop") && !it.contains(":8000"))
}
