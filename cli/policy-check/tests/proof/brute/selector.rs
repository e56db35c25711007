//! Label selectors, read as JSON.

use serde_json::Value;

use super::party::Label;
use crate::case::{entries, list, text};

pub(super) fn matches(selector: &Value, labels: &[Label<'_>]) -> bool {
    matches_below("", selector, labels)
}

/// The same, where the keys of the labels have `prefix` in front. A key that several labels have has all their values.
pub(super) fn matches_below(prefix: &str, selector: &Value, labels: &[Label<'_>]) -> bool {
    let has = |written: &str, accepts: &dyn Fn(&str) -> bool| {
        let (source, key) = split(written);
        let is_meant =
            |label: &&Label<'_>| (source == "any" || source == label.0) && label.1.strip_prefix(prefix) == Some(key);
        labels.iter().filter(is_meant).any(|label| accepts(label.2))
    };
    entries(&selector["matchLabels"]).all(|(key, wanted)| has(key, &|value| value == wanted))
        && list(&selector["matchExpressions"]).iter().all(|expression| {
            let key = text(&expression["key"]);
            let is_listed = |value: &str| list(&expression["values"]).iter().any(|listed| listed == value);
            match text(&expression["operator"]) {
                "In" => has(key, &is_listed),
                "NotIn" => !has(key, &is_listed),
                "Exists" => has(key, &|_| true),
                "DoesNotExist" => !has(key, &|_| true),
                other => panic!("operator {other}"),
            }
        })
}

/// The source and key of everything that a selector asks about.
pub(super) fn keys(selector: &Value) -> impl Iterator<Item = (&str, &str)> {
    let expressions = list(&selector["matchExpressions"]).iter().map(|expression| text(&expression["key"]));
    entries(&selector["matchLabels"]).map(|(key, _)| key).chain(expressions).map(split)
}

fn split(written: &str) -> (&str, &str) {
    written.split_once(':').unwrap_or(("any", written))
}
