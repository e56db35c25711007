//! Turns facts into findings, each with a command that fixes it.

use agent::preflight::Subject;
use serde::Serialize;

use super::facts::Facts;
use super::firewall::{self, Dropped};

/// A problem that prevents an agent from starting or working.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct Finding {
    pub(super) level: Level,
    /// The subject.
    pub(super) about: &'static str,
    pub(super) message: String,
    /// A command that fixes it.
    pub(super) fix: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Level {
    /// The agent does not start, or pods cannot reach other nodes.
    Error,
    /// A feature will not work.
    Warning,
}

/// Size of the VXLAN, UDP and IP headers in each packet.
const TUNNEL: u32 = 50;
/// The smallest MTU for IPv6 (RFC 8200), and for IPv4 the size that every host accepts (RFC 791).
const MIN_MTU: (u32, u32) = (1280, 576);
/// The file name of our CNI configuration. Runtimes use the first file.
const CNI_FILE: &str = "05-causeway.conflist";
/// Recommended limit of open files. An agent has about a hundred; the store needs one for each connection.
const MIN_OPEN_FILES: u64 = 1024;
/// inotify instances that an agent needs, for its manifests, remote clusters and certificates.
const INOTIFY: usize = 8;
/// Kernel options that the datapath needs, apart from BPF, which is tested directly.
const KERNEL_OPTIONS: [&str; 3] = ["CONFIG_NET_NS", "CONFIG_VETH", "CONFIG_VXLAN"];

/// Errors first.
pub(super) fn run(facts: &Facts) -> Vec<Finding> {
    let mut found = Findings(Vec::new());
    found.kernel(facts);
    found.refusals(facts);
    found.ports(facts);
    found.sysctls(facts);
    found.limits(facts);
    found.network(facts);
    found.store(facts);
    found.others(facts);
    found.0.sort_by_key(|finding| finding.level);
    found.0
}

struct Findings(Vec<Finding>);

// === impl Findings ===

impl Findings {
    fn error(&mut self, about: &'static str, message: impl Into<String>, fix: impl Into<String>) {
        self.0.push(Finding { level: Level::Error, about, message: message.into(), fix: fix.into() });
    }

    fn warning(&mut self, about: &'static str, message: impl Into<String>, fix: impl Into<String>) {
        self.0.push(Finding { level: Level::Warning, about, message: message.into(), fix: fix.into() });
    }

    fn kernel(&mut self, facts: &Facts) {
        for feature in &facts.features {
            let Some(missing) = &feature.missing else { continue };
            let fix = match feature.name {
                "bpffs" => "mount -t bpf bpffs /sys/fs/bpf",
                name if name.starts_with("CAP_") => "sudo causeway preflight",
                _ => "apt-get install linux-image-amd64 && reboot    # or your distribution's newest kernel",
            };
            self.error("kernel", format!("{}: {missing}", feature.name), fix);
        }
        if facts.bpffs_is_missing && facts.features.iter().all(|feature| feature.missing.is_none()) {
            let text = "no bpffs is mounted: the agent will mount one, and if its service has mounts of its own, flows end \
                        with every restart";
            self.warning("mounts", text, "mount -t bpf bpffs /sys/fs/bpf");
        }
        let Some(options) = &facts.kernel_options else { return };
        for option in KERNEL_OPTIONS.iter().filter(|option| !options.contains(**option)) {
            let fix = "apt-get install linux-image-amd64 && reboot    # a kernel that is not cut down for one cloud";
            self.error("kernel", format!("it was built without {option}"), fix);
        }
    }

    fn refusals(&mut self, facts: &Facts) {
        for refusal in &facts.refusals {
            let message = &refusal.message;
            let end = refusal.holder.as_ref().map(|holder| format!("kill {}", holder.pid));
            match refusal.subject {
                Subject::Running => {
                    let text =
                        format!("an agent runs here already, so its ports and directories were not checked: {message}");
                    self.warning("agent", text, "causeway status");
                }
                Subject::Options => self.error("options", message, "${EDITOR:-vi} /etc/causeway/agent.yaml"),
                Subject::Directories => self.error("directories", message, "df -h /var/lib /run; ls -ld /var/lib /run"),
                Subject::TunnelPort => {
                    let device = facts.tunnel_device.as_ref().map(|device| format!("ip link delete {device}"));
                    self.error("ports", message, device.or(end).unwrap_or_else(|| "ss -lunp".to_owned()));
                }
                Subject::ListenPort => self.error("ports", message, end.unwrap_or_else(|| "ss -ltnp".to_owned())),
            }
        }
    }

    fn ports(&mut self, facts: &Facts) {
        for taken in &facts.taken {
            let text =
                format!("TCP port {} is taken by {}, and {} needs it", taken.port, taken.holder, taken.needed_by);
            self.warning("ports", text, format!("kill {}", taken.holder.pid));
        }
    }

