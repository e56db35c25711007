//! The labels of a metric that say who the ends of a flow are.

use hubble_flows::EndpointFields;
use hubble_flows::pb::{Flow, TrafficDirection};

use super::spec::Setting;

/// The values of `sourceContext` and `destinationContext`.
const IDENTIFIERS: [(&str, Fact); 10] = [
    ("identity", Fact::Identity),
    ("namespace", Fact::Namespace),
    ("pod", Fact::Pod),
    ("pod-name", Fact::PodName),
    ("dns", Fact::Dns),
    ("ip", Fact::Ip),
    ("reserved-identity", Fact::Reserved),
    ("workload", Fact::Workload),
    ("workload-name", Fact::WorkloadName),
    ("app", Fact::App),
];
/// The values of `labelsContext`, which are the names of labels too; each with the end that it is about.
const LABELS: [(&str, (usize, Fact)); 15] = [
    ("source_ip", (0, Fact::Ip)),
    ("source_pod", (0, Fact::PodName)),
    ("source_namespace", (0, Fact::Namespace)),
    ("source_workload", (0, Fact::WorkloadName)),
    ("source_workload_kind", (0, Fact::WorkloadKind)),
    ("source_app", (0, Fact::App)),
    ("source_cluster", (0, Fact::Cluster)),
    ("destination_ip", (1, Fact::Ip)),
    ("destination_pod", (1, Fact::PodName)),
    ("destination_namespace", (1, Fact::Namespace)),
    ("destination_workload", (1, Fact::WorkloadName)),
    ("destination_workload_kind", (1, Fact::WorkloadKind)),
    ("destination_app", (1, Fact::App)),
    ("destination_cluster", (1, Fact::Cluster)),
    ("traffic_direction", (0, Fact::Direction)),
];
const ENDS: [&str; 2] = ["source", "destination"];

#[derive(Default, PartialEq)]
pub(super) struct Context {
    labels: Vec<(&'static str, (usize, Fact))>,
    /// For each end and each number of a `TrafficDirection`: the facts of which the first that a flow has is taken. The list for
    /// the unknown direction stands in for empty ones.
    ends: [[Vec<Fact>; 3]; 2],
    /// Whether the destination of a flow counts as the source.
    pub(super) is_reversed: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum Fact {
    Identity,
    Cluster,
    Namespace,
    Pod,
    PodName,
    Dns,
    Ip,
    Reserved,
    Workload,
    WorkloadName,
    WorkloadKind,
    App,
    Direction,
}

// === impl Context ===

impl Context {
    /// Returns whether the setting is one of a context.
    pub(super) fn set(&mut self, Setting { name, values }: &Setting) -> Result<bool, String> {
        let name = name.to_lowercase();
        if name == "labelscontext" {
            values.iter().try_for_each(|value| known(&LABELS, value).map(drop))?;
            self.labels = LABELS
                .into_iter()
                .filter(|(label, _)| values.iter().any(|it| it.eq_ignore_ascii_case(label)))
                .collect();
            return Ok(true);
        }
        for (end, of_end) in ENDS.iter().zip(&mut self.ends) {
            for (direction, facts) in ["", "ingress", "egress"].iter().zip(of_end) {
                if name == format!("{end}{direction}context") {
                    *facts = values.iter().map(|value| known(&IDENTIFIERS, value)).collect::<Result<_, _>>()?;
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &'static str> {
        self.labels.iter().map(|(name, _)| *name).chain(self.used_ends().map(|end| ENDS[end]))
    }

    /// Appends the values in the order of [`Self::names`], and calls `ended` after each.
    pub(super) fn write(&self, flow: &Flow, to: &mut String, mut ended: impl FnMut(&mut String)) {
        for (_, (end, fact)) in &self.labels {
            fact.write(flow, self.of_flow(*end), to);
            ended(to);
        }
        for end in self.used_ends() {
            let start = to.len();
            for fact in self.facts(flow, end) {
                if to.len() == start {
                    fact.write(flow, self.of_flow(end), to);
                }
            }
            ended(to);
        }
    }

    /// Address and name of the pods that the values for this flow tell from others of their workload.
    pub(super) fn pods<'a>(&self, flow: &'a Flow) -> Vec<(&'a str, &'a str)> {
        let is_named = |end: &usize| {
            let of_labels = self.labels.iter().filter(|(_, (about, _))| about == end).map(|(_, (_, fact))| fact);
            // Of alternatives, only the first that has a value counts.
            let has_value = |fact: &&Fact| {
                let mut value = String::new();
                fact.write(flow, self.of_flow(*end), &mut value);
                !value.is_empty()
            };
            let mut facts = of_labels.chain(self.facts(flow, *end).iter().find(has_value));
            facts.any(|fact| matches!(fact, Fact::Pod | Fact::PodName | Fact::Ip))
        };
        let pods = (0..2).filter(is_named).map(|end| end_of(flow, self.of_flow(end)));
        pods.map(|(end, ip, _)| (ip, &*end.pod_name)).filter(|(_, name)| !name.is_empty()).collect()
    }

    fn of_flow(&self, end: usize) -> usize {
        end ^ usize::from(self.is_reversed)
    }

    fn used_ends(&self) -> impl Iterator<Item = usize> {
        (0..2).filter(|end| self.ends[*end].iter().any(|facts| !facts.is_empty()))
    }

    fn facts(&self, flow: &Flow, end: usize) -> &[Fact] {
        let of_direction = &self.ends[end][flow.traffic_direction() as usize];
        if of_direction.is_empty() { &self.ends[end][0] } else { of_direction }
    }
}

fn known<T: Copy>(all: &[(&str, T)], name: &str) -> Result<T, String> {
    let found = all.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, value)| *value);
    found.ok_or_else(|| {
        format!("{name:?} is none of {}", all.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", "))
    })
}

fn end_of(flow: &Flow, end: usize) -> (&EndpointFields, &str, &[String]) {
    match end {
        0 => (flow.sender(), flow.source_ip(), &flow.source_names),
        _ => (flow.receiver(), flow.destination_ip(), &flow.destination_names),
    }
}

// === impl Fact ===

impl Fact {
    fn write(self, flow: &Flow, end: usize, to: &mut String) {
        let (end, ip, names) = end_of(flow, end);
        let workload = end.workloads.first();
        let value = match self {
            Self::Identity => &end.labels.join(","),
            Self::Dns => &names.join(","),
            Self::Cluster => &end.cluster_name,
            Self::Namespace => &end.namespace,
            Self::Pod | Self::PodName => &end.pod_name,
            Self::Ip => ip,
            Self::Reserved => end.reserved_label().unwrap_or_default(),
            Self::Workload | Self::WorkloadName => workload.map_or("", |it| &it.name),
            Self::WorkloadKind => workload.map_or("", |it| &it.kind),
            Self::App => end.app().unwrap_or_default(),
            Self::Direction => direction(flow),
        };
        if matches!(self, Self::Pod | Self::Workload) && !value.is_empty() && !end.namespace.is_empty() {
            to.extend([&end.namespace, "/"]);
        }
        to.push_str(value);
    }
}

pub(super) fn direction(flow: &Flow) -> &'static str {
    match flow.traffic_direction() {
        TrafficDirection::Ingress => "ingress",
        TrafficDirection::Egress => "egress",
        TrafficDirection::Unknown => "unknown",
    }
}
