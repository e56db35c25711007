//! Finds the ends of a flow, and asks the agent of each end for its verdict.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use model::{ClusterName, Direction, IpFamily, Node, NumericIdentity, ReservedIdentity};
use policy::explain::{Explanation, Party, Question, explain};

use super::{Pod, World, api_servers};
use crate::{End, Flow};

/// The verdicts of both ends; `None` for an end that has no policy.
#[derive(Debug, Clone)]
pub struct Judgement {
    pub egress: Option<Explanation>,
    pub ingress: Option<Explanation>,
}

/// A cluster, and a node of it if its name is known.
type Place = (ClusterName, Option<String>);

enum Found {
    Pod(Place, Party),
    /// With an address of it, if it has one.
    Node(Place, Option<IpAddr>),
    Reserved(ReservedIdentity),
    /// With the names that it was given for.
    Outside(IpAddr, Vec<String>),
}

impl Judgement {
    pub fn is_allowed(&self) -> bool {
        self.egress.iter().chain(&self.ingress).all(|side| side.allowed)
    }
}

impl World {
    /// The verdict on a new connection.
    ///
    /// # Errors
    /// If an end does not exist, or the flow mixes IPv4 and IPv6.
    pub fn judge(&mut self, flow: &Flow) -> Result<Judgement, String> {
        let family = flow.family()?;
        let (from, to) = (self.find(&flow.from, family)?, self.find(&flow.to, family)?);
        let beside = |other: &Found| match other {
            Found::Pod(place, _) | Found::Node(place, _) => Found::Node(place.clone(), None),
            _ => Found::Node((self.settings.cluster.clone(), None), None),
        };
        let is_host = |end: &Found| matches!(end, Found::Reserved(ReservedIdentity::Host));
        let from = if is_host(&from) { beside(&to) } else { from };
        let to = if is_host(&to) { beside(&from) } else { to };
        let egress = self.side(&from, Direction::Egress, &to, flow);
        Ok(Judgement { egress, ingress: self.side(&to, Direction::Ingress, &from, flow) })
    }

    fn side(&mut self, own: &Found, direction: Direction, other: &Found, flow: &Flow) -> Option<Explanation> {
        let (place, pod) = match (own, other) {
            (Found::Pod(place, party), _) => (place, Some(party)),
            (Found::Node(place, _), Found::Node(same, _)) if place == same => return None,
            (Found::Node(place, _), _) if self.settings.host_firewall => (place, None),
            _ => return None,
        };
        let agent = self.agent(&place.0, place.1.as_deref());
        let identity = match other {
            Found::Pod(_, party) => party.identity,
            Found::Node(same, _) if same == place => NumericIdentity::HOST,
            Found::Node(_, address) => {
                address.map_or(NumericIdentity::REMOTE_NODE, |address| agent.identity_at(address))
            }
            Found::Reserved(reserved) => reserved.number(),
            Found::Outside(address, names) => {
                names.iter().for_each(|name| agent.learn(name, *address));
                agent.identity_at(*address)
            }
        };
        let (subject, remote) = (pod.unwrap_or(&agent.host).clone(), agent.party(identity));
        let question = Question { subject, direction, remote, port: flow.port, request: flow.request.clone() };
        Some(explain(&question, agent.rules(), &agent.options))
    }

    fn find(&mut self, end: &End, family: IpFamily) -> Result<Found, String> {
        Ok(match end {
            End::Pod { cluster, namespace, name } => {
                let is_meant = |pod: &&Pod| {
                    (&pod.namespace, &pod.name) == (namespace, name)
                        && cluster.as_ref().is_none_or(|cluster| cluster == pod.cluster.as_str())
                };
                // The pods of our own cluster come first.
                let pod = self.pods.iter().find(is_meant);
                self.of_pod(pod.ok_or_else(|| format!("the files have no Pod or workload {end}"))?, family)
            }
            End::Node(name) => {
                let node = self.nodes.iter().find(|node| node.name.as_str() == name);
                of_node(node.ok_or_else(|| format!("the files have no Node {name}"))?, family)
            }
            End::Address(address) => self.at(*address),
            End::Resolved(names, address) => Found::Outside(*address, names.clone()),
            End::Name(name) => {
                let count = self.names.len() as u32;
                let key = (name.trim_end_matches('.').to_lowercase(), family);
                Found::Outside(*self.names.entry(key).or_insert_with(|| made_up(count, family)), vec![name.clone()])
            }
            End::Reserved(ReservedIdentity::World) => Found::Reserved(if family == IpFamily::Ipv4 {
                ReservedIdentity::WorldIpv4
            } else {
                ReservedIdentity::WorldIpv6
            }),
            End::Reserved(ReservedIdentity::KubeApiserver) => {
                let addresses = api_servers(&self.clusters[&self.settings.cluster].objects);
                let address = addresses.into_iter().find(|address| IpFamily::of(*address) == family);
                address.map_or(Found::Reserved(ReservedIdentity::KubeApiserver), |address| self.at(address))
            }
            End::Reserved(reserved) => Found::Reserved(*reserved),
        })
    }

    fn at(&self, address: IpAddr) -> Found {
        let node = self.nodes.iter().find(|node| node.addresses.iter().any(|own| own.ip == address));
        match (node, self.pods.iter().find(|pod| pod.addresses.contains(&address))) {
            (Some(node), _) => Found::Node((node.cluster.clone(), Some(node.name.to_string())), Some(address)),
            (None, Some(pod)) => self.of_pod(pod, IpFamily::of(address)),
            (None, None) => Found::Outside(address, Vec::new()),
        }
    }

    fn of_pod(&self, pod: &Pod, family: IpFamily) -> Found {
        let place = (pod.cluster.clone(), pod.node.clone());
        let node = || {
            self.nodes
                .iter()
                .find(|node| node.cluster == pod.cluster && pod.node.as_deref() == Some(node.name.as_str()))
        };
        match (pod.is_on_host, &pod.node) {
            (false, _) => Found::Pod(place, pod.party.clone()),
            (true, None) => Found::Reserved(ReservedIdentity::RemoteNode),
            (true, Some(_)) => node().map_or(Found::Node(place, None), |node| of_node(node, family)),
        }
    }
}

fn of_node(node: &Node, family: IpFamily) -> Found {
    let address =
        node.addresses.iter().map(|address| address.ip).min_by_key(|address| IpFamily::of(*address) != family);
    Found::Node((node.cluster.clone(), Some(node.name.to_string())), address)
}

/// An address for a host name, from ranges that policies have no reason to name: 192.88.99.0/24, of the retired 6to4
/// relays, with what follows it, and 2001:10::/28.
fn made_up(count: u32, family: IpFamily) -> IpAddr {
    match family {
        IpFamily::Ipv4 => Ipv4Addr::from_bits(Ipv4Addr::new(192, 88, 99, 1).to_bits() + count).into(),
        IpFamily::Ipv6 => Ipv6Addr::from_bits(0x2001_0010 << 96 | u128::from(count + 1)).into(),
    }
}
