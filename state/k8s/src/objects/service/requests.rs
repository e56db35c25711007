//! Parses the annotations of a Service about balancing by request.

use std::collections::BTreeMap;

use model::RequestBalancing;

use crate::Remark;

const SWITCH: [&str; 2] = ["service.cilium.io/lb-l7", "io.cilium.service/lb-l7"];
const ALGORITHM: [&str; 2] = ["service.cilium.io/lb-l7-algorithm", "io.cilium.service/lb-l7-algorithm"];

pub(super) fn parse(
    annotations: &BTreeMap<String, String>,
    is_served: bool,
    remarks: &mut Vec<Remark>,
) -> RequestBalancing {
    let path = |key: &str| format!("metadata.annotations[{key:?}]");
    let mut choice = |keys: [&str; 2], known: &[&'static str]| {
        let (key, word) = keys.iter().find_map(|key| annotations.get_key_value(*key))?;
        let found = known.iter().copied().find(|known| known.eq_ignore_ascii_case(word));
        let rule = || format!("{word:?} is none of {}, and has no effect", known.join(", "));
        remarks.extend(found.is_none().then(|| Remark { path: path(key), rule: rule(), degrades: true }));
        found
    };
    let is_enabled = choice(SWITCH, &["enabled", "disabled"]).map(|word| word == "enabled");
    let algorithm = choice(ALGORITHM, &RequestBalancing::ALGORITHMS);
    if is_enabled == Some(true) && !is_served {
        let rule = "it has no effect without --loadbalancer-l7=envoy, and without Envoy".to_owned();
        remarks.push(Remark { path: path(SWITCH[0]), rule, degrades: false });
    }
    RequestBalancing { is_enabled, algorithm }
}
