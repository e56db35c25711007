//! Cluster IPs that the operator assigns to Services whose objects have none.
//!
//! ```text
//! causeway/v1/<cluster>/services/addresses/<namespace>/<name>   {"ips":["172.30.201.7"]}
//! causeway/v1/<cluster>/services/turn                           written whenever an address changes
//! ```
//! The operator writes these keys without a lease; agents read them.

use std::net::IpAddr;

use model::{ClusterName, ServiceName};

use crate::{
    DecodeError,
    json::{Writer, field_name, parse},
};

/// The prefix of all keys for addresses of Services.
pub fn services_prefix(cluster: &ClusterName) -> String {
    format!("{}services/", super::prefix(cluster))
}

/// The prefix of the addresses, by Service.
pub fn service_addresses_prefix(cluster: &ClusterName) -> String {
    format!("{}addresses/", services_prefix(cluster))
}

pub fn service_addresses_key(cluster: &ClusterName, service: &ServiceName) -> String {
    format!("{}{service}", service_addresses_prefix(cluster))
}

/// Written in each transaction that assigns or releases an address. If it has changed since the operator read the
/// state, the transaction fails and the operator decides again.
pub fn services_turn_key(cluster: &ClusterName) -> String {
    format!("{}turn", services_prefix(cluster))
}

pub fn encode_service_addresses(ips: &[IpAddr]) -> Vec<u8> {
    Writer::document(|w| w.name("ips").array(ips, |w, ip| w.quoted(ip)))
}

/// Decodes addresses. Unknown members, which a later version may add, are ignored.
///
/// # Errors
/// The value is not a JSON object, or an address is invalid.
pub fn decode_service_addresses(key: &str, value: &[u8]) -> Result<Vec<IpAddr>, DecodeError> {
    let mut ips = Vec::new();
    let read = parse(value, |r| {
        r.object(|r, name| match field_name(name, &["ips"]) {
            Some(_) => r.array(|r| r.ip().map(|ip| ips.extend(ip))),
            None => r.skip(),
        })
    });
    read.map_err(|fault| fault.of(key))?;
    Ok(ips)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_stand_under_their_service() {
        let (east, web) = ("east".parse().unwrap(), "shop/web".parse().unwrap());
        assert_eq!(service_addresses_key(&east, &web), "causeway/v1/east/services/addresses/shop/web");
        assert_eq!(services_turn_key(&east), "causeway/v1/east/services/turn");
    }

    #[test]
    fn addresses_are_a_json_object_that_may_grow() {
        fn check(value: &str, expect: &str) {
            let got = match decode_service_addresses("k", value.as_bytes()) {
                Ok(ips) => String::from_utf8(encode_service_addresses(&ips)).unwrap(),
                Err(error) => error.to_string(),
            };
            assert_eq!(got, expect, "{value}");
        }
        check(r#"{"ips":["172.30.201.7","fd5e::7"]}"#, r#"{"ips":["172.30.201.7","fd5e::7"]}"#);
        check(r#"{"since":{"release":2},"ips":["172.30.201.7"]}"#, r#"{"ips":["172.30.201.7"]}"#);
        check("{}", r#"{"ips":[]}"#);
        check(r#"{"ips":["web"]}"#, r#"k: ips[0]: "web" is not an IP address"#);
        check("172.30.201.7", "k: expected an object");
    }
}
