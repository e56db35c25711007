//! Says which kinds of Gateway API the API server lacks, and notices when they come.

use std::collections::BTreeSet;
use std::time::Duration;

use gateway::api::{GROUP, KINDS};
use k8s::Connection;
use statedb::Writer;
use tables::Alarm;

const ALARM: &str = "gateway-api/definitions";
/// While some are missing, and otherwise.
const INTERVALS: [Duration; 2] = [Duration::from_secs(2), Duration::from_secs(60)];

/// Runs until the future is dropped.
pub(super) async fn follow(connection: &Connection, alarms: &Writer<Alarm>) {
    let (mut missing, mut raised) = (Vec::new(), BTreeSet::new());
    loop {
        // Everybody may read this list, unlike the definitions.
        if let Ok(list) = connection.get(&format!("/apis/{GROUP}/v1")).await {
            let served: Vec<_> = list.iter().filter_map(|list| list["resources"].as_array()).flatten().collect();
            let wanted = KINDS.iter().filter(|(.., versions)| versions[0].starts_with(GROUP)).map(|(kind, ..)| *kind);
            let now: Vec<_> = wanted.filter(|kind| served.iter().all(|it| it["kind"] != *kind)).collect();
            if now != missing {
                connection.wake_watches();
                let message = format!(
                    "the API server has no {} in {GROUP}/v1: install the CustomResourceDefinitions of Gateway API 1.6. Older \
                     versions of these kinds are read meanwhile, and no restart is needed",
                    now.join(", ")
                );
                let alarm = (!now.is_empty()).then(|| Alarm::notice(ALARM, message));
                alarm.iter().for_each(|alarm| tracing::warn!("{}", alarm.message));
                tables::replace_alarms(alarms, &mut raised, Vec::from_iter(alarm));
                missing = now;
            }
        }
        runtime::sleep(INTERVALS[usize::from(missing.is_empty())]).await;
    }
}
