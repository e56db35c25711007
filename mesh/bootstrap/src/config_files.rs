//! Contents of the configuration files that `up` and `join` write.

use std::fmt::Write;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use clustermesh::Own;
use model::{ClusterIdLayout, ClusterOptions, Prefix};

use crate::Layout;
use crate::accounts::ROOT;

/// Settings that are written only if they differ from the defaults.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Overrides {
    /// The node's address, if it is not that of the default route.
    pub(crate) address: Option<Ipv4Addr>,
    /// The cluster's range of pod addresses.
    pub(crate) pool: Option<Prefix>,
    pub(crate) features: Features,
}

/// Options of agents that are on in new clusters. Clusters of earlier releases have none of them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::Args, serde::Serialize, serde::Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub struct Features {
    /// Hosts that join give IPv4 packets of pods their own address when they leave the mesh
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub enable_ipv4_masquerade: bool,
    /// The same for IPv6
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub enable_ipv6_masquerade: bool,
    /// Hosts that join serve the published ports of containers
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub enable_host_port: bool,
    /// Hosts that join are the name server of their pods
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub enable_service_dns: bool,
    /// Hosts that join encrypt the packets of pods by WireGuard
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub enable_wireguard: bool,
}

impl Features {
    pub(crate) const USUAL: Self = Self {
        enable_ipv4_masquerade: true,
        enable_ipv6_masquerade: true,
        enable_host_port: true,
        enable_service_dns: true,
        enable_wireguard: false,
    };

    fn enabled(self) -> impl Iterator<Item = &'static str> {
        let options = [
            ("enable-ipv4-masquerade", self.enable_ipv4_masquerade),
            ("enable-ipv6-masquerade", self.enable_ipv6_masquerade),
            ("enable-host-port", self.enable_host_port),
            ("enable-service-dns", self.enable_service_dns),
            ("enable-wireguard", self.enable_wireguard),
        ];
        options.into_iter().filter_map(|(key, is_on)| is_on.then_some(key))
    }
}

/// `cluster.yaml`.
pub(crate) fn cluster(own: &Own, overrides: Overrides, layout: &Layout) -> String {
    let mut text =
        "# What every process of this host shares: a key is an option, a later --config file wins.\n".to_owned();
    let mut line = |key: &str, value: String| writeln!(text, "{key}: {value}").expect("a string takes any text");
    line("cluster-name", format!("\"{}\"", own.name));
    line("cluster-id", own.id.to_string());
    if own.layout != ClusterIdLayout::default() {
        line("max-connected-clusters", own.layout.max_clusters().to_string());
    }
    line("kvstore-opt", quoted(&format!("etcd.config={}", layout.store_client().display())));
    if let Some(address) = overrides.address {
        line("ipv4-node", address.to_string());
    }
    if let Some(pool) = overrides.pool {
        line("cluster-pool-ipv4-cidr", pool.to_string());
    }
    for key in overrides.features.enabled() {
        line(key, "true".to_owned());
    }
    text + &crate::hubble::agent_options(layout)
}

/// The lines of `cluster.yaml` for the cluster's options. WireGuard itself is one of the [`Features`].
pub(crate) fn shared(options: &ClusterOptions) -> String {
    let others = options.iter().filter(|(name, _)| *name != "enable-wireguard");
    others.map(|(name, value)| format!("{name}: {}\n", quoted(value))).collect()
}

/// `store-client.yaml`: etcd's format for clients.
pub(crate) fn store_client(endpoints: &[String], layout: &Layout) -> String {
    let head = "# Where the cluster's store is; every process and command of this host reads it here.\n";
    head.to_owned() + &client(endpoints, layout, "client")
}

/// `store-admin.yaml`: the same for the user root.
pub(crate) fn store_admin(endpoints: &[String], layout: &Layout) -> String {
    let head = "# The cluster's store for its user root, who may do everything there. `causeway kvstore` finds it by itself.\n";
    head.to_owned() + &client(endpoints, layout, ROOT)
}

/// `store-client.yaml` for an etcd of the cluster's owner, with the paths of authority, certificate and key.
pub(crate) fn etcd_client(endpoints: &[String], files: &[Option<PathBuf>; 3]) -> String {
    let head = "# Where the cluster's etcd is; every process and command of this host reads it here.\n\
                # Only these endpoints are used, whatever its members advertise.\nauto-sync-interval: 0\n";
    let files = ["trusted-ca-file", "cert-file", "key-file"].into_iter().zip(files);
    let files: String = files.filter_map(|(key, file)| Some(format!("{key}: {}\n", path(file.as_ref()?)))).collect();
    format!("{head}endpoints:\n{}{files}", list(endpoints.iter()))
}

fn client(endpoints: &[String], layout: &Layout, pair: &str) -> String {
    let (cert, key) = layout.pair(pair);
    format!(
        "endpoints:\n{}trusted-ca-file: {}\ncert-file: {}\nkey-file: {}\n",
        list(endpoints.iter()),
        path(&layout.pair("ca").0),
        path(&cert),
        path(&key),
    )
}

