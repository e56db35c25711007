//! Reads the container runtime's call: environment variables, and the network configuration from standard input.

use std::net::IpAddr;
use std::path::PathBuf;

use serde::Deserialize;

use crate::attachment::{self, Attachment};
use crate::bandwidth::Bandwidth;
use crate::error::Error;
use crate::pod_arguments::PodArguments;
use crate::port_mapping::PortMapping;
use crate::{container, result};

/// A call of the plugin.
#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) command: Command,
    pub(crate) conf: Conf,
    /// The sandbox and the interface in it; empty for VERSION, STATUS and GC.
    pub(crate) attachment: Attachment,
    /// The sandbox's network namespace. A DEL may come without one.
    pub(crate) netns: Option<PathBuf>,
    pub(crate) namespace: String,
    pub(crate) pod_name: String,
    /// Tells the pod from an earlier one of the same name; empty if the runtime passes none.
    pub(crate) pod_uid: String,
    /// The pod's labels and named ports, for ADD only.
    pub(crate) pod: PodArguments,
    /// Whether the runtime gives up after one failure, as podman and `ctr` do. The kubelet tries again.
    pub(crate) is_only_attempt: bool,
}

/// The CNI command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Command {
    Add,
    Del,
    Check,
    Version,
    Status,
    Gc,
}

/// The fields of the network configuration that this plugin uses.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Conf {
    #[serde(default)]
    pub(crate) cni_version: String,
    /// The network's name. Every command except VERSION requires it.
    #[serde(default)]
    pub(crate) name: String,
    /// Path of the agent's socket.
    #[serde(rename = "socket-path", default = "default_socket")]
    pub(crate) socket_path: PathBuf,
    /// The result of the earlier ADD, for CHECK and DEL.
    #[serde(default)]
    pub(crate) prev_result: Option<Previous>,
    /// Arguments for plugins. Only ADD reads them, and only those for this plugin.
    #[serde(default)]
    pub(crate) args: serde_json::Value,
    /// What the runtime adds for the capabilities that the configuration declares.
    #[serde(default)]
    pub(crate) runtime_config: Option<RuntimeConfig>,
    /// The attachments that GC must keep.
    #[serde(rename = "cni.dev/valid-attachments", default, deserialize_with = "attachment::listed")]
    pub(crate) valid_attachments: Option<Vec<Attachment>>,
    /// The same list under the key that libcni used at first.
    #[serde(rename = "cni.dev/attachments", default, deserialize_with = "attachment::listed")]
    pub(crate) attachments: Option<Vec<Attachment>>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct RuntimeConfig {
    pub(crate) bandwidth: Option<Bandwidth>,
    #[serde(rename = "portMappings")]
    pub(crate) port_mappings: Option<Vec<PortMapping>>,
}

