//! Prints the plugin's usage when a person starts it instead of a container runtime.

use std::io::{IsTerminal, Write};
use std::process::ExitCode;

use crate::{install, result};

const USAGE: &str = "\
Connects pods to Causeway's network. Container runtimes start it, by the Container Network Interface (CNI); on a host
without one use `causeway endpoint add`.

Install it with `causeway-cni --install /opt/cni/bin`, and write /etc/cni/net.d/05-causeway.conflist, or let the agent write it
(--write-cni-conf-when-ready):

";

/// A complete configuration for a container runtime.
const SAMPLE: &str = r#"{
  "cniVersion": "1.0.0",
  "cniVersions": ["1.0.0", "1.1.0"],
  "name": "causeway",
  "plugins": [
    { "type": "causeway-cni" }
  ]
}
"#;

const SETTINGS: &str = r#"
Beside "type" may stand:
  "socket-path": "/run/causeway/causeway.sock"    where the agent answers [default: $CAUSEWAY_SOCK, else
                                                  /var/run/causeway/causeway.sock]
A runtime may add for each pod, and the labels count while there is no Pod object:
  "args": {"cni": {"labels": [{"key": "app", "value": "web"}]}}

The runtime sets CNI_COMMAND, CNI_CONTAINERID, CNI_NETNS, CNI_IFNAME and CNI_ARGS. CNI_ARGS holds, with ';' between them:
  K8S_POD_NAMESPACE=shop                required
  K8S_POD_NAME=cart                     required
  K8S_POD_UID=4f1c...                   tells the pod from an earlier one of the same name
  K8S_POD_LABELS=app:web,tier:db        labels, while there is no Pod object
  K8S_POD_PORTS=http:8080,dns:53/UDP    named ports, while there is no Pod object
"#;

/// Prints the usage if a person started the plugin: only people pass an option, or have a terminal as standard input.
/// Returns `None` for a container runtime, which always gets an answer in JSON.
pub(crate) fn answer() -> Option<ExitCode> {
    if std::env::var_os("CNI_COMMAND").is_some_and(|command| !command.is_empty()) {
        return None;
    }
    let option = std::env::args().nth(1);
    if option.as_deref() == Some("--install") {
        let code = install(std::env::args().nth(2).as_deref());
        // Further directories are those in which only some runtimes look. They may be missing or read-only.
        for other in std::env::args().skip(3).filter(|other| std::path::Path::new(other).is_dir()) {
            let _ = install(Some(&other));
        }
        return Some(code);
    }
    let text = match option.as_deref() {
        Some("--version" | "-V") => version(),
        Some("--help" | "-h") => usage(),
        _ if std::io::stdin().is_terminal() => usage(),
        _ => return None,
    };
    // Ignore a failed write: the reader has gone away.
    std::io::stdout().write_all(text.as_bytes()).ok();
    Some(ExitCode::SUCCESS)
}

fn install(directory: Option<&str>) -> ExitCode {
    let installed = match directory {
        Some(directory) => std::env::current_exe().and_then(|program| install::run(&program, directory.as_ref())),
        None => Err(std::io::Error::other("give a directory, such as /opt/cni/bin")),
    };
    match installed {
        Ok(names) => {
            println!("installed {} in {}", names.join(" and "), directory.unwrap_or_default());
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("causeway-cni --install {}: {error}", directory.unwrap_or_default());
            ExitCode::FAILURE
        }
    }
}

fn version() -> String {
    format!("causeway-cni {}\nCNI versions {}\n", env!("CARGO_PKG_VERSION"), result::SUPPORTED.join(", "))
}

fn usage() -> String {
    [version().as_str(), "\n", USAGE, SAMPLE, SETTINGS].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::Call;

    #[test]
    fn the_sample_is_a_configuration_that_the_plugin_takes() {
        let mut list: serde_json::Value = serde_json::from_str(SAMPLE).unwrap();
        // Container runtimes derive a plugin's configuration from the list in this way.
        let mut plugin = list["plugins"][0].take();
        for key in ["cniVersion", "name"] {
            plugin[key] = list[key].take();
        }
        let env = |name: &str| (name == "CNI_COMMAND").then(|| "STATUS".to_owned());
        let call = Call::parse(env, plugin.to_string().as_bytes()).unwrap();
        assert_eq!(call.conf.name, "causeway");
        let offered: Vec<_> = list["cniVersions"].as_array().unwrap().iter().filter_map(|one| one.as_str()).collect();
        assert_eq!(offered.last(), result::SUPPORTED.last(), "GC and STATUS are called in the newest version only");
        assert!(offered.iter().all(|version| result::SUPPORTED.contains(version)));
    }

    #[test]
    fn every_argument_that_the_plugin_reads_is_explained() {
        let source = include_str!("call.rs");
        let read = source.lines().filter_map(|line| line.trim().strip_prefix("\"K8S_")?.split_once("\" =>"));
        let names: Vec<&str> = read.map(|(name, _)| name).collect();
        assert!(names.len() >= 4, "{names:?}");
        for name in names {
            assert!(SETTINGS.contains(&format!("K8S_{name}=")), "{name}");
        }
    }
}
