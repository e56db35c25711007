//! The named ports of a pod as labels of its identity, in the format of Cilium 1.20. Pods that give a name to different
//! ports then have different identities, and a rule for that name opens the right port of each.

use std::collections::BTreeMap;

use crate::{Label, Labels, NamedPort};

/// The key of the first label; further ones end in `-1`, `-2`.
const KEY: &str = "io.cilium.k8s.named-ports";
/// The longest value of a Kubernetes label.
const MAX_VALUE: usize = 63;

impl NamedPort {
    /// The labels for a pod's ports: `gen:io.cilium.k8s.named-ports=dns.UDP.53_http.TCP.80`. Of two ports with the same
    /// name the later one counts.
    pub fn labels(ports: &[Self]) -> Vec<Label> {
        let by_name: BTreeMap<String, &Self> = ports.iter().map(|port| (port.name.to_lowercase(), port)).collect();
        let mut values: Vec<String> = Vec::new();
        for (name, port) in by_name {
            let part = format!("{name}.{}.{}", port.proto, port.port);
            match values.last_mut() {
                Some(value) if value.len() + 1 + part.len() <= MAX_VALUE => *value = format!("{value}_{part}"),
                _ => values.push(part),
            }
        }
        let key = |index| if index == 0 { KEY.to_owned() } else { format!("{KEY}-{index}") };
        let label = |(index, value): (usize, &String)| Label::try_new(Label::GENERATED, &key(index), value).ok();
        values.iter().enumerate().filter_map(label).collect()
    }

    /// The ports that the labels of an identity name. Identities of earlier versions name none.
    pub fn of_labels(labels: &Labels) -> Vec<Self> {
        let port = |part: &str| {
            let (name, rest) = part.split_once('.')?;
            let (proto, port) = rest.split_once('.')?;
            Some(Self { name: name.into(), port: port.parse().ok()?, proto: proto.parse().ok()? })
        };
        let ours = labels.iter().filter(|label| label.source() == Label::GENERATED && label.key().starts_with(KEY));
        ours.flat_map(|label| label.value().split('_')).filter_map(port).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_sorted_split_at_63_characters_and_read_back() {
        let ports = ["http:8080", "dns:53/UDP", "metrics-envoy:9964", "a-long-p-name:1", "zz:7/SCTP"];
        let ports = ports.map(|text| text.parse::<NamedPort>().unwrap());
        let labels: Labels = NamedPort::labels(&ports).into_iter().collect();
        assert_eq!(
            labels.to_string(),
            "gen:io.cilium.k8s.named-ports=a-long-p-name.TCP.1_dns.UDP.53_http.TCP.8080,\
             gen:io.cilium.k8s.named-ports-1=metrics-envoy.TCP.9964_zz.SCTP.7"
        );
        let mut sorted = ports.to_vec();
        sorted.sort();
        assert_eq!(NamedPort::of_labels(&labels), sorted);
        assert_eq!(NamedPort::labels(&[]), []);
    }
}