    fn sysctls(&mut self, facts: &Facts) {
        if facts.read_only_sysctls {
            let text = "/proc/sys cannot be written, and the agent must turn on ip_forward and turn off rp_filter";
            self.error("sysctls", text, "mount -o remount,rw /proc/sys    # or start the container with --privileged");
        }
        // 2 (loose mode) is also a problem: pod devices have no IPv4 address, and then it drops everything.
        if let Some((file, 1..)) = &facts.rp_filter {
            let text = format!(
                "{file} turns on rp_filter for every new device, which drops what pods send until the agent turns it off again"
            );
            let line = "net.ipv4.conf.lxc*.rp_filter = 0";
            self.warning("sysctls", text, format!("echo '{line}' > /etc/sysctl.d/99-zz-causeway.conf"));
        }
        if facts.ipv6_disabled {
            let fix = "sysctl -w net.ipv6.conf.all.disable_ipv6=0 net.ipv6.conf.default.disable_ipv6=0";
            match facts.ipv6_wanted {
                true => self.error("sysctls", "IPv6 is disabled, and --ipv6-range gives pods IPv6 addresses", fix),
                false => self.warning("sysctls", "IPv6 is disabled: pods can have IPv4 addresses only", fix),
            }
        }
    }

    fn limits(&mut self, facts: &Facts) {
        if let Some((used, allowed)) = facts.inotify.filter(|(used, allowed)| used + INOTIFY > *allowed) {
            let text = format!("{used} of {allowed} inotify instances are in use: an agent could not follow its files");
            self.error("limits", text, "sysctl -w fs.inotify.max_user_instances=1024");
        }
        if let Some(files) = facts.open_files.filter(|files| *files < MIN_OPEN_FILES) {
            let text = format!("a process may open {files} files: connections fail beyond that");
            self.warning("limits", text, "ulimit -n 65536    # of a service: LimitNOFILE=65536 in its unit");
        }
    }

    fn network(&mut self, facts: &Facts) {
        if let Some((device, mtu)) = &facts.underlay {
            let pods = mtu.saturating_sub(TUNNEL);
            let text = format!("device {device} has MTU {mtu}, and the tunnel takes {TUNNEL}: pods have {pods}");
            let fix = |least: u32| format!("ip link set dev {device} mtu {}", least + TUNNEL);
            if pods < MIN_MTU.1 {
                self.error("mtu", format!("{text}, which is too little for IPv4"), fix(MIN_MTU.1));
            } else if pods < MIN_MTU.0 {
                let text = format!("{text}, and IPv6 needs {}: between nodes only IPv4 works", MIN_MTU.0);
                self.warning("mtu", text, fix(MIN_MTU.0));
            }
        }
        let port = facts.tunnel_port;
        for Dropped { table, chain, rule } in firewall::drops(&facts.firewall) {
            let by = rule.as_ref().map_or_else(|| "policy drop".to_owned(), |(name, _)| name.clone());
            let text = format!("the firewall drops UDP port {port} of other nodes: table {table}, chain {chain}, {by}");
            self.error("firewall", text, open(port, &table, &chain, rule));
        }
    }

    fn store(&mut self, facts: &Facts) {
        if let Some(fault) = &facts.store {
            let fix = match facts.store_option.replace('\'', r"'\''") {
                _ if facts.store_is_here => "systemctl start causeway-store".to_owned(),
                option if option.is_empty() => "causeway troubleshoot kvstore".to_owned(),
                option => format!("causeway troubleshoot kvstore --kvstore-opt '{option}'"),
            };
            self.error("store", fault, fix);
        }
    }

    fn others(&mut self, facts: &Facts) {
        for file in facts.cni_files.iter().filter(|file| file.as_str() < CNI_FILE) {
            let text =
                format!("/etc/cni/net.d/{file} sorts before {CNI_FILE}: runtimes would give pods to that plugin");
            self.warning("other networks", text, format!("mv /etc/cni/net.d/{file} /etc/cni/net.d/{file}.disabled"));
        }
        if let Some(directory) = &facts.plugin_is_missing_in {
            let text =
                format!("containerd looks for plugins in {directory}, which lacks causeway-cni: no pod would start");
            self.warning("plugin", text, format!("/opt/cni/bin/causeway-cni --install {directory}"));
        }
        for device in &facts.leftovers {
            let text = format!("device {device} is Cilium's: its programs and routes may take packets of pods");
            self.warning("other networks", text, format!("ip link delete {device}"));
        }
        if facts.clock_is_behind {
            let text =
                "the clock is behind the time at which this program was installed: certificates will not be valid yet";
            self.error("clock", text, "timedatectl set-ntp true");
        }
    }
}

/// The command that allows the tunnel, for the tool that manages the chain.
fn open(port: u16, table: &str, chain: &str, rule: Option<(String, String)>) -> String {
    match (rule, table.strip_prefix("ip ")) {
        _ if table.ends_with("firewalld") => {
            format!("firewall-cmd --permanent --add-port={port}/udp && firewall-cmd --reload")
        }
        _ if chain.starts_with("ufw-") => format!("ufw allow {port}/udp"),
        (Some((_, remove)), _) => remove,
        (None, Some(table)) if chain == "INPUT" => {
            format!("iptables -t {table} -I {chain} -p udp --dport {port} -j ACCEPT")
        }
        (None, _) => format!("nft insert rule {table} {chain} udp dport {port} accept"),
    }
}

#[cfg(test)]
mod tests;
