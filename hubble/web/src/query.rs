//! Turns the parameters of the page's URL into a request for flows.

use std::net::IpAddr;

use hubble_flows::pb::{FlowFilter, GetFlowsRequest, Verdict};
use hubble_flows::{Filters, time};

/// Earlier flows that each node is asked for: a quarter of its ring by default.
const EARLIER: u64 = 1000;

/// The flows that a page shows.
pub(crate) struct Query {
    /// Nodes filter, so a narrow view of a busy mesh is cheap.
    pub(crate) request: GetFlowsRequest,
    /// The chosen clusters and namespaces. A filter cannot name both a namespace and a pod, so they are checked again here.
    pub(crate) scope: Filters,
}

/// One end of a flow, in the fields of a filter.
#[derive(Default)]
struct End {
    ip: Vec<String>,
    identity: Vec<u32>,
    label: Vec<String>,
    fqdn: Vec<String>,
    pod: Vec<String>,
    service: Vec<String>,
}

// === impl Query ===

impl Query {
    /// An error is a sentence for the user.
    pub(crate) fn parse(parameters: &[(String, String)], now: i64) -> Result<Self, String> {
        let all = |key: &str| -> Vec<String> {
            let values = parameters.iter().filter(|(name, _)| name == key).map(|(_, value)| value.trim());
            values.filter(|value| !value.is_empty()).map(str::to_owned).collect()
        };
        let [from, to] = ["from", "to"].map(|key| all(key).first().map(|text| End::parse(text)).unwrap_or_default());
        let verdicts = all("verdict").iter().map(|text| verdicts(text)).collect::<Result<Vec<_>, _>>()?;
        let rest = FlowFilter {
            verdict: verdicts.concat().into_iter().map(i32::from).collect(),
            destination_port: all("port"),
            protocol: all("protocol"),
            source_ip: from.ip,
            source_identity: from.identity,
            source_label: from.label,
            source_fqdn: from.fqdn,
            source_pod: from.pod,
            source_service: from.service,
            destination_ip: to.ip,
            destination_identity: to.identity,
            destination_label: to.label,
            destination_fqdn: to.fqdn,
            destination_pod: to.pod,
            destination_service: to.service,
            ..FlowFilter::default()
        };
        let (clusters, pods) = (all("cluster"), Vec::from_iter(all("namespace").into_iter().map(|name| name + "/")));
        let either_end = |rest: &FlowFilter| {
            let or_all = |named: &Vec<String>| if named.is_empty() { pods.clone() } else { named.clone() };
            let (mut leaving, mut entering) = (rest.clone(), rest.clone());
            (leaving.source_cluster_name, leaving.source_pod) = (clusters.clone(), or_all(&rest.source_pod));
            entering.destination_cluster_name.clone_from(&clusters);
            entering.destination_pod = or_all(&rest.destination_pod);
            vec![leaving, entering]
        };
        let compile = |filters: &[FlowFilter]| Filters::new(filters, &[]).map_err(|error| error.to_string());
        let (whitelist, scope) = (either_end(&rest), compile(&either_end(&FlowFilter::default()))?);
        compile(&whitelist)?;
        let since = all("since").first().map(|text| ago(text, now)).transpose()?.map(time::stamp);
        let request = GetFlowsRequest { number: EARLIER, follow: true, whitelist, since, ..GetFlowsRequest::default() };
        Ok(Self { request, scope })
    }
}

fn verdicts(text: &str) -> Result<&'static [Verdict], String> {
    match text {
        "forwarded" => Ok(&[Verdict::Forwarded, Verdict::Redirected]),
        "dropped" => Ok(&[Verdict::Dropped, Verdict::Error]),
        "audit" => Ok(&[Verdict::Audit]),
        _ => Err(format!("the verdict {text:?} is none of forwarded, dropped and audit")),
    }
}

fn ago(text: &str, now: i64) -> Result<i64, String> {
    let nanos = runtime::duration(text).and_then(|time| i64::try_from(time.as_nanos()).ok());
    nanos.map(|nanos| now.saturating_sub(nanos)).ok_or_else(|| format!("{text:?} is not a time such as 6h"))
}

// === impl End ===

impl End {
    /// The form of the text says what it is.
    fn parse(text: &str) -> Self {
        let (mut end, before_slash) = (Self::default(), text.split('/').next().unwrap_or_default());
        match text.strip_prefix("service:") {
            Some(service) => end.service.push(service.to_owned()),
            None if before_slash.parse::<IpAddr>().is_ok() => end.ip.push(text.to_owned()),
            None if let Ok(identity) = text.parse() => end.identity.push(identity),
            None if text.contains(['=', ':']) => end.label.push(text.to_owned()),
            None if text.contains('/') => end.pod.push(text.to_owned()),
            None if text.contains(['.', '*']) => end.fqdn.push(text.to_owned()),
            None => end.pod.push(format!("/{text}")),
        }
        end
    }
}
