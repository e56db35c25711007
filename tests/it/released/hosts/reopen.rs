//! Starts today's package on the files and maps of a release's hosts. Their pods are gone, as after a crash of the runtime.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use datapath::kernel::Pinned;
use testbed::wait_until;

use super::{BPF_ROOT, SECOND_ADDRESS, answers, links, words_of_caches};
use crate::hosts::steps::says;
use crate::hosts::{Host, Hosts, WITHIN};
use crate::released::maps::Maps;
use crate::released::{archive, folder, programs};
use crate::steps::Steps;
use crate::upgrade::hosts::{join, start_hosts};
use crate::upgrade::release::{Release, V0_2, V0_3};

/// The hosts of a scene with their files and maps. Nothing runs at first.
struct Reopened {
    hosts: Hosts,
    names: Vec<String>,
}

#[test]
fn the_meshed_hosts_of_0_2_go_on() {
    steps(V0_2, "tunnel").stage("the mesh", the_mesh_connects).stage("a second server", a_server_joins).run();
}

#[test]
fn the_meshed_hosts_of_0_3_go_on() {
    steps(V0_3, "tunnel").stage("the mesh", the_mesh_connects).stage("a retired member", it_stays_retired).run();
}

#[test]
fn the_host_of_0_2_with_native_routing_goes_on() {
    steps(V0_2, "native").run();
}

#[test]
fn the_host_of_0_3_with_native_routing_goes_on() {
    steps(V0_3, "native").stage("limits", limits_mean_the_same).run();
}

#[test]
fn the_other_hosts_of_0_2_go_on() {
    steps(V0_2, "apart").run();
}

#[test]
fn the_other_hosts_of_0_3_go_on() {
    steps(V0_3, "apart").run();
}