/// The result of an earlier ADD.
#[derive(Debug, Deserialize)]
pub(crate) struct Previous {
    #[serde(default)]
    pub(crate) ips: Vec<PreviousIp>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct PreviousIp {
    pub(crate) address: String,
}

/// Longest container ID in bytes, since it becomes part of paths and names. Runtimes use 64 hexadecimal digits.
const MAX_CONTAINER_ID: usize = 255;

/// Checks the `prevResult` that the runtime passes.
fn check_previous(command: Command, previous: Option<&Previous>) -> Result<(), Error> {
    match (command, previous) {
        (Command::Add, Some(_)) => Err(Error::Unusable(
            "prevResult is set for ADD: this plugin makes the interface and must be the first of its chain".to_owned(),
        )),
        (Command::Check, None) => Err(Error::Unusable("prevResult is required for CHECK".to_owned())),
        (Command::Check, Some(previous)) => {
            let bad = previous.ips.iter().find(|ip| ip.address.parse::<ipnet::IpNet>().is_err());
            bad.map_or(Ok(()), |ip| {
                Err(Error::Unusable(format!("prevResult.ips: {:?} is not an address with a prefix length", ip.address)))
            })
        }
        _ => Ok(()),
    }
}

fn default_socket() -> PathBuf {
    std::env::var_os("CAUSEWAY_SOCK").map_or_else(|| api::paths::SOCKET.into(), PathBuf::from)
}

// === impl Conf ===

impl Conf {
    /// Returns the attachments that GC must keep.
    pub(crate) fn valid(&self) -> Option<&[Attachment]> {
        self.valid_attachments.as_deref().or(self.attachments.as_deref())
    }
}

// === impl Call ===

impl Call {
    /// Reads and checks the environment and the network configuration.
    pub(crate) fn parse(env: impl Fn(&str) -> Option<String>, stdin: &[u8]) -> Result<Self, Error> {
        let set = |name: &'static str| env(name).filter(|value| !value.is_empty());
        let required = |name: &'static str| set(name).ok_or(Error::Environment { name, rule: "is required" });
        let command = match required("CNI_COMMAND")?.as_str() {
            "ADD" => Command::Add,
            "DEL" => Command::Del,
            "CHECK" => Command::Check,
            "VERSION" => Command::Version,
            "STATUS" => Command::Status,
            "GC" => Command::Gc,
            _ => {
                let rule = "is none of ADD, DEL, CHECK, VERSION, STATUS, GC";
                return Err(Error::Environment { name: "CNI_COMMAND", rule });
            }
        };
        let mut conf: Conf = serde_json::from_slice(stdin).map_err(Error::Configuration)?;
        if conf.cni_version.is_empty() {
            // The specification's meaning of an absent version.
            conf.cni_version = "0.1.0".to_owned();
        }
        if command != Command::Version && !result::SUPPORTED.contains(&conf.cni_version.as_str()) {
            return Err(Error::Version { version: conf.cni_version });
        }
        if command != Command::Version && conf.name.is_empty() {
            return Err(Error::Unusable("name is required".to_owned()));
        }
        if !conf.socket_path.is_absolute() {
            let path = conf.socket_path.display();
            return Err(Error::Unusable(format!("socket-path {path} is not absolute: it would depend on the runtime")));
        }
        check_previous(command, conf.prev_result.as_ref())?;
        if command == Command::Gc && conf.cni_version != result::NEWEST {
            return Err(Error::Command { version: conf.cni_version, command: "GC" });
        }
        if command == Command::Gc && conf.valid().is_none() {
            let rule = "cni.dev/valid-attachments is required for GC, which removes what it does not name";
            return Err(Error::Unusable(rule.to_owned()));
        }
        let mut call = Self {
            command,
            conf,
            attachment: Attachment { container_id: String::new(), ifname: String::new() },
            netns: set("CNI_NETNS").map(PathBuf::from),
            namespace: String::new(),
            pod_name: String::new(),
            pod_uid: String::new(),
            pod: PodArguments::default(),
            is_only_attempt: false,
        };
        if matches!(command, Command::Version | Command::Status | Command::Gc) {
            return Ok(call);
        }
        let (container_id, ifname) = (required("CNI_CONTAINERID")?, required("CNI_IFNAME")?);
        let plain = |c: char| c.is_ascii_alphanumeric() || "_.-".contains(c);
        if !container_id.chars().all(plain) || !container_id.starts_with(|c: char| c.is_ascii_alphanumeric()) {
            let rule = "must begin with a letter or digit and hold only letters, digits, '_', '.', '-'";
            return Err(Error::Environment { name: "CNI_CONTAINERID", rule });
        }
        if container_id.len() > MAX_CONTAINER_ID {
            return Err(Error::Environment { name: "CNI_CONTAINERID", rule: "is longer than 255 bytes" });
        }
        // The kernel's limit IFNAMSIZ, 16 bytes, includes the terminating zero byte.
        if ifname.len() > 15
            || ifname.contains(|c: char| "/:".contains(c) || c.is_whitespace() || c.is_control())
            || [".", ".."].contains(&&*ifname)
        {
            let rule = "is no interface name: at most 15 bytes without '/', ':' and blanks";
            return Err(Error::Environment { name: "CNI_IFNAME", rule });
        }
        call.attachment = Attachment { container_id, ifname };
        if command != Command::Del && call.netns.is_none() {
            return Err(Error::Environment { name: "CNI_NETNS", rule: "is required" });
        }
        let mut arguments = set("CNI_ARGS").unwrap_or_default();
        let is_podman = call.netns.as_deref().is_some_and(container::is_of_podman);
        if is_podman && command == Command::Add {
            arguments = container::with_saved_arguments(
                container::ARGUMENTS.as_ref(),
                &call.attachment.container_id,
                arguments,
            )
            .map_err(|source| Error::Io { what: "keep CNI_ARGS for the container's next start", source })?;
        }
        call.read_arguments(&arguments, is_podman)?;
        Ok(call)
    }

