//! How Services are reached from outside.
//!
//! ```text
//! causeway/v1/<cluster>/exposure/services/<namespace>/<name>   {"nodePorts":{"80/TCP":30080},"healthCheckNodePort":0,"ips":[],"problem":""}
//! causeway/v1/<cluster>/exposure/turn                          written with each of those
//! causeway/v1/<cluster>/announcers/<address>                   the name of the node that announces it
//! ```
//! The operator writes the first two without a lease. A node holds the third under a short one.

use model::{Assigned, ClusterName, PortProto};

use crate::{
    DecodeError,
    json::{Writer, parse},
};

/// The prefix of the operator's keys.
pub fn exposure_prefix(cluster: &ClusterName) -> String {
    format!("{}exposure/", super::prefix(cluster))
}

/// A Service's name follows it.
pub fn service_exposures_prefix(cluster: &ClusterName) -> String {
    format!("{}services/", exposure_prefix(cluster))
}

/// As [`super::services_turn_key`].
pub fn exposure_turn_key(cluster: &ClusterName) -> String {
    format!("{}turn", exposure_prefix(cluster))
}

/// An address follows it.
pub fn announcers_prefix(cluster: &ClusterName) -> String {
    format!("{}announcers/", super::prefix(cluster))
}

pub fn encode_service_exposure(assigned: &Assigned) -> Vec<u8> {
    Writer::document(|w| {
        w.name("nodePorts")
            .object(|w| assigned.node_ports.iter().for_each(|(port, at)| w.name(&port.to_string()).plain(at)));
        w.name("healthCheckNodePort").plain(assigned.health_check_port.unwrap_or(0));
        w.name("ips").array(&assigned.load_balancer_ips, |w, ip| w.quoted(ip));
        w.name("problem").string(&assigned.problem);
    })
}

/// Unknown members and protocols, which a later version may add, are ignored.
///
/// # Errors
/// The value is not a JSON object, or a number or address is invalid.
pub fn decode_service_exposure(key: &str, value: &[u8]) -> Result<Assigned, DecodeError> {
    let port_of = |text: &str| {
        let (port, proto) = text.split_once('/')?;
        Some(PortProto::new(port.parse().ok()?, proto.parse().ok()?))
    };
    let mut assigned = Assigned::default();
    let read = parse(value, |r| {
        r.object(|r, name| match name {
            "nodePorts" => {
                r.object(|r, port| r.uint::<u16>().map(|at| assigned.node_ports.extend(port_of(port).zip(at))))
            }
            "healthCheckNodePort" => r.uint().map(|port| assigned.health_check_port = port.filter(|port| *port != 0)),
            "ips" => r.array(|r| r.ip().map(|ip| assigned.load_balancer_ips.extend(ip))),
            "problem" => r.string().map(|text| assigned.problem = text.unwrap_or_default().into()),
            _ => r.skip(),
        })
    });
    read.map_err(|fault| fault.of(key))?;
    Ok(assigned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_stays_and_no_part_of_it_is_a_value() {
        let stored =
            br#"{"nodePorts":{"80/TCP":30080},"healthCheckNodePort":30081,"ips":["192.0.2.1"],"problem":"a \"b\""}"#;
        assert_eq!(encode_service_exposure(&decode_service_exposure("k", stored).unwrap()), stored);
        assert!((0..stored.len()).all(|end| decode_service_exposure("k", &stored[..end]).is_err()));
    }
}
