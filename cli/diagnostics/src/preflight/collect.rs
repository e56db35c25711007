//! Collects facts about the machine. It changes nothing, and runs only tools that list firewall rules.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Read;
use std::net::IpAddr;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, SystemTime};

use agent::preflight::{self, Subject, holder};
use netlink::{Link, Netlink, read_sysctl};
use nix::sys::resource::{Resource, getrlimit};
use nix::unistd::{AccessFlags, access, geteuid};

use super::facts::{Facts, Taken};
use super::firewall::{Chain, Packet, parse_iptables, parse_nft};
use super::sysctl_d;
use crate::troubleshoot;

/// Timeout for the store. On the same network it answers within milliseconds.
const STORE: Duration = Duration::from_secs(3);
/// Size limit for firewall rules and for the kernel configuration. The rest is ignored.
const MAX_TEXT: u64 = 16 << 20;
/// Tolerance for a clock that is slightly behind the time of installation.
const CLOCK: Duration = Duration::from_secs(3600);

/// Ports of the other processes that may run on this host.
const NEEDED: [(u16, &str); 3] = [(2379, "the cluster's store"), (2381, "the join server"), (9234, "the operator")];
/// The configuration file of a store on this host.
const STORE_CONFIG: &str = "/etc/causeway/store.yaml";
const CONTAINERD_CONFIG: &str = "/etc/containerd/config.toml";

pub(super) async fn collect(args: &agent::Args) -> Facts {
    let mut netlink = Netlink::open().ok();
    let links = netlink.as_mut().and_then(|netlink| netlink.links().ok()).unwrap_or_default();
    let underlay = netlink.as_mut().and_then(|netlink| underlay(args, &links, netlink));
    let refusals = preflight::refusals(args);
    let running = refusals.iter().any(|refusal| refusal.subject == Subject::Running);
    let packet = Packet { port: args.tunnel_port(), device: underlay.as_ref().map(|(device, _)| device.as_str()) };
    let is_tunnel = |link: &&Link| link.tunnel_port() == Some(args.tunnel_port());
    Facts {
        features: datapath::features(&args.bpf_root),
        bpffs_is_missing: fs::read_to_string("/proc/thread-self/mounts")
            .is_ok_and(|mounts| file_system(&mounts, &args.bpf_root) != Some("bpf")),
        kernel_options: kernel_options(),
        tunnel_device: links.iter().find(is_tunnel).map(|link| link.name.clone()),
        tunnel_port: args.tunnel_port(),
        taken: if running { Vec::new() } else { taken() },
        refusals,
        read_only_sysctls: access("/proc/sys/net/ipv4/ip_forward", AccessFlags::W_OK) == Err(nix::Error::EROFS),
        rp_filter: sysctl_d::rp_filter_of_pods(),
        ipv6_disabled: read_sysctl("net/ipv6/conf/all/disable_ipv6").map_or(true, |value| value.trim() == "1"),
        ipv6_wanted: args.ipv6_range.is_some(),
        inotify: inotify(),
        open_files: getrlimit(Resource::RLIMIT_NOFILE).ok().map(|(soft, _)| soft),
        firewall: firewall(packet),
        underlay,
        store: match args.kvstore_opt.as_str() {
            "" if !Path::new(kvstore::CLIENT_FILE).exists() => None,
            options => troubleshoot::fault(options, STORE).await,
        },
        store_option: args.kvstore_opt.clone(),
        store_is_here: Path::new(STORE_CONFIG).exists(),
        cni_files: cni_files(Path::new("/etc/cni/net.d")),
        plugin_is_missing_in: fs::read_to_string(CONTAINERD_CONFIG).ok().and_then(|text| without_plugin(&text)),
        leftovers: links.iter().map(|link| &link.name).filter(|name| name.starts_with("cilium_")).cloned().collect(),
        clock_is_behind: clock_is_behind().unwrap_or(false),
    }
}

/// The type of the file system at a path that may not exist yet. Of several mounts at the same place the last one
/// counts.
fn file_system<'a>(mounts: &'a str, path: &Path) -> Option<&'a str> {
    let mounts = mounts.lines().map(|line| line.split(' ').collect::<Vec<_>>());
    let above = mounts.filter(|fields| fields.get(1).is_some_and(|point| path.starts_with(point)));
    above.max_by_key(|fields| fields[1].len()).and_then(|fields| fields.get(2).copied())
}

/// The network device from the agent's options, or the one with the node's address, or that of the default route.
fn underlay(args: &agent::Args, links: &[Link], netlink: &mut Netlink) -> Option<(String, u32)> {
    let devices = preflight::completed(args, netlink).map_or_else(|| args.devices.clone(), |args| args.devices);
    let found = if let Some(name) = devices {
        links.iter().find(|link| link.name == name)
    } else if let Some(ip) = args.ipv4_node {
        let addresses = netlink.addresses(None).ok()?;
        let (index, _) = addresses.into_iter().find(|(_, net)| net.addr() == IpAddr::V4(ip))?;
        let holder = links.iter().find(|link| link.index == index)?.clone();
        let carrier = netlink.carrier(holder, |link| !datapath::is_for_pods(&link.name)).ok()?;
        links.iter().find(|link| link.index == carrier.index)
    } else {
        let routes = fs::read_to_string("/proc/thread-self/net/route").ok()?;
        let default = routes.lines().skip(1).map(|line| line.split_whitespace().collect::<Vec<_>>());
        let default = default.filter(|fields| fields.get(1) == Some(&"00000000") && fields.get(7) == Some(&"00000000"));
        // The lowest metric wins.
        let name = default.min_by_key(|fields| fields.get(6).and_then(|metric| metric.parse::<u32>().ok()))?;
        links.iter().find(|link| Some(&link.name.as_str()) == name.first())
    };
    found.map(|link| (link.name.clone(), link.mtu))
}

