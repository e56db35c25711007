//! `causeway endpoint add` and `delete`: call the CNI plugin as a container runtime would, for hosts without one.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail, ensure};
use api::{BY_HAND, Endpoint, paths};
use model::{GivenLabels, NamedPort};
use netlink::{NETNS_DIR, Namespace, Netlink};
use serde_json::{Value, json};

use crate::client::Socket;
use crate::output::visible;

/// Arguments of `add`.
#[derive(clap::Args)]
pub struct Add {
    /// Name of the endpoint, unique in its Kubernetes namespace; or NAMESPACE/NAME
    #[arg(value_parser = full_name)]
    name: String,
    /// Network namespace to connect, by path or by its name in /run/netns
    #[arg(long, value_name = "PATH")]
    netns: PathBuf,
    /// Create the network namespace first; it must be in /run/netns
    #[arg(long)]
    create: bool,
    /// Kubernetes namespace of the endpoint, as policies see it
    #[arg(long, default_value = "default", value_parser = name)]
    namespace: String,
    /// Label of the endpoint, for policies; may be given several times. If there is a Pod object of this name, its
    /// labels count instead
    #[arg(long = "label", short, value_name = "KEY=VALUE")]
    labels: Vec<String>,
    /// Named port of the endpoint, such as http=8080 or dns=53/UDP; may be given several times
    #[arg(long = "port-name", value_name = "NAME=PORT[/PROTOCOL]")]
    ports: Vec<String>,
}

/// Arguments of `delete`.
#[derive(clap::Args)]
pub struct Delete {
    /// Name of the endpoint, or NAMESPACE/NAME
    #[arg(value_parser = full_name)]
    name: String,
    /// Kubernetes namespace of the endpoint
    #[arg(long, default_value = "default", value_parser = name)]
    namespace: String,
}

/// Name of the interface in the network namespace. Container runtimes use the same.
const INTERFACE: &str = "eth0";
/// Directory in which packages install CNI plugins.
const PLUGINS: &str = "/opt/cni/bin";
const PLUGIN: &str = "causeway-cni";

/// Creates a network namespace in `/run/netns`, and connects it as the pod of a Pod object.
pub async fn add_pod(socket: &Socket, namespace: &str, name: &str, netns: &str) -> Result<Endpoint> {
    let (namespace, name) = (namespace.to_owned(), name.to_owned());
    add(socket, &Add { name, netns: netns.into(), create: true, namespace, labels: Vec::new(), ports: Vec::new() })
        .await
}

/// Undoes [`add_pod`], or as much as was done of it.
pub fn remove_pod(socket: &Socket, namespace: &str, name: &str, netns: &str) -> Result<()> {
    Call { socket, container: &container_id(namespace, name), namespace, name }.run("DEL", None, &[], "")?;
    remove_resolv_conf(Path::new(netns));
    Ok(Namespace::delete_if_exists(netns).map(drop)?)
}

/// Connects a network namespace and returns its endpoint.
pub async fn add(socket: &Socket, add: &Add) -> Result<Endpoint> {
    let labels = add.labels.iter().map(|label| label.split_once('=').unwrap_or((label, "")));
    let labels = GivenLabels::try_new(labels).context("--label")?;
    let port = |text: &String| text.replacen('=', ":", 1).parse::<NamedPort>().context("--port-name");
    let ports = add.ports.iter().map(port).collect::<Result<Vec<_>>>()?;
    let (namespace, name) = split(&add.namespace, &add.name)?;
    let container = container_id(namespace, name);
    let there = format!("{}/pod-name:{namespace}:{name}", paths::ENDPOINT);
    if let Some(there) = socket.find::<Endpoint>(&there).await? {
        let (id, named) = (there.id, format!("{namespace}/{name}"));
        bail!(
            "{named} is endpoint {id} already: choose another name, or delete it first with `causeway endpoint delete`"
        );
    }
    let (netns, made) = sandbox(&add.netns, add.create)?;
    let labels: Vec<Value> = labels.iter().map(|(key, value)| json!({"key": key, "value": value})).collect();
    let ports: Vec<String> = ports.iter().map(ToString::to_string).collect();
    let call = Call { socket, container: &container, namespace, name };
    if let Err(error) = call.run("ADD", Some(&netns), &labels, &ports.join(",")) {
        if let Some(name) = made {
            // A failed command leaves nothing behind.
            Namespace::delete_if_exists(&name).ok();
        }
        return Err(error);
    }
    if let Some(dns) = socket.get::<api::Config>(paths::CONFIG).await?.dns {
        write_resolv_conf(&netns, &dns.resolv_conf(namespace))?;
    }
    socket.get(&format!("{}/cni-attachment-id:{container}:{INTERFACE}", paths::ENDPOINT)).await
}

