//! Host names, of which `*.` stands for any number of labels, and `None` for all.

use serde::Deserialize;

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct Hostname(String);

impl TryFrom<String> for Hostname {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let is_label = |label: &str| {
            !label.is_empty() && label.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
        };
        match text.len() <= 253 && text.strip_prefix("*.").unwrap_or(&text).split('.').all(is_label) {
            true => Ok(Self(text)),
            false => Err(format!(
                "{text:?} is no host name: write one in lower case and without a port, which may begin with *."
            )),
        }
    }
}

impl Hostname {
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// The name itself, then each wider one that stands for it.
pub(super) fn covering(host: Option<&str>) -> impl Iterator<Item = Option<String>> {
    let plain = host.map(|host| host.strip_prefix("*.").unwrap_or(host)).unwrap_or_default();
    let wider = plain.match_indices('.').map(|(at, _)| format!("*{}", &plain[at..]));
    host.map(str::to_owned).into_iter().chain(wider).map(Some).chain([None])
}

fn covers(wide: Option<&str>, narrow: Option<&str>) -> bool {
    let suffix = wide.and_then(|wide| wide.strip_prefix('*'));
    wide.is_none() || wide == narrow || suffix.zip(narrow).is_some_and(|(suffix, narrow)| narrow.ends_with(suffix))
}

/// What a listener and a route have in common.
pub(super) fn intersection(listener: Option<&str>, route: &[Hostname]) -> Vec<Option<String>> {
    let all = route.iter().map(|it| Some(it.as_str())).chain(route.is_empty().then_some(None));
    let narrower = |own| if covers(listener, own) { Some(own) } else { covers(own, listener).then_some(listener) };
    let mut common: Vec<_> = all.filter_map(narrower).map(|it| it.map(str::to_owned)).collect();
    common.sort();
    common.dedup();
    common
}
