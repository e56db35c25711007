//! A cluster of 5,000 pods as one of its nodes knows it. Each pod of that node has a policy that opens one port.

use std::net::Ipv4Addr;
use std::sync::Arc;

use anyhow::Result;
use clap::Parser;
use hubble_recorder::{BareRecorder, Config, Tables};
use model::{
    Aggregates, ClusterId, ClusterIdLayout, DefaultDeny, Direction, EndpointId, IpEntry, IpNames, Labels,
    NumericIdentity, PolicyKind, PortProto, Prefix, Protocol, Requirement, Rule, RuleResource, Selector, SelectorKey,
    Source,
};
use serde_json::{Value, json};
use statedb::{Reader, Row, table};
use tables::{EndpointState, Origin, PodDetails, PolicyKey, PolicyMapRow, PolicyRule, PolicyVerdict};

pub(super) const PODS: usize = 5000;
/// The first pods are on this node.
pub(super) const LOCAL: usize = 100;
pub(super) const PORT: u16 = 8080;
const APPS: usize = 500;

#[derive(Clone, Copy)]
pub(super) struct Pod(pub(super) usize);

#[derive(Parser)]
struct Line {
    #[command(flatten)]
    options: hubble_recorder::Options,
}

pub(super) fn pods() -> impl Iterator<Item = Pod> {
    (0..PODS).map(Pod)
}

pub(super) fn recorder() -> Result<BareRecorder> {
    let own = model::Node::new("node-1".parse()?, "east".parse()?, ClusterId::try_new(1)?);
    let (origin, local) = (Origin::new(Source::Kvstore, own.cluster.clone()), || pods().take(LOCAL));
    let identity = |pod: Pod| tables::Identity {
        id: pod.identity(),
        labels: pod.parsed_labels(),
        origin: origin.clone(),
        create_revision: 1,
    };
    let tables = Tables {
        devices: table().1,
        nodes: table().1,
        remote_clusters: table().1,
        identities: filled(pods().take(APPS).map(identity)),
        ips: filled(pods().map(|pod| tables::IpClaim { origin: origin.clone(), entry: pod.entry() })),
        ipcache: filled(pods().map(|pod| pod.ipcache_row(origin.clone()))),
        pods: filled(local().map(Pod::row)),
        endpoints: filled(local().map(Pod::endpoint)),
        frontends: table().1,
        rules: filled(local().map(|pod| PolicyRule { rule: Arc::new(pod.rule()), index: 0 })),
        policy_map: filled(local().map(Pod::policy_row)),
        host: policy::Host { name: own.name.clone(), objects: table().1 },
        alarms: table().0,
    };
    let config = Config {
        options: Line::try_parse_from(["agent"])?.options,
        policy: policy::Options::new("east", Aggregates::new(ClusterIdLayout::Max255, own.cluster_id)),
        own,
        agent_socket: Default::default(),
        bind: |_| Err(std::io::ErrorKind::Unsupported.into()),
        lib_dir: Default::default(),
        store_problem: Box::new(|| None),
    };
    Ok(BareRecorder::new(&config, &tables))
}

fn filled<R: Row>(rows: impl Iterator<Item = R>) -> Reader<R> {
    let (writer, reader) = table();
    writer.write(|txn| rows.for_each(|row| _ = txn.upsert(row)));
    reader
}

impl Pod {
    /// 0 on other nodes.
    pub(super) fn id(self) -> u16 {
        if self.0 < LOCAL { self.0 as u16 + 1 } else { 0 }
    }

    pub(super) fn ip(self) -> Ipv4Addr {
        Ipv4Addr::new(10, 1, (self.0 / LOCAL) as u8, (self.0 % LOCAL) as u8 + 2)
    }

    pub(super) fn identity(self) -> NumericIdentity {
        NumericIdentity::new((1 << 16) + 256 + (self.0 % APPS) as u32)
    }

    pub(super) fn json(self) -> Value {
        json!({
            "id": self.id(), "ip": self.ip(), "identity": self.identity().get(), "namespace": self.namespace(),
            "name": self.name(), "app": self.app(), "labels": self.labels(),
        })
    }