/// Disconnects an endpoint that [`add`] connected. Its network namespace may be gone; if not, it is kept.
pub async fn delete(socket: &Socket, delete: &Delete) -> Result<()> {
    let (namespace, name) = split(&delete.namespace, &delete.name)?;
    let container = container_id(namespace, name);
    let found = socket.find::<Endpoint>(&format!("{}/pod-name:{namespace}:{name}", paths::ENDPOINT)).await;
    if let Ok(Some(endpoint)) = &found {
        let of = &endpoint.status.external_identifiers.container_id;
        ensure!(
            *of == container,
            "{namespace}/{name} belongs to a container runtime (sandbox {}): remove the pod there",
            visible(of)
        );
    }
    // Calls the plugin even if the agent does not answer or does not know the endpoint: the plugin removes the
    // interface, and leaves a note for the agent.
    Call { socket, container: &container, namespace, name }.run("DEL", None, &[], "")?;
    match found {
        Ok(Some(_)) => Ok(()),
        Ok(None) => bail!("there is no endpoint {namespace}/{name}: `causeway endpoint list` shows those of this node"),
        Err(error) => {
            eprintln!("warning: {error:#}; the agent will free the endpoint's addresses when it starts");
            Ok(())
        }
    }
}

/// The file that `ip netns exec` mounts as `/etc/resolv.conf`; `None` if somebody else has written it.
fn resolv_conf(netns: &Path) -> Option<PathBuf> {
    let file = Path::new("/etc/netns").join(netns.file_name()?).join("resolv.conf");
    fs::read_to_string(&file).ok().is_none_or(|text| text.starts_with(api::Dns::HEAD)).then_some(file)
}

fn write_resolv_conf(netns: &Path, text: &str) -> Result<()> {
    let is_named =
        netns.parent().and_then(|parent| parent.canonicalize().ok()).is_some_and(|it| it == Path::new(NETNS_DIR));
    let Some(file) = resolv_conf(netns).filter(|_| is_named) else { return Ok(()) };
    let written = file.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(&file, text));
    written.with_context(|| format!("the endpoint is connected, but has no name server: write {}", file.display()))
}

fn remove_resolv_conf(netns: &Path) {
    if let Some(file) = resolv_conf(netns).filter(|file| fs::remove_file(file).is_ok()) {
        file.parent().map(fs::remove_dir);
    }
}

/// The path of the network namespace, and its name if it was created. A name without `/` is one in `/run/netns`, as for
/// `ip netns`.
fn sandbox(netns: &Path, create: bool) -> Result<(PathBuf, Option<String>)> {
    let path = if netns.components().count() == 1 && netns.is_relative() {
        Path::new(NETNS_DIR).join(netns)
    } else {
        std::path::absolute(netns).with_context(|| format!("--netns {}", netns.display()))?
    };
    if !create {
        ensure!(
            path.exists(),
            "--netns {}: there is no such network namespace; --create makes it, or `ip netns add NAME`",
            path.display()
        );
        return Ok((path, None));
    }
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default().to_owned();
    // /var/run is /run on every distribution that we know of.
    let parent = path.parent().and_then(|parent| parent.canonicalize().ok());
    ensure!(
        !name.is_empty()
            && (path.parent() == Some(Path::new(NETNS_DIR)) || parent.as_deref() == Some(Path::new(NETNS_DIR))),
        "--create makes network namespaces in {NETNS_DIR} only, and --netns is {}",
        path.display()
    );
    ensure!(!path.exists(), "--create: {} is there already: leave out --create to connect it", path.display());
    let make = || -> netlink::Result<()> {
        // As container runtimes do: programs expect a working loopback device.
        Namespace::create(&name)?.enter(|| {
            let mut netlink = Netlink::open()?;
            let loopback = netlink.link("lo")?.index;
            netlink.set_up(loopback)
        })?
    };
    make().with_context(|| format!("--create: make {}", path.display()))?;
    Ok((path, Some(name)))
}

/// Checks the name of a Kubernetes namespace. It becomes part of arguments and paths.
fn name(text: &str) -> Result<String, String> {
    let allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    let fits = (1..=63).contains(&text.len()) && !text.starts_with('-') && !text.ends_with('-');
    if fits && text.bytes().all(allowed) {
        return Ok(text.to_owned());
    }
    Err("a name has up to 63 of a-z, 0-9 and '-', with a letter or digit at both ends".to_owned())
}

/// Checks `NAME` or `NAMESPACE/NAME`.
fn full_name(text: &str) -> Result<String, String> {
    text.splitn(2, '/').try_for_each(|part| name(part).map(drop))?;
    Ok(text.to_owned())
}

