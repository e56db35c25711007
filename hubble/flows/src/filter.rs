//! Chooses flows by the filters of a request, an exporter or a metric.

mod labels;
mod patterns;
#[cfg(test)]
mod tests;

use self::labels::Selector;
use crate::pb::{Flow, FlowFilter, Service, Verdict, Workload};
use crate::{EndpointFields, kind};

/// Each filter may have several sets of regular expressions, and each set needs up to 1 MiB.
const MAX_FILTERS: usize = 256;

/// A flow passes if it matches one of the allowing filters, or there is none; and none of the denying ones.
#[derive(Default)]
pub struct Filters {
    allowing: Vec<Filter>,
    denying: Vec<Filter>,
}

#[derive(Debug, PartialEq, thiserror::Error)]
#[error("the filter {field} is invalid: {why}")]
pub struct InvalidFilter {
    field: &'static str,
    why: String,
}

/// A flow must pass every test.
#[derive(Default)]
struct Filter(Vec<Check>);

type Check = Box<dyn Fn(&Flow) -> bool + Send + Sync>;

// === impl Filters ===

impl Filters {
    /// # Errors
    /// If a value can never match, such as a port that is no number.
    pub fn new(allowing: &[FlowFilter], denying: &[FlowFilter]) -> Result<Self, InvalidFilter> {
        if allowing.len() + denying.len() > MAX_FILTERS {
            return Err(InvalidFilter { field: "list", why: format!("it has more than {MAX_FILTERS} filters") });
        }
        let each = |filters: &[FlowFilter]| filters.iter().map(Filter::new).collect::<Result<_, _>>();
        Ok(Self { allowing: each(allowing)?, denying: each(denying)? })
    }

    pub fn pass(&self, flow: &Flow) -> bool {
        let matches = |filter: &Filter| filter.0.iter().all(|test| test(flow));
        (self.allowing.is_empty() || self.allowing.iter().any(matches)) && !self.denying.iter().any(matches)
    }
}

// === impl Filter ===

impl Filter {
    fn new(given: &FlowFilter) -> Result<Self, InvalidFilter> {
        let mut filter = Self::default();
        filter.add_event(given)?;
        filter.add_ends(given)?;
        filter.add_headers(given)?;
        filter.add_requests(given)?;
        if given.experimental.as_ref().is_some_and(|it| !it.cel_expression.is_empty()) {
            let why = "CEL is not supported: use the other filters, or jq on the JSON".to_owned();
            return Err(InvalidFilter { field: "cel_expression", why });
        }
        Ok(filter)
    }

