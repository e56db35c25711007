//! Parses values of the agent's options, and accepts Cilium's spellings too.

use std::convert::Infallible;
use std::path::{Path, PathBuf};

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use datapath::events::MonitorLevel;

pub(super) fn underlay(text: &str) -> Result<String, String> {
    match text {
        "ipv4" | "ipv6" | "auto" => Ok(text.to_owned()),
        other => Err(format!("{other:?} is neither ipv4 nor ipv6")),
    }
}

/// Reads a port. 0 means the default port of the protocol, as for Cilium.
pub(super) fn tunnel_port(text: &str) -> Result<u16, String> {
    text.parse().map_err(|_| format!("{text:?} is not a port from 1 to 65535"))
}

/// Accepts Cilium's names and numbers of the levels.
pub(super) fn monitor_aggregation() -> impl TypedValueParser<Value = MonitorLevel> {
    let levels = [
        (PossibleValue::new("none").alias("0"), MonitorLevel::None),
        (PossibleValue::new("low").aliases(["lowest", "1", "2"]), MonitorLevel::Low),
        (PossibleValue::new("medium").alias("3"), MonitorLevel::Medium),
        (PossibleValue::new("maximum").aliases(["max", "4"]), MonitorLevel::Maximum),
    ];
    PossibleValuesParser::new(levels.clone().map(|(names, _)| names)).map(move |text| {
        let level = levels.iter().find(|(names, _)| names.matches(&text, true));
        level.expect("the parser has accepted one of these").1
    })
}

/// Returns the directory for pinned objects. Cilium's option of the same name means the BPF file system itself; the
/// agent then uses a directory in it.
///
/// # Errors
///
/// None.
pub fn pins(text: &str) -> Result<PathBuf, Infallible> {
    let path = Path::new(text);
    // An earlier agent that was given this path has its maps directly in it.
    let is_file_system = path == Path::new("/sys/fs/bpf") && !path.join("maps").exists();
    Ok(if is_file_system { path.join("causeway") } else { path.to_owned() })
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::Args;

    #[derive(clap::Parser)]
    struct Command {
        #[command(flatten)]
        args: Args,
    }

    #[test]
    fn values_of_ciliums_are_taken() {
        let parse = |word: &str| Command::try_parse_from(["agent", word]).unwrap().args;
        for (level, ours) in [
            ("None", MonitorLevel::None),
            ("lowest", MonitorLevel::Low),
            ("max", MonitorLevel::Maximum),
            ("MEDIUM", MonitorLevel::Medium),
            ("4", MonitorLevel::Maximum),
        ] {
            assert_eq!(parse(&format!("--monitor-aggregation={level}")).monitor_aggregation, ours, "{level}");
        }
        assert_eq!(parse("--tunnel-port=0").tunnel_port(), 8472);
        assert_eq!(parse("--tunnel-protocol=geneve").tunnel_port(), 6081);
        assert_eq!(parse("--underlay-protocol=auto").underlay_protocol, "auto");
        assert_eq!(parse("--enable-policy=Always").enable_policy, policy::EnablePolicy::Always);
        assert_eq!(parse("--prometheus-serve-addr=:9962").prometheus_serve_addr.unwrap().port(), 9962);
        assert_eq!(parse("--bpf-root=/run/bpf").bpf_root, Path::new("/run/bpf"));
        for bad in ["--monitor-aggregation=5", "--tunnel-port=65536", "--underlay-protocol=ipv5"] {
            assert!(Command::try_parse_from(["agent", bad]).is_err(), "{bad}");
        }
    }
}
