//! Our engine as an evaluator: the parser, the local identities and the policy core of an agent, joined by `World`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use k8s::{Document, ParseOptions, Text};
use model::{Direction, NumericIdentity, PortProto, Protocol, ReservedIdentity};
use policy::HttpRules;
use policy::explain::{Explanation, Party, Reason, Request};
use policy_check::{Agent, End, Settings, World};
use statedb::Snapshot;
use tables::{PolicyLookup, PolicyMapRow, PolicyVerdict};

use crate::case::{self, CLUSTER, Case, Flow, NODE, RESERVED, Sides, Verdict, ip};

pub(crate) struct Engine<'a> {
    case: &'a Case,
    world: World,
    /// This node and its pods, by their addresses.
    pub(crate) local: BTreeMap<IpAddr, Party>,
}

impl<'a> Engine<'a> {
    pub(crate) fn new(case: &'a Case, http: HttpRules) -> Self {
        let settings = Settings {
            cluster: CLUSTER.parse().unwrap(),
            default_local_cluster: case.default_local_cluster,
            enable: case.enable_policy.parse().unwrap(),
            host_firewall: true,
            http,
        };
        let world = World::new(&documents(case), settings).unwrap();
        let ours = world.pods().iter().filter(|pod| pod.cluster.as_str() == CLUSTER);
        let local = ours.flat_map(|pod| pod.addresses.iter().map(|address| (*address, pod.party.clone()))).collect();
        let mut engine = Self { case, world, local };
        let agent = engine.agent();
        agent.options.allow_localhost = case.allow_localhost;
        for (name, addresses) in &case.names {
            addresses.iter().for_each(|address| agent.learn(name, *address));
        }
        let host = agent.host.clone();
        let own = case.of_kind("Node").filter(|node| node["metadata"]["name"] == NODE).flat_map(case::addresses);
        engine.local.extend(own.map(|address| (address, host.clone())));
        engine
    }

    /// The positions of the objects that an agent refuses.
    pub(crate) fn refused(case: &Case) -> BTreeSet<usize> {
        let is_refused =
            |document| !matches!(k8s::parse(document, &ParseOptions::new(CLUSTER)).1, k8s::Verdict::Taken(..));
        documents(case).iter().enumerate().filter(|(_, document)| is_refused(document)).map(|(at, _)| at).collect()
    }

    pub(crate) fn agent(&mut self) -> &mut Agent {
        self.world.agent(&CLUSTER.parse().unwrap(), Some(NODE))
    }

    /// The identity of every address that a flow has.
    pub(crate) fn identities(&mut self) -> BTreeMap<IpAddr, NumericIdentity> {
        let ends: BTreeSet<IpAddr> = self.case.flows.iter().flat_map(|flow| [flow.from, flow.to]).collect();
        let agent = self.agent();
        let identity = |address| reserved(address).map_or_else(|| agent.identity_at(address), ReservedIdentity::number);
        ends.into_iter().map(|address| (address, identity(address))).collect()
    }

    pub(crate) fn rows(&mut self) -> Vec<PolicyMapRow> {
        let subjects: Vec<Party> = self.local.values().cloned().collect();
        self.agent().rows(&subjects)
    }

    fn table(&mut self) -> Snapshot<PolicyMapRow> {
        let ((table, reader), rows) = (statedb::table(), self.rows());
        table.write(|txn| rows.into_iter().for_each(|row| _ = txn.upsert(row)));
        reader.snapshot()
    }

    /// By a lookup in table `policy-map`.
    pub(crate) fn by_rows(&mut self) -> Vec<Sides> {
        let (rows, identities) = (self.table(), self.identities());
        let lookup = PolicyLookup::new(&rows, self.agent().options.aggregates);
        let side = |flow: &Flow, (direction, own, peer)| {
            let Some(subject) = self.local.get(&own) else { return Verdict::Elsewhere };
            match lookup.row(subject.identity, direction, identities[&peer], port(flow)).map(|row| row.verdict) {
                None => Verdict::Closed,
                Some(PolicyVerdict::Allow | PolicyVerdict::Http) => Verdict::Allowed,
                Some(PolicyVerdict::Dns) => Verdict::Dns,
                Some(PolicyVerdict::Deny) => Verdict::Denied,
            }
        };
        let ends = |flow: &Flow| [(Direction::Egress, flow.from, flow.to), (Direction::Ingress, flow.to, flow.from)];
        self.case.flows.iter().map(|flow| ends(flow).map(|end| side(flow, end))).collect()
    }

    /// As `causeway policy test` and `policy explain` do, from the rules. A redirect counts as allowed.
    pub(crate) fn by_explanations(&mut self) -> Vec<Sides> {
        let judge = |flow: &Flow| {
            let judged = self.world.judge(&asked(flow, None)).unwrap();
            [(flow.from, judged.egress), (flow.to, judged.ingress)].map(|(own, side)| match side {
                _ if !self.local.contains_key(&own) => Verdict::Elsewhere,
                Some(Explanation { allowed: true, .. }) => Verdict::Allowed,
                Some(Explanation { reason: Reason::DenyRule, .. }) => Verdict::Denied,
                Some(_) => Verdict::Closed,
                None => Verdict::Elsewhere,
            })
        };
        self.case.flows.iter().map(judge).collect()
    }

    /// Whether each query may be sent: what the DNS proxy finds in the rows, and what the explanation says.
    pub(crate) fn queries(&mut self, queries: &[(Flow, &str)]) -> Vec<[bool; 2]> {
        let (rows, identities) = (self.table(), self.identities());
        let lookup = PolicyLookup::new(&rows, self.agent().options.aggregates);
        let judge = |(flow, name): &(Flow, &str)| {
            let judged = self.world.judge(&asked(flow, Some(Request::Dns((*name).to_owned())))).unwrap();
            [
                lookup.allows_name(identities[&flow.from], identities[&flow.to], port(flow), name),
                judged.egress.unwrap().allowed,
            ]
        };
        queries.iter().map(judge).collect()
    }
}

fn asked(flow: &Flow, request: Option<Request>) -> policy_check::Flow {
    let end = |address| reserved(address).map_or(End::Address(address), End::Reserved);
    policy_check::Flow { from: end(flow.from), to: end(flow.to), port: port(flow), request }
}

fn documents(case: &Case) -> Vec<Document> {
    let text = case.objects.iter().map(|object| format!("{object}\n")).collect();
    let documents = k8s::read(&"case.json".into(), &Text { text, is_whole: true }).documents;
    assert_eq!(documents.len(), case.objects.len());
    documents
}

fn reserved(address: IpAddr) -> Option<ReservedIdentity> {
    let (_, number, _) = RESERVED.into_iter().find(|(other, ..)| ip(other) == address)?;
    NumericIdentity::new(number).reserved()
}

fn port(flow: &Flow) -> PortProto {
    PortProto::new(flow.port, Protocol::from_number(flow.protocol).unwrap())
}