    fn add_event(&mut self, given: &FlowFilter) -> Result<(), InvalidFilter> {
        self.one_of(&given.verdict, |verdict, flow| flow.verdict == *verdict);
        self.one_of(&given.event_type, |wanted, flow| {
            flow.event_type.is_some_and(|event| {
                [0, event.r#type].contains(&wanted.r#type)
                    && (!wanted.match_sub_type || wanted.sub_type == event.sub_type)
            })
        });
        self.one_of(&given.drop_reason_desc, |reason, flow| {
            flow.verdict() == Verdict::Dropped && flow.drop_reason_desc == *reason
        });
        // Whether a dropped packet is a reply is unknown, and most are not.
        self.one_of(&given.reply, |is_reply, flow| {
            flow.is_reply.or((flow.verdict() == Verdict::Dropped).then_some(false)) == Some(*is_reply)
        });
        self.one_of(&given.traffic_direction, |direction, flow| flow.traffic_direction == *direction);
        self.one_of(&given.uuid, |uuid, flow| flow.uuid == *uuid);
        self.one_of(&given.interface, |wanted, flow| {
            flow.interface
                .as_ref()
                .is_some_and(|it| [0, it.index].contains(&wanted.index) && is_or_any(&wanted.name, &it.name))
        });
        self.all("node_name", &given.node_name, patterns::nodes, |nodes, flow| match flow.node_name.contains('/') {
            true => nodes.is_match(&flow.node_name),
            false => !flow.node_name.is_empty() && nodes.is_match(&format!("default/{}", flow.node_name)),
        })?;
        self.each("node_labels", &given.node_labels, Selector::parse, |it, flow| it.matches(&flow.node_labels))
    }

    fn add_ends(&mut self, given: &FlowFilter) -> Result<(), InvalidFilter> {
        let is_pod = |name: &patterns::Name, end: &EndpointFields| name.matches(&end.namespace, &end.pod_name);
        let is_service =
            |name: &patterns::Name, it: &Option<Service>| it.iter().any(|it| name.matches(&it.namespace, &it.name));
        let is_workload = |wanted: &Workload, end: &EndpointFields| {
            end.workloads.iter().any(|it| is_or_any(&wanted.name, &it.name) && is_or_any(&wanted.kind, &it.kind))
        };
        self.one_of(&given.source_identity, |it, flow| flow.source.is_some() && flow.sender().identity == *it);
        self.one_of(&given.destination_identity, |it, flow| {
            flow.destination.is_some() && flow.receiver().identity == *it
        });
        self.one_of(&given.source_workload, move |it, flow| is_workload(it, flow.sender()));
        self.one_of(&given.destination_workload, move |it, flow| is_workload(it, flow.receiver()));
        let (name, cluster) = (patterns::Name::parse, patterns::not_empty);
        self.each("source_pod", &given.source_pod, name, move |it, flow| is_pod(it, flow.sender()))?;
        self.each("destination_pod", &given.destination_pod, name, move |it, flow| is_pod(it, flow.receiver()))?;
        self.each("source_service", &given.source_service, name, move |it, flow| is_service(it, &flow.source_service))?;
        self.each("destination_service", &given.destination_service, name, move |it, flow| {
            is_service(it, &flow.destination_service)
        })?;
        self.each("source_cluster_name", &given.source_cluster_name, cluster, |it, flow| {
            flow.sender().cluster_name == *it
        })?;
        self.each("destination_cluster_name", &given.destination_cluster_name, cluster, |it, flow| {
            flow.receiver().cluster_name == *it
        })?;
        self.each("source_label", &given.source_label, Selector::parse, |it, flow| it.matches(&flow.sender().labels))?;
        self.each("destination_label", &given.destination_label, Selector::parse, |it, flow| {
            it.matches(&flow.receiver().labels)
        })?;
        self.all("source_fqdn", &given.source_fqdn, patterns::hosts, |hosts, flow| {
            flow.source_names.iter().any(|name| hosts.is_match(name))
        })?;
        self.all("destination_fqdn", &given.destination_fqdn, patterns::hosts, |hosts, flow| {
            flow.destination_names.iter().any(|name| hosts.is_match(name))
        })
    }

    fn add_headers(&mut self, given: &FlowFilter) -> Result<(), InvalidFilter> {
        use patterns::{has_address, network, port, protocol};
        self.one_of(&given.ip_version, |it, flow| flow.ip.as_ref().map_or(0, |ip| ip.ip_version) == *it);
        self.one_of(&given.encrypted, |it, flow| flow.ip.as_ref().is_some_and(|ip| ip.encrypted) == *it);
        self.one_of(&given.ip_trace_id, |it, flow| flow.ip_trace_id.map_or(0, |id| id.trace_id) == *it);
        self.one_of(&given.tcp_flags, |wanted, flow| {
            flow.tcp_flags().is_some_and(|flags| wanted.names().all(|name| flags.names().any(|set| set == name)))
        });
        self.each("source_ip", &given.source_ip, network, |it, flow| has_address(it, flow.source_ip()))?;
        self.each("destination_ip", &given.destination_ip, network, |it, flow| has_address(it, flow.destination_ip()))?;
        self.each("source_ip_xlated", &given.source_ip_xlated, network, |it, flow| {
            flow.ip.as_ref().is_some_and(|ip| has_address(it, &ip.source_xlated))
        })?;
        self.each("source_port", &given.source_port, port, |it, flow| {
            flow.ports().is_some_and(|(port, _)| port == *it)
        })?;
        self.each("destination_port", &given.destination_port, port, |it, flow| {
            flow.ports().is_some_and(|(_, port)| port == *it)
        })?;
        self.each("protocol", &given.protocol, protocol, |name, flow| match *name {
            "DNS" => flow.dns().is_some(),
            "HTTP" => flow.http().is_some(),
            // ICMP stands for both versions.
            _ => flow.transport_name().is_some_and(|transport| transport.starts_with(name)),
        })
    }

    fn add_requests(&mut self, given: &FlowFilter) -> Result<(), InvalidFilter> {
        let texts = [&given.http_status_code, &given.http_method, &given.http_path, &given.http_url];
        let is_about_http = texts.iter().any(|values| !values.is_empty()) || !given.http_header.is_empty();
        if is_about_http && !given.event_type.is_empty() && given.event_type.iter().all(|it| it.r#type != kind::L7) {
            return Err(InvalidFilter { field: "event_type", why: "only events of the type l7 have HTTP".to_owned() });
        }
        self.one_of(&given.trace_id, |id, flow| {
            flow.trace_context.as_ref().and_then(|it| it.parent.as_ref()).map_or("", |it| &it.trace_id) == id
        });
        self.one_of(&given.http_method, |method, flow| {
            flow.http().is_some_and(|it| it.method.eq_ignore_ascii_case(method))
        });
        self.one_of(&given.http_header, |header, flow| flow.http().is_some_and(|it| it.headers.contains(header)));
        self.each("http_status_code", &given.http_status_code, patterns::statuses, |statuses, flow| {
            flow.http().is_some_and(|it| statuses.contains(&it.code))
        })?;
        self.all("http_url", &given.http_url, patterns::expressions, |urls, flow| {
            flow.http().is_some_and(|it| !it.url.is_empty() && urls.is_match(&it.url))
        })?;
        self.all("http_path", &given.http_path, patterns::expressions, |paths, flow| {
            flow.http().and_then(|it| it.url.parse::<http::Uri>().ok()).is_some_and(|url| paths.is_match(url.path()))
        })?;
        self.all("dns_query", &given.dns_query, patterns::expressions, |queries, flow| {
            flow.dns().is_some_and(|it| queries.is_match(&it.query))
        })
    }

    /// A flow must match one of the values, if there are any.
    fn one_of<T>(&mut self, values: &[T], matches: impl Fn(&T, &Flow) -> bool + Send + Sync + 'static)
    where
        T: Clone + Send + Sync + 'static,
    {
        if !values.is_empty() {
            let values = values.to_vec();
            self.0.push(Box::new(move |flow| values.iter().any(|value| matches(value, flow))));
        }
    }

    /// The same for values that are parsed one by one.
    fn each<T: Clone + Send + Sync + 'static>(
        &mut self,
        field: &'static str,
        texts: &[String],
        parse: fn(&str) -> Result<T, String>,
        matches: impl Fn(&T, &Flow) -> bool + Send + Sync + 'static,
    ) -> Result<(), InvalidFilter> {
        let parse = |text: &String| parse(text).map_err(|why| InvalidFilter { field, why: format!("{text:?} {why}") });
        self.one_of(&texts.iter().map(parse).collect::<Result<Vec<_>, _>>()?, matches);
        Ok(())
    }

    /// The same for values that become one matcher together.
    fn all<T: Clone + Send + Sync + 'static>(
        &mut self,
        field: &'static str,
        texts: &[String],
        parse: fn(&[String]) -> Result<T, String>,
        matches: impl Fn(&T, &Flow) -> bool + Send + Sync + 'static,
    ) -> Result<(), InvalidFilter> {
        if !texts.is_empty() {
            self.one_of(&[parse(texts).map_err(|why| InvalidFilter { field, why })?], matches);
        }
        Ok(())
    }
}

fn is_or_any(wanted: &str, found: &str) -> bool {
    wanted.is_empty() || wanted == found
}