/// Returns namespace and name, from `--namespace` and a name that may have its own.
fn split<'a>(option: &'a str, full_name: &'a str) -> Result<(&'a str, &'a str)> {
    let (namespace, name) = full_name.split_once('/').unwrap_or((option, full_name));
    ensure!(
        [namespace, "default"].contains(&option),
        "{full_name} is not in --namespace {option}: leave the option out"
    );
    Ok((namespace, name))
}

/// The container ID for the CNI plugin. It is derived from the endpoint's name, so nothing has to be stored. Names
/// cannot contain `_`.
fn container_id(namespace: &str, name: &str) -> String {
    format!("{BY_HAND}{namespace}_{name}")
}

/// Calls the CNI plugin for one endpoint.
struct Call<'a> {
    socket: &'a Socket,
    container: &'a str,
    namespace: &'a str,
    name: &'a str,
}

impl Call<'_> {
    fn run(&self, command: &str, netns: Option<&Path>, labels: &[Value], ports: &str) -> Result<()> {
        let plugin = plugin()?;
        let socket = std::path::absolute(&self.socket.socket_path).context("--socket-path")?;
        let mut conf = json!({"cniVersion": "1.0.0", "name": "causeway", "type": PLUGIN, "socket-path": socket});
        if !labels.is_empty() {
            conf["args"] = json!({"cni": {"labels": labels}});
        }
        let mut args = format!("IgnoreUnknown=1;K8S_POD_NAMESPACE={};K8S_POD_NAME={}", self.namespace, self.name);
        if !ports.is_empty() {
            args += &format!(";K8S_POD_PORTS={ports}");
        }
        let mut child = Command::new(&plugin)
            .env("CNI_COMMAND", command)
            .env("CNI_CONTAINERID", self.container)
            .env("CNI_NETNS", netns.unwrap_or(Path::new("")))
            .env("CNI_IFNAME", INTERFACE)
            .env("CNI_PATH", plugin.parent().unwrap_or(Path::new("/")))
            .env("CNI_ARGS", args)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .with_context(|| format!("start {}", plugin.display()))?;
        if let Some(mut stdin) = child.stdin.take() {
            stdin.write_all(conf.to_string().as_bytes()).context("hand the plugin its configuration")?;
        }
        let output = child.wait_with_output().context("wait for the plugin")?;
        if output.status.success() {
            return Ok(());
        }
        bail!(
            "{}",
            explain(&output.stdout).unwrap_or_else(|| format!("{} failed: {}", plugin.display(), output.status))
        )
    }
}

/// The error message in the plugin's output.
fn explain(answer: &[u8]) -> Option<String> {
    let answer: Value = serde_json::from_slice(answer).ok()?;
    let details = answer["details"].as_str().filter(|details| !details.is_empty());
    let message = answer["msg"].as_str()?;
    Some(details.map_or_else(|| message.to_owned(), |details| format!("{message}: {details}")))
}

/// The path of the CNI plugin. One next to this binary is preferred to the installed one.
fn plugin() -> Result<PathBuf> {
    let beside = std::env::current_exe().ok().and_then(|binary| Some(binary.parent()?.join(PLUGIN)));
    let installed = Path::new(PLUGINS).join(PLUGIN);
    let found = beside.into_iter().chain([installed]).find(|path| path.is_file());
    found.with_context(|| {
        format!("{PLUGIN} is neither beside this program nor in {PLUGINS}: install it with `cargo install {PLUGIN}`")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn network_namespaces_are_named_or_given_by_path() {
        let path = |text: &str| sandbox(Path::new(text), false).map_err(|error| error.to_string());
        assert_eq!(path("/proc/self/ns/net").unwrap().0, Path::new("/proc/self/ns/net"));
        assert!(
            path("no-such-one").unwrap_err().contains("/run/netns/no-such-one: there is no such network namespace")
        );
        let error = sandbox(Path::new("/tmp/x"), true).unwrap_err().to_string();
        assert!(error.contains("in /run/netns only"), "{error}");
    }

    #[test]
    fn names_cannot_carry_arguments() {
        assert_eq!(name("web-1").unwrap(), "web-1");
        for bad in ["", "-a", "a;K8S_POD_LABELS=x", "a/b", "Web", &"a".repeat(64)] {
            assert!(name(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_refusal_of_the_plugin_is_told_with_its_cause() {
        let answer = br#"{"code": 11, "msg": "the agent does not answer at /x", "details": "not found"}"#;
        assert_eq!(explain(answer).unwrap(), "the agent does not answer at /x: not found");
        assert_eq!(explain(b"panic"), None);
    }
}