    fn read_arguments(&mut self, arguments: &str, is_podman: bool) -> Result<(), Error> {
        let (mut labels, mut ports) = ("", "");
        for (key, value) in arguments.split(';').filter_map(|argument| argument.split_once('=')) {
            match key {
                "K8S_POD_NAMESPACE" => self.namespace = value.to_owned(),
                "K8S_POD_NAME" => self.pod_name = value.to_owned(),
                "K8S_POD_UID" => self.pod_uid = value.to_owned(),
                "K8S_POD_LABELS" => labels = value,
                "K8S_POD_PORTS" => ports = value,
                _ => {}
            }
        }
        let knows_no_pods = self.namespace.is_empty() || self.pod_name.is_empty();
        self.is_only_attempt = knows_no_pods || is_podman;
        if knows_no_pods || (is_podman && self.pod_name.contains('_')) {
            self.pod_name = container::name(&self.pod_name, &self.attachment.container_id);
        }
        if self.namespace.is_empty() {
            self.namespace = "default".to_owned();
        }
        let name = |text: &str| text.chars().all(|c| c.is_ascii_alphanumeric() || ".-".contains(c));
        if ![&self.namespace, &self.pod_name, &self.pod_uid].into_iter().all(|text| name(text)) {
            let rule =
                "must hold names of letters, digits, '-' and '.' in K8S_POD_NAMESPACE, K8S_POD_NAME and K8S_POD_UID";
            return Err(Error::Environment { name: "CNI_ARGS", rule });
        }
        // Only ADD reads these arguments: a DEL must succeed even if they are invalid.
        if self.command == Command::Add {
            self.pod = PodArguments::read(&self.conf.args, labels, ports)?;
            // Without labels it would have no traffic until a Pod object comes.
            if knows_no_pods && self.pod.labels.is_empty() {
                self.pod.labels.push(format!("k8s:{}={}", container::LABEL, self.pod_name));
            }
        }
        Ok(())
    }

    /// Returns the owner under which the agent allocates the addresses: `namespace/pod:container:interface`.
    pub(crate) fn owner(&self) -> String {
        let Attachment { container_id, ifname } = &self.attachment;
        format!("{}/{}:{container_id}:{ifname}", self.namespace, self.pod_name)
    }