fn steps(release: Release, scene: &'static str) -> Steps<'static, Reopened> {
    Steps::on(move || Reopened::unpack(release, scene))
        .explained_by(|scene| crate::hosts::steps::print_logs(&scene.hosts))
        .stage("maps", |scene| scene.each(rows_mean_the_same))
        .stage("start", move |scene| {
            scene.each(|host, _| {
                host.run("systemctl start $(ls /etc/systemd/system/*.wants | grep causeway) &").map(drop)
            })?;
            scene.each(|host, saved| has_lost_nothing(host, saved, release))
        })
}

fn rows_mean_the_same(host: &Host, saved: &Path) -> Result<()> {
    let mut then = read_lines(&saved.join("words.txt"))?;
    if host.path(BPF_ROOT).join("maps/uplinks_v1").exists() {
        // The agent makes its successor from the node's devices.
        then.retain(|line| !line.starts_with("uplinks:"));
    }
    let mut now = words_of_caches(host)?;
    let mut kernel = Pinned::new(&host.path(BPF_ROOT));
    for map in then.iter().filter_map(|line| Some(line.split_once(':')?.0)).collect::<BTreeSet<_>>() {
        let rows = datapath::dump::rows(&mut kernel, map).with_context(|| format!("read {map}"))?;
        now.extend(rows.into_iter().flatten().map(|(key, value)| format!("{map}: {key} = {value}")));
    }
    has_all(&now, &then)
}

fn has_lost_nothing(host: &Host, saved: &Path, release: Release) -> Result<()> {
    let then = read_lines(&saved.join("answers.txt"))?;
    wait_until("the answers are the same", WITHIN, || has_all(&answers(host)?, &then))?;
    says(host, "causeway defaults", |printed| printed.contains(&format!("here are those of {}", release.version)))?;
    says(host, "causeway status || true", |status| {
        status.lines().any(|line| line.starts_with("KVStore:") && line.contains("Ok"))
    })?;

    has_all(&words_of_caches(host)?, &lasting_translations(saved)?)?;
    let (then, now) = (fs::read_to_string(saved.join("links.txt"))?, links(host)?);
    ensure!(then.lines().all(|link| now.lines().any(|own| own == link)), "the links were\n{then}and are\n{now}");

    let complaints =
        host.run("grep -hE 'WARN|ERROR' /var/log/causeway-*.log | grep -E '/(etc|lib|run)/causeway' || true")?;
    ensure!(complaints.is_empty(), "{complaints}");
    // Only the plugin reads the arguments of containers, and only a query the remembered drops.
    let unread = "find /var/lib/causeway -type f -size +0 -atime +999 | grep -vE '/(containers|hubble)/' || true";
    says(host, unread, str::is_empty)
}

/// The agent deletes those of its own pods, which are gone.
fn lasting_translations(saved: &Path) -> Result<BTreeSet<String>> {
    let words = read_lines(&saved.join("words.txt"))?;
    let pods = words.iter().filter(|line| line.starts_with("endpoints")).filter_map(|line| line.split(' ').nth(1));
    let ends: Vec<String> = pods.flat_map(|ip| [format!(" {ip}:"), format!("[{ip}]")]).collect();
    let lasts = |line: &&String| line.starts_with("nat:") && !ends.iter().any(|end| line.contains(end));
    Ok(words.iter().filter(lasts).cloned().collect())
}

fn the_mesh_connects(scene: &Reopened) -> Result<()> {
    scene.each(|host, _| host.run("causeway clustermesh status --wait --timeout 60s").map(drop))
}

/// 0.2.0 knew no servers, so its files have nothing for them.
fn a_server_joins(scene: &Reopened) -> Result<()> {
    join(&scene.hosts, "a2", "--server")?;
    says(scene.hosts.host("a1")?, "causeway kvstore member list", |members| members.contains("a2"))
}

/// The pod had a megabit a second in each direction. What it receives gets a tenth more.
fn limits_mean_the_same(scene: &Reopened) -> Result<()> {
    let a1 = scene.hosts.host("a1")?;
    let saved = fs::read_to_string(folder().join(V0_3.commit).join("maps-limits.txt"))?;
    Maps::parse(&saved).fill(&a1.path(BPF_ROOT).join("maps"));
    says(a1, "causeway bpf bandwidth list", |rows| rows.contains("egress=125000 ingress=137500"))
}

fn it_stays_retired(scene: &Reopened) -> Result<()> {
    says(scene.hosts.host("a3")?, "cat /var/log/causeway-store*.log", |log| log.contains("retired"))
}

fn has_all(now: &BTreeSet<String>, then: &BTreeSet<String>) -> Result<()> {
    let lost: Vec<_> = then.difference(now).take(20).collect();
    ensure!(
        lost.is_empty(),
        "these are missing: {lost:#?}\nnew are: {:#?}",
        now.difference(then).take(20).collect::<Vec<_>>()
    );
    Ok(())
}

fn read_lines(file: &Path) -> Result<BTreeSet<String>> {
    Ok(fs::read_to_string(file)?.lines().map(str::to_owned).collect())
}

// === impl Reopened ===

impl Reopened {
    fn unpack(release: Release, scene: &str) -> Result<Self> {
        let hosts = start_hosts()?;
        let fixtures = folder().join(release.commit);
        let saved = hosts.folder().join("saved");
        fs::create_dir(&saved)?;
        archive::unpack(&fixtures.join(format!("hosts-{scene}.tar.gz")), &saved);
        let mut names: Vec<String> =
            fs::read_dir(&saved)?.flatten().map(|it| it.file_name().display().to_string()).collect();
        names.sort();
        archive::unpack(&fixtures.join("mesh.tar.gz"), &saved);
        let object = fs::read(saved.join("programs.o"))?;
        hosts.host("a1")?.run(SECOND_ADDRESS)?;
        let reopened = Self { hosts, names };
        reopened.each(|host, saved| {
            host.give_envoy()?;
            host.run(&format!(
                "dpkg --install /mnt/new.deb; mkdir -p {BPF_ROOT}/maps
                 tar -C /mnt/saved/{}/root -c . | tar -C / -x --no-overwrite-dir
                 find /var/lib/causeway -type f | xargs touch -a -d 2000-01-01",
                host.name
            ))?;
            let text = fs::read_to_string(saved.join("maps.txt"))? + &fs::read_to_string(saved.join("caches.txt"))?;
            let mut maps = Maps::parse(&text);
            never_expire(&mut maps);
            programs::pin_maps(&object, &[], &maps, &host.path(BPF_ROOT).join("maps")).map(drop)
        })?;
        Ok(reopened)
    }

    /// `work` also gets the folder with what was saved of the host.
    fn each(&self, work: impl Fn(&Host, &Path) -> Result<()>) -> Result<()> {
        self.names.iter().try_for_each(|name| {
            let saved: PathBuf = self.hosts.folder().join("saved").join(name);
            work(self.hosts.host(name)?, &saved).with_context(|| format!("on {name}"))
        })
    }
}

/// A translation ends at a time since its kernel's start, which means nothing here. That field follows one of the key's size.
fn never_expire(maps: &mut Maps) {
    let translations = maps.0.iter_mut().filter(|(name, _)| name.starts_with("nat"));
    for (key, value) in translations.flat_map(|(_, rows)| rows) {
        value[key.len()..][..size_of::<u32>()].copy_from_slice(&u32::MAX.to_ne_bytes());
    }
}