/// `store.yaml`: etcd's format for servers. `url` is what other hosts use.
pub(crate) fn store(url: &str, port: u16, layout: &Layout) -> String {
    let (cert, key) = layout.pair("store");
    let local = format!("https://127.0.0.1:{port}");
    format!(
        "# The cluster's store, for `causeway kvstore serve --config-file`. Only clients with a certificate are served.\n\
         name: default\n\
         data-dir: {}\n\
         listen-client-urls: {}\n\
         advertise-client-urls: {}\n\
         # History older than an hour is forgotten; without this the store grows with every change.\n\
         auto-compaction-mode: periodic\n\
         auto-compaction-retention: \"1h\"\n\
         client-transport-security:\n  cert-file: {}\n  key-file: {}\n  client-cert-auth: true\n  trusted-ca-file: {}\n",
        path(&layout.store_data),
        quoted(&format!("{url},{local}")),
        quoted(url),
        path(&cert),
        path(&key),
        path(&layout.pair("ca").0),
    )
}

/// What `store.yaml` needs for further members. `members` has `NAME=URL` of all, or nothing on the first.
pub(crate) fn store_peers(url: &str, members: &[String], layout: &Layout) -> String {
    let ((cert, key), (client_cert, client_key)) = (layout.pair("member"), layout.pair("member-client"));
    let members =
        if members.is_empty() { String::new() } else { format!("initial-cluster: {}\n", quoted(&members.join(","))) };
    format!(
        "# With an empty data directory this member must not begin a cluster of its own.\n\
         initial-cluster-state: existing\n{members}\
         listen-peer-urls: {url}\ninitial-advertise-peer-urls: {url}\nmax-learners: 4\n\
         peer-transport-security:\n  cert-file: {}\n  key-file: {}\n  client-cert-file: {}\n  client-key-file: {}\n  \
         trusted-ca-file: {}\n",
        path(&cert),
        path(&key),
        path(&client_cert),
        path(&client_key),
        path(&layout.pair("members-ca").0),
        url = quoted(url),
    )
}

/// `agent.yaml`, where no package brought one.
pub(crate) fn agent(layout: &Layout) -> String {
    let (manifests, mesh) = (layout.config.join("manifests"), layout.config.join("mesh"));
    format!(
        "# Options of `causeway agent`; `causeway agent --help` lists them all.\n\
         k8s-manifests: {}\nclustermesh-config: {}\n",
        path(&manifests),
        path(&mesh)
    )
}

/// `operator.yaml`, where no package brought one.
pub(crate) fn operator(layout: &Layout) -> String {
    format!(
        "# Options of `causeway operator`; `causeway operator --help` lists them all.\nk8s-manifests: {}\n\
         lib-dir: /var/lib/causeway\n",
        path(&layout.config.join("manifests"))
    )
}

fn list<'a>(items: impl Iterator<Item = &'a String>) -> String {
    items.map(|item| format!("- {}\n", quoted(item))).collect()
}

pub(crate) fn path(path: &Path) -> String {
    quoted(&path.display().to_string())
}

/// A scalar that no reader takes for anything but text. JSON's strings are YAML's.
fn quoted(text: &str) -> String {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/._-=".contains(&byte);
    let is_plain = text.bytes().next().is_some_and(|first| first == b'/' || first == b'e') && text.bytes().all(plain);
    if is_plain { text.to_owned() } else { serde_json::Value::from(text).to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_read_as_a_person_would_write_them() {
        let own = Own { name: "alpha".parse().unwrap(), id: "7".parse().unwrap(), layout: ClusterIdLayout::default() };
        let layout = Layout::default();
        let text = cluster(&own, Overrides { address: "192.0.2.1".parse().ok(), ..Overrides::default() }, &layout);
        assert_eq!(
            // What follows depends on the files of this machine.
            text.split_once("enable-hubble: true\n").unwrap().0,
            "# What every process of this host shares: a key is an option, a later --config file wins.\n\
             cluster-name: \"alpha\"\ncluster-id: 7\nkvstore-opt: etcd.config=/etc/causeway/store-client.yaml\n\
             ipv4-node: 192.0.2.1\n"
        );
        let client = store_client(&["https://192.0.2.1:2379".to_owned()], &layout);
        assert!(
            client.contains("endpoints:\n- \"https://192.0.2.1:2379\"\ntrusted-ca-file: /etc/causeway/pki/ca.crt\n")
        );
        kvstore::parse_config(Path::new("store-client.yaml"), &client).unwrap();
        let odd = Layout { config: "/etc/a b: #".into(), ..layout };
        let client = store_client(&["https://192.0.2.1:2379".to_owned()], &odd);
        let config = kvstore::parse_config(Path::new("store-client.yaml"), &client).unwrap();
        assert_eq!(config.key_file, Some("/etc/a b: #/pki/client.key".into()));
    }
}
