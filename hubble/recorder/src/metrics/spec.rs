//! Reads which metrics are wanted, from the option or from a file.

use hubble_flows::pb::FlowFilter;
use serde::Deserialize;

use crate::config_file::{filters, or_default};

#[derive(Deserialize, Default)]
#[serde(default, deny_unknown_fields)]
pub(super) struct MetricsFile {
    #[serde(deserialize_with = "or_default")]
    pub(super) metrics: Vec<Spec>,
}

#[derive(Deserialize, Default)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct Spec {
    pub(super) name: String,
    #[serde(deserialize_with = "or_default")]
    pub(super) context_options: Vec<Setting>,
    #[serde(deserialize_with = "filters")]
    pub(super) include_filters: Vec<FlowFilter>,
    #[serde(deserialize_with = "filters")]
    pub(super) exclude_filters: Vec<FlowFilter>,
}

#[derive(Deserialize, Default)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Setting {
    pub(super) name: String,
    #[serde(deserialize_with = "or_default")]
    pub(super) values: Vec<String>,
}

/// Reads `NAME[:SETTING[=VALUE|VALUE];...]`, separated by blanks. Names without settings may also be separated by commas.
pub(super) fn parse(text: &str) -> Vec<Spec> {
    let mut specs = Vec::new();
    for word in text.split_whitespace() {
        let (names, settings) = word.split_once(':').unwrap_or((word, ""));
        let mut names: Vec<_> = parts(names, &[',']).map(|name| Spec { name, ..Spec::default() }).collect();
        if let Some(last) = names.last_mut() {
            last.context_options = parts(settings, &[';']).map(|text| setting(&text)).collect();
        }
        specs.append(&mut names);
    }
    specs
}

fn setting(text: &str) -> Setting {
    let (name, values) = text.split_once('=').unwrap_or((text, ""));
    Setting { name: name.to_owned(), values: parts(values, &['|', ',']).collect() }
}

fn parts(text: &str, separators: &[char]) -> impl Iterator<Item = String> {
    text.split(separators).filter(|part| !part.is_empty()).map(str::to_owned)
}
