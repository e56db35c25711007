//! Makes filters of flags. A flag about either end needs two: one in which it is about the source, and one for the destination.

use hubble_flows::pb::{FlowFilter, IpVersion, NetworkInterface};

use super::values;

#[derive(Default)]
pub(super) struct Builder {
    filters: [FlowFilter; 2],
    /// For each filter, of the source and of the destination. They become part of the names of pods and Services.
    namespaces: [[Vec<String>; 2]; 2],
    /// The flags that were given.
    seen: Vec<String>,
}

impl Builder {
    pub(super) fn add(&mut self, name: &str, value: &str) -> Result<(), String> {
        let (ends, subject) = match name.split_once('-') {
            Some(("from", subject)) => ([0, 0], subject),
            Some(("to", subject)) => ([1, 1], subject),
            _ => ([0, 1], name),
        };
        self.check(name, subject)?;
        for ((f, namespaces), end) in self.filters.iter_mut().zip(&mut self.namespaces).zip(ends) {
            let push = |lists: [&mut Vec<String>; 2]| lists[end].push(value.to_owned());
            match subject {
                "namespace" => namespaces[end].push(value.to_owned()),
                "all-namespaces" => namespaces[end].push(String::new()),
                "pod" => push([&mut f.source_pod, &mut f.destination_pod]),
                "label" => push([&mut f.source_label, &mut f.destination_label]),
                "service" => push([&mut f.source_service, &mut f.destination_service]),
                "ip" => push([&mut f.source_ip, &mut f.destination_ip]),
                "port" => push([&mut f.source_port, &mut f.destination_port]),
                "fqdn" => push([&mut f.source_fqdn, &mut f.destination_fqdn]),
                "cluster" => push([&mut f.source_cluster_name, &mut f.destination_cluster_name]),
                "workload" => [&mut f.source_workload, &mut f.destination_workload][end].push(values::workload(value)),
                "identity" => [&mut f.source_identity, &mut f.destination_identity][end].push(values::identity(value)?),
                _ => add_other(f, name, value)?,
            }
        }
        Ok(())
    }

    /// Values of one field are alternatives. So `--port 80 --to-port 90` would not mean what it says.
    fn check(&mut self, name: &str, subject: &str) -> Result<(), String> {
        let clashes = |other: &&String| {
            let subject_of_other = other.strip_prefix("from-").or(other.strip_prefix("to-"));
            if name == subject { subject_of_other == Some(name) } else { *other == subject }
        };
        if let Some(other) = self.seen.iter().find(clashes) {
            return Err(format!("it cannot be combined with --{other}: use --from-{subject} and --to-{subject}"));
        }
        self.seen.push(name.to_owned());
        Ok(())
    }

    pub(super) fn finish(mut self) -> Result<Vec<FlowFilter>, String> {
        for (filter, [of_source, of_destination]) in self.filters.iter_mut().zip(&self.namespaces) {
            qualify(&mut filter.source_pod, &mut filter.source_service, of_source)?;
            qualify(&mut filter.destination_pod, &mut filter.destination_service, of_destination)?;
        }
        let mut filters = self.filters.to_vec();
        filters.dedup();
        filters.retain(|_| !self.seen.is_empty());
        Ok(filters)
    }
}

/// Puts names into the namespaces. Without names, all pods of the namespaces are meant.
fn qualify(pods: &mut Vec<String>, services: &mut Vec<String>, namespaces: &[String]) -> Result<(), String> {
    if namespaces.is_empty() {
        return Ok(());
    }
    if pods.is_empty() && services.is_empty() {
        pods.push(String::new());
    }
    for names in [pods, services] {
        for name in std::mem::take(names) {
            match name.split_once('/') {
                None => names.extend(namespaces.iter().map(|namespace| format!("{namespace}/{name}"))),
                Some((own, _)) if namespaces.iter().all(|namespace| namespace == own) => names.push(name),
                Some(_) => return Err(format!("{name:?} names a namespace, and a flag names another")),
            }
        }
    }
    Ok(())
}

fn add_other(filter: &mut FlowFilter, name: &str, value: &str) -> Result<(), String> {
    let text = value.to_owned();
    match name {
        "verdict" => filter.verdict.push(values::verdict(value)?),
        "drop-reason-desc" => filter.drop_reason_desc.push(values::drop_reason(value)?),
        "type" => filter.event_type.push(values::event_type(value)?),
        "protocol" => filter.protocol.push(text),
        "tcp-flags" => filter.tcp_flags.push(values::tcp_flags(value)?),
        "traffic-direction" => filter.push_traffic_direction(values::direction(value)?),
        "reply" | "not-reply" => filter.reply.push(name == "reply"),
        "encrypted" | "unencrypted" => filter.encrypted.push(name == "encrypted"),
        "ipv4" => filter.push_ip_version(IpVersion::IPv4),
        "ipv6" => filter.push_ip_version(IpVersion::IPv6),
        "ip-version" => filter.push_ip_version(values::ip_version(value)?),
        "snat-ip" => filter.source_ip_xlated.push(text),
        "node-name" => filter.node_name.push(text),
        "node-label" => filter.node_labels.push(text),
        "interface" => filter.interface.push(NetworkInterface { index: 0, name: text }),
        "uuid" => filter.uuid.push(text),
        "http-status" => filter.http_status_code.push(text),
        "http-method" => filter.http_method.push(text),
        "http-path" => filter.http_path.push(text),
        "http-url" => filter.http_url.push(text),
        "http-header" => filter.http_header.push(values::header(value)?),
        "trace-id" => filter.trace_id.push(text),
        "ip-trace-id" => {
            filter.ip_trace_id.push(value.parse().ok().filter(|id| *id > 0).ok_or("it is no number above 0")?)
        }
        _ => return Err("there is no such filter".to_owned()),
    }
    Ok(())
}
