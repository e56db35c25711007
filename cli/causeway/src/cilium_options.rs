//! Options of Cilium's agent, operator and API server that Causeway does not have.
//!
//! A ConfigMap of Cilium has about a hundred of them. Most set sizes or intervals of something that works differently
//! here, and are ignored. A few enable a feature that Causeway lacks, and cause an error that names it.
//!
//! Options that Causeway has are never looked up here.

use runtime::Foreign;

/// Options of Cilium 1.18 to 1.20, and keys of its ConfigMap that no process reads.
const NAMES: &str = include_str!("cilium_options/names.txt");

/// What this value of a Cilium option would enable; `None` if Cilium has no such option.
pub(crate) fn meaning(option: &str, value: &str) -> Option<Foreign> {
    if !NAMES.split_whitespace().any(|name| name == option) {
        return None;
    }
    Some(agent::missing_feature(option, value).map_or(Foreign::Idle, Foreign::Lacking))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_named_when_they_ask_for_what_is_not_there() {
        for (option, value) in [
            ("enable-hubble", "false"),
            ("enable-wireguard", "0"),
            ("enable-wireguard", "disabled"),
            ("tunnel-protocol", "vxlan"),
            ("enable-ipv4", "True"),
            ("proxy-connect-timeout", "2"),
            ("hubble-listen-address", ":4244"),
        ] {
            assert_eq!(meaning(option, value), Some(Foreign::Idle), "{option}={value}");
        }
        for (option, value) in [
            ("enable-hubble", "true"),
            ("enable-wireguard", "1"),
            ("tunnel-protocol", "geneve"),
            ("enable-ipv4", "false"),
        ] {
            assert!(matches!(meaning(option, value), Some(Foreign::Lacking(_))), "{option}={value}");
        }
        assert_eq!(meaning("enable-hubbel", "true"), None);
    }

    #[test]
    fn each_row_is_an_option_of_ciliums() {
        let options: Vec<_> = agent::options_of_missing_features().collect();
        for (at, option) in options.iter().enumerate() {
            assert!(NAMES.split_whitespace().any(|name| name == *option), "{option}");
            assert!(!options[..at].contains(option), "{option} twice");
        }
    }
}