/// Reads the kernel configuration from the running kernel, or from the file that its package installed.
fn kernel_options() -> Option<BTreeSet<String>> {
    let mut text = String::new();
    if let Ok(file) = File::open("/proc/config.gz") {
        flate2::read::GzDecoder::new(file).take(MAX_TEXT).read_to_string(&mut text).ok()?;
    } else {
        let release = fs::read_to_string("/proc/sys/kernel/osrelease").ok()?;
        text = fs::read_to_string(format!("/boot/config-{}", release.trim())).ok()?;
    }
    let set = |line: &str| line.strip_suffix("=y").or_else(|| line.strip_suffix("=m")).map(ToOwned::to_owned);
    Some(text.lines().filter_map(set).collect())
}

fn taken() -> Vec<Taken> {
    let taken = |(port, needed_by): &(u16, &'static str)| {
        let holder = holder("tcp", *port).filter(|holder| holder.name != "causeway")?;
        Some(Taken { port: *port, needed_by, holder })
    };
    NEEDED.iter().filter_map(taken).collect()
}

/// The number of inotify instances of this user, and the limit.
fn inotify() -> Option<(usize, usize)> {
    let allowed = read_sysctl("fs/inotify/max_user_instances").ok()?.trim().parse().ok()?;
    let own = |process: &fs::DirEntry| process.metadata().is_ok_and(|metadata| metadata.uid() == geteuid().as_raw());
    let processes = fs::read_dir("/proc").ok()?.flatten().filter(own);
    let files = processes.flat_map(|process| fs::read_dir(process.path().join("fd")).into_iter().flatten().flatten());
    let instance = |file: &fs::DirEntry| fs::read_link(file.path()).is_ok_and(|to| to == *"anon_inode:inotify");
    Some((files.filter(instance).count(), allowed))
}

/// Reads the firewall rules with the installed tools. Without a tool there are no rules of its kind.
pub(super) fn firewall(packet: Packet<'_>) -> Vec<Chain> {
    let mut chains =
        run("nft", &["-j", "list", "ruleset"]).and_then(|text| parse_nft(&text, packet)).unwrap_or_default();
    chains.extend(run("iptables-save", &[]).map(|text| parse_iptables(&text, packet)).unwrap_or_default());
    chains
}

fn run(tool: &str, arguments: &[&str]) -> Option<String> {
    let path = ["/usr/sbin", "/sbin", "/usr/bin"]
        .iter()
        .map(|folder| Path::new(folder).join(tool))
        .find(|path| path.exists())?;
    let mut child = Command::new(path)
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .ok()?;
    let mut text = String::new();
    let read = child.stdout.take()?.take(MAX_TEXT).read_to_string(&mut text);
    let done = child.wait().ok()?;
    (read.is_ok() && done.success()).then_some(text)
}

/// File names of other CNI plugins' configurations.
fn cni_files(folder: &Path) -> Vec<String> {
    let known = |name: &String| [".conf", ".conflist", ".json"].iter().any(|end| name.ends_with(end));
    let ours = |name: &String| fs::read_to_string(folder.join(name)).is_ok_and(|text| text.contains("causeway-cni"));
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    let mut names: Vec<String> = names.filter(|name| known(name) && !ours(name)).collect();
    names.sort();
    names
}

/// The first directory for plugins in containerd's configuration, if ours is in none of them.
fn without_plugin(config: &str) -> Option<String> {
    let settings = config.lines().filter_map(|line| line.split_once('='));
    let lists = settings.filter(|(key, _)| ["bin_dir", "bin_dirs"].contains(&key.trim()));
    let quoted = lists.flat_map(|(_, list)| list.split(['"', '\'']).skip(1).step_by(2));
    let directories: Vec<&str> = quoted.filter(|directory| !directory.is_empty()).collect();
    let has_plugin = directories.iter().any(|directory| Path::new(directory).join("causeway-cni").exists());
    directories.first().filter(|_| !has_plugin).map(ToString::to_string)
}

fn clock_is_behind() -> Option<bool> {
    let installed = fs::metadata(std::env::current_exe().ok()?).ok()?.modified().ok()?;
    Some(SystemTime::now() + CLOCK < installed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_plugin_is_looked_for_where_containerd_looks() {
        let folder = tempfile::tempdir().unwrap();
        let config = format!("  bin_dir = ''\n  bin_dirs = [\"/nowhere\", '{}']\n", folder.path().display());
        assert_eq!(without_plugin(&config).as_deref(), Some("/nowhere"));
        fs::write(folder.path().join("causeway-cni"), "").unwrap();
        assert_eq!(without_plugin(&config), None);
        assert_eq!(without_plugin("# bin_dir = \"/nowhere\""), None);
    }

    #[test]
    fn the_last_mount_at_the_nearest_place_counts() {
        let mounts = "sysfs /sys sysfs rw 0 0\nbpf /sys/fs/bpf bpf rw 0 0\n";
        let root = Path::new("/sys/fs/bpf/causeway");
        assert_eq!(file_system(mounts, root), Some("bpf"));
        assert_eq!(file_system(&format!("{mounts}none /sys/fs/bpf tmpfs rw 0 0\n"), root), Some("tmpfs"));
        assert_eq!(file_system(mounts, Path::new("/sys/fs/bpfx")), Some("sysfs"));
    }
}
