//! How much history the store keeps: etcd's two auto-compaction flags.

use std::time::Duration;

use anyhow::{Context, Result};
use kvstore_server::AutoCompaction;

use super::duration::duration;

/// etcd keeps all history by default, because Kubernetes compacts it. Here nothing else does.
const HISTORY: &str = "1h";

pub(super) fn compaction(mode: &str, retention: Option<&str>) -> Result<AutoCompaction> {
    let retention = retention.unwrap_or(if mode == "revision" { "0" } else { HISTORY });
    let how = "a duration such as 1h or 30m, or a number of hours";
    if retention == "0" {
        return Ok(AutoCompaction::Off);
    }
    if mode == "revision" {
        let keep = retention.parse().ok().filter(|keep| *keep > 0);
        let keep =
            keep.with_context(|| format!("--auto-compaction-retention {retention:?} is no number of revisions"))?;
        return Ok(AutoCompaction::revision(keep));
    }
    let period = match retention.parse::<u64>() {
        Ok(hours) => Duration::from_secs(hours * 3600),
        Err(_) => {
            duration(retention).ok().with_context(|| format!("--auto-compaction-retention {retention:?}: {how}"))?
        }
    };
    Ok(AutoCompaction::periodic(period))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_hour_of_history_is_kept_unless_a_flag_says_otherwise() {
        let check = |mode, retention, expected: &AutoCompaction| {
            let found = compaction(mode, retention).unwrap();
            assert_eq!(format!("{found:?}"), format!("{expected:?}"), "{mode} {retention:?}");
        };
        check("periodic", None, &AutoCompaction::periodic(Duration::from_secs(3600)));
        check("periodic", Some("0"), &AutoCompaction::Off);
        check("periodic", Some("30m"), &AutoCompaction::periodic(Duration::from_secs(1800)));
        check("periodic", Some("2"), &AutoCompaction::periodic(Duration::from_secs(7200)));
        check("revision", None, &AutoCompaction::Off);
        check("revision", Some("1000"), &AutoCompaction::revision(1000));
    }
}