    /// Returns the addresses in the result of an earlier ADD.
    pub(crate) fn previous_ips(&self) -> Vec<IpAddr> {
        let previous = self.conf.prev_result.iter().flat_map(|previous| &previous.ips);
        previous.filter_map(|ip| ip.address.split('/').next()?.parse().ok()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONF: &str = r#"{"cniVersion":"1.0.0","name":"causeway","type":"causeway-cni"}"#;

    fn parse(env: &[(&str, &str)], conf: &str) -> Result<Call, String> {
        let look = |name: &str| env.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned());
        Call::parse(look, conf.as_bytes()).map_err(|error| error.to_string())
    }

    const ADD: [(&str, &str); 5] = [
        ("CNI_COMMAND", "ADD"),
        ("CNI_CONTAINERID", "abc"),
        ("CNI_NETNS", "/run/netns/p"),
        ("CNI_IFNAME", "eth0"),
        ("CNI_ARGS", "IgnoreUnknown=1;K8S_POD_NAMESPACE=shop;K8S_POD_NAME=cart"),
    ];

    #[track_caller]
    fn refused(change: (&str, &str), conf: &str, expected: &str) {
        let mut env = ADD.to_vec();
        env.retain(|(key, _)| *key != change.0);
        env.push(change);
        let error = parse(&env, conf).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }

    #[test]
    fn call_is_read_from_environment_and_configuration() {
        let call = parse(&ADD, CONF).unwrap();
        assert_eq!(call.attachment.id(), "cni-attachment-id:abc:eth0");
        assert_eq!(call.owner(), "shop/cart:abc:eth0");
        assert_eq!(Attachment::of_owner(&call.owner()), Some(call.attachment));
        assert_eq!(Attachment::of_owner("router"), None);
    }

    /// podman#12083, projectcalico/cni-plugin#989: plugins refused podman's arguments.
    #[test]
    fn a_container_outside_of_kubernetes_is_a_pod_with_its_name_as_label() {
        for (arguments, name) in [("IgnoreUnknown=1;K8S_POD_NAME=nifty_pasteur", "nifty-pasteur"), ("", "abc")] {
            let mut env = ADD.to_vec();
            env[4].1 = arguments;
            let call = parse(&env, CONF).unwrap();
            assert_eq!(call.owner(), format!("default/{name}:abc:eth0"));
            assert_eq!(call.pod.labels, [format!("k8s:container={name}")]);
        }
        assert_eq!(parse(&ADD, CONF).unwrap().pod.labels, [""; 0]);
    }

    #[test]
    fn gc_is_told_what_lives_and_refuses_to_guess() {
        let gc = |version: &str, keys: &str| {
            let conf = format!(r#"{{"cniVersion":"{version}","name":"n"{keys}}}"#);
            let valid =
                parse(&[("CNI_COMMAND", "GC")], &conf).map(|call| call.conf.valid().map(<[Attachment]>::to_vec));
            valid.map(Option::unwrap)
        };
        let one = [Attachment { container_id: "abc".to_owned(), ifname: "eth0".to_owned() }];
        let list = r#"[{"containerID":"abc","ifname":"eth0"}]"#;
        assert_eq!(gc("1.1.0", &format!(r#","cni.dev/valid-attachments":{list}"#)).unwrap(), one);
        assert_eq!(gc("1.1.0", &format!(r#","cni.dev/attachments":{list}"#)).unwrap(), one);
        assert_eq!(gc("1.1.0", r#","cni.dev/valid-attachments":null"#).unwrap(), []);
        assert!(gc("1.1.0", "").unwrap_err().contains("valid-attachments is required"));
        assert!(gc("1.1.0", r#","cni.dev/valid-attachments":[{"ifname":"eth0"}]"#).unwrap_err().contains("JSON"));
        assert!(gc("1.0.0", r#","cni.dev/valid-attachments":[]"#).unwrap_err().contains("1.0.0 has no GC"));
    }

    #[test]
    fn labels_are_for_add_alone() {
        let mut env = ADD.to_vec();
        env[4].1 = "K8S_POD_NAMESPACE=shop;K8S_POD_NAME=cart;K8S_POD_LABELS=app:web;K8S_POD_PORTS=http:80";
        let pod = parse(&env, CONF).unwrap().pod;
        assert_eq!((pod.labels, pod.named_ports), (vec!["k8s:app=web".to_owned()], vec!["http:80/TCP".to_owned()]));
        env[4].1 = "K8S_POD_NAMESPACE=shop;K8S_POD_NAME=cart;K8S_POD_LABELS=-";
        assert!(parse(&env, CONF).unwrap_err().contains("K8S_POD_LABELS: label key \"-\""));
        env[0].1 = "DEL";
        parse(&env, CONF).unwrap();
    }

    #[test]
    fn bad_input_is_named() {
        refused(("CNI_COMMAND", "FROB"), CONF, "CNI_COMMAND is none of");
        refused(("CNI_CONTAINERID", ""), CONF, "CNI_CONTAINERID is required");
        refused(("CNI_CONTAINERID", "../x"), CONF, "CNI_CONTAINERID must begin");
        refused(("CNI_IFNAME", "a/b"), CONF, "CNI_IFNAME is no interface name");
        refused(("CNI_NETNS", ""), CONF, "CNI_NETNS is required");
        refused(("CNI_CONTAINERID", &"a".repeat(256)), CONF, "longer than 255");
        refused(("CNI_ARGS", "K8S_POD_NAMESPACE=a/b;K8S_POD_NAME=cart"), CONF, "CNI_ARGS must hold names");
        refused(("x", "x"), r#"{"cniVersion":"1.0.0"}"#, "name is required");
        refused(("x", "x"), r#"{"cniVersion":"1.0.0","name":"n","prevResult":{"ips":[]}}"#, "first of its chain");
        refused(("CNI_COMMAND", "CHECK"), CONF, "required for CHECK");
        let bad = r#"{"cniVersion":"1.0.0","name":"n","prevResult":{"ips":[{"address":"10.1"}]}}"#;
        refused(("CNI_COMMAND", "CHECK"), bad, "\"10.1\" is not an address");
        refused(("x", "x"), r#"{"cniVersion":"1.0.0","name":"n","socket-path":"x"}"#, "not absolute");
        refused(("x", "x"), r#"{"cniVersion":"9.0.0"}"#, "9.0.0");
        refused(("x", "x"), "{", "configuration");
    }
}
