//! The plugin `loopback`: sets up the loopback device of a sandbox.
//!
//! Container runtimes call it for each sandbox, and start no pod without it. This binary takes its place under that name on
//! nodes that have no other.

use std::path::{Path, PathBuf};

use netlink::{Namespace, Netlink};
use serde::Deserialize;
use serde_json::json;

use crate::error::Error;
use crate::result;

/// The device's name in every network namespace.
const DEVICE: &str = "lo";

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Conf {
    #[serde(default)]
    cni_version: String,
}

/// Whether the binary was called by the plugin's name.
pub(crate) fn is_called(program: Option<&str>) -> bool {
    program.is_some_and(|program| Path::new(program).file_name().is_some_and(|name| name == "loopback"))
}

/// Answers a call: the text for standard output, or the error with the version in which to report it.
pub(crate) fn answer(env: impl Fn(&str) -> Option<String>, stdin: &[u8]) -> Result<String, (String, Error)> {
    let newest = || result::NEWEST.to_owned();
    let conf: Conf = serde_json::from_slice(stdin).map_err(|error| (newest(), Error::Configuration(error)))?;
    let version = if conf.cni_version.is_empty() { newest() } else { conf.cni_version };
    let run = || {
        let netns = || {
            let path = env("CNI_NETNS").filter(|path| !path.is_empty()).map(PathBuf::from);
            path.ok_or(Error::Environment { name: "CNI_NETNS", rule: "is required" })
        };
        match env("CNI_COMMAND").as_deref() {
            Some("VERSION") => Ok(result::versions(&version)),
            Some("ADD") => add(&version, &netns()?),
            Some("CHECK") => check(&netns()?),
            // The device goes with the sandbox.
            Some("DEL" | "GC" | "STATUS") => Ok(String::new()),
            _ => {
                Err(Error::Environment { name: "CNI_COMMAND", rule: "is none of ADD, DEL, CHECK, VERSION, STATUS, GC" })
            }
        }
    };
    run().map_err(|error| (version.clone(), error))
}

fn add(version: &str, netns: &Path) -> Result<String, Error> {
    on_device(netns, |netlink, device| netlink.set_up(device))?;
    let interface = json!({"name": DEVICE, "mac": "00:00:00:00:00:00", "sandbox": netns.display().to_string()});
    let addresses = [("4", "127.0.0.1/8"), ("6", "::1/128")].map(|(family, address)| {
        let mut ip = json!({"address": address, "interface": 0});
        if !version.starts_with("1.") {
            ip["version"] = family.into();
        }
        ip
    });
    Ok(json!({"cniVersion": version, "interfaces": [interface], "ips": addresses, "dns": {}}).to_string())
}

fn check(netns: &Path) -> Result<String, Error> {
    let addresses = on_device(netns, |netlink, device| netlink.addresses(Some(device)))?;
    match addresses.is_empty() {
        // The kernel gives the device its addresses when it is set up.
        true => Err(Error::Check(format!("{DEVICE} in {} is down", netns.display()))),
        false => Ok(String::new()),
    }
}

fn on_device<T: Send>(
    netns: &Path,
    work: impl FnOnce(&mut Netlink, u32) -> netlink::Result<T> + Send,
) -> Result<T, Error> {
    let run = || {
        Namespace::open_path(netns)?.enter(|| {
            let mut netlink = Netlink::open()?;
            let device = netlink.link(DEVICE)?.index;
            work(&mut netlink, device)
        })?
    };
    run().map_err(|source| Error::Network { what: format!("set up {DEVICE} in {}", netns.display()), source })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(env: &[(&str, &str)], conf: &str) -> Result<String, String> {
        let look = |name: &str| env.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned());
        answer(look, conf.as_bytes()).map_err(|(version, error)| format!("{version}: {error}"))
    }

    #[test]
    fn it_answers_under_its_name_alone() {
        assert!(is_called(Some("/opt/cni/bin/loopback")));
        assert!(!is_called(Some("/opt/cni/bin/causeway-cni")) && !is_called(None));
    }

    #[test]
    fn every_command_has_an_answer_and_bad_input_is_named() {
        let conf = r#"{"cniVersion":"0.4.0","name":"cni-loopback","type":"loopback"}"#;
        assert_eq!(call(&[("CNI_COMMAND", "DEL")], conf).unwrap(), "");
        assert!(call(&[("CNI_COMMAND", "VERSION")], conf).unwrap().contains("supportedVersions"));
        assert!(call(&[("CNI_COMMAND", "ADD")], conf).unwrap_err().contains("0.4.0: environment variable CNI_NETNS"));
        assert!(call(&[], conf).unwrap_err().contains("CNI_COMMAND is none of"));
        assert!(call(&[("CNI_COMMAND", "ADD")], "{").unwrap_err().contains("not valid JSON"));
    }

    /// Needs root, as everything that enters a namespace.
    #[test]
    fn the_device_of_a_sandbox_is_set_up() {
        if !nix::unistd::geteuid().is_root() {
            return;
        }
        let sandbox = Namespace::anonymous().unwrap();
        let path = format!("/proc/{}/fd/{}", std::process::id(), std::os::fd::AsRawFd::as_raw_fd(&sandbox));
        let conf = r#"{"cniVersion":"1.0.0"}"#;
        let env = |command| [("CNI_COMMAND", command), ("CNI_NETNS", &*path), ("CNI_IFNAME", "lo")];
        assert!(call(&env("CHECK"), conf).unwrap_err().contains("is down"));
        let result: serde_json::Value = serde_json::from_str(&call(&env("ADD"), conf).unwrap()).unwrap();
        assert_eq!(result["ips"][0]["address"], "127.0.0.1/8");
        assert_eq!(call(&env("CHECK"), conf).unwrap(), "");
    }
}
