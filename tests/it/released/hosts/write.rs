//! Runs the scenes of the upgrade's test with a release, makes it write what they have not needed, and saves their hosts.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::Result;
use serde_json::Value;

use super::{BPF_ROOT, SECOND_ADDRESS, answers, apart, links, words, words_of_caches};
use crate::hosts::Hosts;
use crate::hosts::steps::says;
use crate::released::maps::Maps;
use crate::released::{WRITE, archive, formats};
use crate::steps::Steps;
use crate::upgrade::hosts::{Features, Scene};
use crate::upgrade::release::{Release, V0_2, V0_3};

const FOLDERS: &str =
    "etc/causeway etc/systemd/system/causeway-* etc/systemd/system/*.wants/causeway-* var/lib/causeway* run/causeway*";

/// Sends a datagram in fragments, and then a fragment whose predecessor never comes.
const FRAGMENTS: &str = "from socket import *
socket(AF_INET, SOCK_DGRAM).sendto(bytes(3000), ('10.96.0.2', 80))
own = socket(AF_INET, SOCK_DGRAM)
own.connect(('10.96.0.2', 80))
header = bytes.fromhex('4500 0000 0007 0100 4011 0000') + inet_aton(own.getsockname()[0]) + inet_aton('10.96.0.2')
socket(AF_INET, SOCK_RAW, IPPROTO_RAW).sendto(header + bytes(8), ('10.96.0.2', 0))";

/// Keeps a socket of the host connected to a Service.
const SOCKET: &str = "import socket, time
own = socket.socket(type=socket.SOCK_DGRAM)
own.connect(('10.96.0.2', 80))
time.sleep(9999)";

#[test]
#[ignore = "needs --long: it builds release 0.2.0"]
fn the_hosts_of_0_2_can_be_written_down() {
    write(V0_2);
}

#[test]
#[ignore = "needs --long: it builds release 0.3.0"]
fn the_hosts_of_0_3_can_be_written_down() {
    write(V0_3);
}

/// Writes into a copy of the release's folder, unless its fixtures are to be replaced.
fn write(release: Release) {
    let scratch = tempfile::tempdir().unwrap();
    let committed = crate::released::folder().join(release.commit);
    let into = if std::env::var_os(WRITE).is_some() { &committed } else { scratch.path() };
    let is_other = |file: &fs::DirEntry| !file.file_name().to_string_lossy().starts_with("hosts-");
    for file in fs::read_dir(&committed).unwrap().flatten().filter(is_other).filter(|_| into != committed) {
        fs::copy(file.path(), into.join(file.file_name())).unwrap();
    }
    Steps::on(|| Ok(()))
        .step("tunnel", |()| save_tunnel(release, &into.join("hosts-tunnel.tar.gz")))
        .step("native", |()| save_native(release, &into.join("hosts-native.tar.gz")))
        .step("apart", |()| save(&apart::start(release)?, &apart::NAMES, &into.join("hosts-apart.tar.gz")))
        .run();
    if std::env::var_os("CAUSEWAY_TEST_STEP").is_none() {
        formats::check(release.version, into).unwrap();
    }
}

fn save_tunnel(release: Release, file: &Path) -> Result<()> {
    let scene = Scene::start(release, Features::Tunnel)?;
    let members = scene.members.clone();
    let hosts = scene.into_hosts();
    leave_traces(&hosts, release)?;
    save(&hosts, &members, file)
}

fn save_native(release: Release, file: &Path) -> Result<()> {
    let hosts = Scene::start(release, Features::Native)?.into_hosts();
    // Another host than the first asks for the revocation through the store.
    hosts.host("a2")?.run("causeway clustermesh disconnect beta")?;
    save(&hosts, &["a1"], file)
}

fn leave_traces(hosts: &Hosts, release: Release) -> Result<()> {
    let a1 = hosts.host("a1")?;
    a1.run(&format!(
        "causeway clustermesh invite --to gamma >/dev/null
         causeway certificates rotate
         causeway doctor || true
         ip rule add from 192.168.9.31 lookup 7
         {SECOND_ADDRESS}; ip route add 198.19.0.0/16 via 192.168.50.1 src 192.168.50.131
         ip netns exec client python3 -c \"{FRAGMENTS}\"
         python3 -c \"{SOCKET}\" &"
    ))?;
    says(a1, "causeway bpf socknat list", |rows| rows.contains("10.96.0.2"))?;
    if release != V0_2 {
        a1.run("causeway kvstore member remove a3")?;
        says(hosts.host("a3")?, "ls /var/lib/causeway-store", |files| files.contains("retired"))?;
    }
    Ok(())
}

fn save(hosts: &Hosts, names: &[&str], file: &Path) -> Result<()> {
    let folder = hosts.folder().join("saved");
    let mut all_words = Vec::new();
    for name in names {
        let host = hosts.host(name)?;
        fs::create_dir_all(folder.join(name).join("root"))?;
        fs::write(folder.join(name).join("answers.txt"), lines(answers(host)?))?;
        let mut found = BTreeSet::new();
        let maps: Vec<Value> = serde_json::from_str(&host.run("causeway map list -o json")?)?;
        let is_of_agent = |name: &&str| !name.starts_with("ct") && !name.starts_with("nat") && *name != "policy";
        for map in maps.iter().filter_map(|map| map["name"].as_str()).filter(is_of_agent) {
            found.extend(words(map, &host.run(&format!("causeway map get {map} -o json"))?)?);
        }
        fs::write(folder.join(name).join("maps.txt"), Maps::dump(&host.path(BPF_ROOT).join("maps")))?;
        all_words.push(found);
    }
    // Agents save all their data when they are stopped regularly.
    for name in names {
        hosts.host(name)?.run("systemctl stop causeway-agent")?;
    }
    for (name, mut found) in names.iter().zip(all_words) {
        let host = hosts.host(name)?;
        host.run(
            "systemctl stop $(ls /etc/systemd/system/multi-user.target.wants | grep causeway); ip link set eth0 down",
        )?;
        found.extend(words_of_caches(host)?);
        fs::write(folder.join(name).join("caches.txt"), Maps::dump_caches(&host.path(BPF_ROOT).join("maps")))?;
        fs::write(folder.join(name).join("words.txt"), lines(found))?;
        fs::write(folder.join(name).join("links.txt"), links(host)?)?;
        host.run(&format!(
            "shopt -s nullglob; cd /; tar --sparse --warning=no-file-ignored -c {FOLDERS} | tar -x -C /mnt/saved/{name}/root"
        ))?;
    }
    archive::pack(&folder, names, file);
    Ok(())
}

fn lines(all: BTreeSet<String>) -> String {
    all.into_iter().map(|line| line + "\n").collect()
}