    fn app(self) -> String {
        format!("service-{}", self.0 % APPS)
    }

    fn namespace(self) -> String {
        format!("team-{}", self.0 % APPS % 20)
    }

    fn name(self) -> String {
        format!("{}-7d9c6b5f48-{:05x}", self.app(), self.0)
    }

    fn labels(self) -> [String; 7] {
        [
            format!("k8s:app={}", self.app()),
            "k8s:app.kubernetes.io/part-of=shop".to_owned(),
            format!("k8s:io.cilium.k8s.namespace.labels.kubernetes.io/metadata.name={}", self.namespace()),
            "k8s:io.cilium.k8s.policy.cluster=east".to_owned(),
            "k8s:io.cilium.k8s.policy.serviceaccount=default".to_owned(),
            format!("k8s:io.kubernetes.pod.namespace={}", self.namespace()),
            "k8s:version=v1".to_owned(),
        ]
    }

    fn parsed_labels(self) -> Labels {
        self.labels().iter().map(|label| label.parse().expect("they are valid")).collect()
    }

    fn entry(self) -> IpEntry {
        let texts = IpNames { namespace: &self.namespace(), pod_name: &self.name(), ..IpNames::default() }.into();
        let (prefix, identity) = (Prefix::host(self.ip().into()), self.identity());
        IpEntry { prefix, host_ip: None, identity, key: 0, texts, named_ports: Default::default() }
    }

    fn ipcache_row(self, origin: Origin) -> tables::IpcacheRow {
        let IpEntry { prefix, identity, .. } = self.entry();
        tables::IpcacheRow {
            prefix,
            identity,
            tunnel_endpoint: None,
            is_on_underlay: false,
            encrypt_key: 0,
            policy_revision: 0,
            origin,
        }
    }

    fn row(self) -> tables::Pod {
        tables::Pod {
            namespace: self.namespace().into(),
            name: self.name().into(),
            uid: None,
            labels: Default::default(),
            service_account: "default".into(),
            named_ports: Vec::new(),
            pools: Default::default(),
            details: PodDetails { workload: Some(("Deployment".into(), self.app().into())), ..Default::default() },
        }
    }

    fn endpoint(self) -> tables::Endpoint {
        tables::Endpoint {
            id: EndpointId(self.id()),
            container_id: self.name().into(),
            netns: "".into(),
            container_ifname: "eth0".into(),
            host_ifname: format!("lxc{:012x}", self.id()).into(),
            host_ifindex: self.id().into(),
            mac: Default::default(),
            host_mac: Default::default(),
            ipv4: Some(self.ip()),
            ipv6: None,
            namespace: self.namespace().into(),
            pod_name: self.name().into(),
            pod_uid: None,
            service_account: "default".into(),
            named_ports: Vec::new(),
            host_ports: Vec::new(),
            given_labels: Default::default(),
            labels: self.parsed_labels(),
            identity: Some(self.identity()),
            state: EndpointState::Ready,
        }
    }

    fn rule(self) -> Rule {
        let (namespace, name) = (self.namespace().into(), self.app().into());
        Rule {
            resource: RuleResource { namespace, name, kind: PolicyKind::Cilium, file: None, line: None },
            subject: Selector::try_new([Requirement::is(SelectorKey::k8s("app"), &self.app())]).expect("it is valid"),
            ingress: Vec::new(),
            egress: Vec::new(),
            default_deny: DefaultDeny { ingress: true, egress: false },
            missing: Vec::new(),
        }
    }

    fn policy_row(self) -> PolicyMapRow {
        let (set, port) = (self.identity(), PortProto::new(PORT, Protocol::Tcp).into());
        let key = PolicyKey { set, direction: Direction::Ingress, remote: NumericIdentity::UNKNOWN, port };
        let derived_from = [self.rule().resource.to_string().into()].into();
        PolicyMapRow { derived_from, ..PolicyMapRow::new(key, PolicyVerdict::Allow) }
    }
}
