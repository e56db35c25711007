//! Raises alarms about maps that are too small, endpoints without labels, and label sets with several numbers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use datapath::{Crowded, MapId, Overflow};
use endpoint::without_labels;
use model::{Labels, NumericIdentity};
use statedb::{Change, Reader, Writer};
use tables::{Alarm, Endpoint, Identity};
use tokio::sync::watch;

/// Keeps an alarm for each identity whose policy does not fit its map. Runs until the datapath's task has ended.
pub(crate) async fn policy_overflows(mut status: watch::Receiver<datapath::Status>, alarms: Writer<Alarm>) {
    let mut shown: BTreeSet<u32> = BTreeSet::new();
    loop {
        let overflowed = status.borrow_and_update().overflowed.clone();
        let now = overflowed.iter().map(|overflow| overflow.set).collect::<BTreeSet<_>>();
        for gone in shown.difference(&now) {
            alarms.delete(&name(*gone));
        }
        for overflow in &overflowed {
            alarms.upsert(Alarm::new(name(overflow.set), message(overflow)));
        }
        shown = now;
        if status.changed().await.is_err() {
            return;
        }
    }
}

/// Keeps an alarm for each map of flows that is nearly full. Runs until the datapath's task has ended.
pub(crate) async fn crowded_maps(mut status: watch::Receiver<datapath::Status>, alarms: Writer<Alarm>) {
    let name = |map: MapId| format!("datapath/nearly-full/{}", map.spec().name);
    let mut shown = Vec::new();
    while let Ok(crowded) = status.wait_for(|status| status.crowded != shown).await.map(|status| status.crowded.clone())
    {
        for gone in shown.iter().filter(|before| crowded.iter().all(|now| now.map != before.map)) {
            alarms.delete(&name(gone.map).into());
        }
        for Crowded { map, entries, capacity } in &crowded {
            let option = match map {
                MapId::Ct4 | MapId::Ct6 => "bpf-ct-global-tcp-max",
                MapId::CtAny4 | MapId::CtAny6 => "bpf-ct-global-any-max",
                _ => "bpf-nat-global-max",
            };
            let message = format!(
                "the map {} has {entries} of {capacity} entries; when it is full, the longest idle flows lose their backend \
                 and their translation: raise --{option} or --bpf-map-dynamic-size-ratio",
                map.spec().name
            );
            alarms.upsert(Alarm::notice(name(*map), message));
        }
        shown = crowded;
    }
}

/// Keeps an alarm while endpoints have no labels, neither from a Pod object nor from CNI. Runs until dropped.
pub(crate) async fn endpoints_without_labels(endpoints: Reader<Endpoint>, alarms: Writer<Alarm>) {
    let name: Arc<str> = "endpoints/without-labels".into();
    let mut changes = endpoints.watch();
    loop {
        let snapshot = endpoints.snapshot();
        let mut warnings = snapshot.by("identity", NumericIdentity::INIT.get()).filter_map(|row| without_labels(row));
        match (warnings.next(), warnings.count()) {
            (None, _) => drop(alarms.delete(&name)),
            (Some(first), 0) => drop(alarms.upsert(Alarm::new(name.clone(), first))),
            (Some(first), more) => {
                let message = format!("{first}. {more} more endpoints lack labels: see `causeway endpoint list`");
                alarms.upsert(Alarm::new(name.clone(), message));
            }
        }
        changes.changed().await;
    }
}

/// Keeps an alarm for every label set that has several identity numbers. This happens when two clients of a store
/// disagree, and peers may use either number. Runs until the future is dropped.
pub(crate) async fn identity_twins(identities: Reader<Identity>, alarms: Writer<Alarm>) {
    let mut changes = identities.changes();
    // Sorted by label set, and then by age, the oldest number first.
    let mut numbers: BTreeSet<(Labels, i64, NumericIdentity)> = BTreeSet::new();
    let mut of: BTreeMap<NumericIdentity, (Labels, i64)> = BTreeMap::new();
    loop {
        let mut touched = BTreeSet::new();
        for change in changes.drain() {
            let row = change.row();
            if let Some((labels, created)) = of.remove(&row.id) {
                numbers.remove(&(labels.clone(), created, row.id));
                touched.insert(labels);
            }
            // Skip reserved identities: their labels follow from their number.
            if matches!(change, Change::Upsert(_)) && !row.id.is_reserved() {
                numbers.insert((row.labels.clone(), row.create_revision, row.id));
                of.insert(row.id, (row.labels.clone(), row.create_revision));
                touched.insert(row.labels.clone());
            }
        }
        for labels in touched {
            let set = numbers.range((labels.clone(), i64::MIN, NumericIdentity::UNKNOWN)..);
            let ids: Vec<NumericIdentity> = set.take_while(|(of, ..)| *of == labels).map(|(.., id)| *id).collect();
            let name: Arc<str> = format!("identities/twice/{labels}").into();
            match &ids[..] {
                [] | [_] => drop(alarms.delete(&name)),
                [oldest, others @ ..] => {
                    let others = others.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
                    let message = format!(
                        "identities {oldest} and {others} have the same labels {labels}: {oldest} is older, so it is \
                         used"
                    );
                    alarms.upsert(Alarm::new(name, message));
                }
            }
        }
        changes.wait().await;
    }
}

fn name(set: u32) -> Arc<str> {
    format!("policy/{set}/full").into()
}

fn message(Overflow { set, excess, max }: &Overflow) -> String {
    let (what, remedy) = (excess.what(*max), excess.remedy());
    format!("the policy of identity {set} {what}: all traffic of its endpoints is denied; {remedy}")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use model::Source;
    use tables::Origin;

    use super::*;

    #[tokio::test]
    async fn one_label_set_with_two_numbers_is_an_alarm_until_one_goes() {
        let (identities, reader) = statedb::table();
        let (alarms, seen) = statedb::table();
        let put = |id: u32, created: i64| {
            identities.upsert(Identity {
                id: NumericIdentity::new(id),
                labels: std::iter::once("k8s:app=a".parse().unwrap()).collect(),
                origin: Origin::new(Source::Kvstore, "east".parse().unwrap()),
                create_revision: created,
            });
        };
        let story = async {
            put(65_600, 9);
            put(65_601, 5);
            seen.wait_for(|alarms| alarms.text().contains("identities 65601 and 65600 have the same labels")).await;
            identities.delete(&NumericIdentity::new(65_600));
            seen.wait_for(|alarms| alarms.is_empty()).await;
        };
        tokio::select! {
            () = identity_twins(reader, alarms) => panic!("it ended"),
            done = tokio::time::timeout(Duration::from_secs(5), story) => done.unwrap(),
        }
    }
}
