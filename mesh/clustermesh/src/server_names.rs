//! Binds the certificate of a server to the cluster that a client file is for.
//!
//! TLS checks that the certificate is valid for the endpoint's host. Where clusters share an authority, that says little: any
//! of them has a certificate for `*.mesh.cilium.io`. A certificate for `NAME.mesh.cilium.io` is that of one cluster.

use model::ClusterName;

use crate::Strictness;

/// The domain below which Cilium's chart names clusters.
const DOMAIN: &str = ".mesh.cilium.io";

/// Why a server with these names must not speak for `remote`. Our own cluster's server may: it has the mirror's copies.
pub(crate) fn refusal(names: &[String], remote: &ClusterName, own: &ClusterName, check: Strictness) -> Option<String> {
    let clusters: Vec<&str> = names.iter().filter_map(|name| name.strip_suffix(DOMAIN)).collect();
    let is_named = |cluster: &str| clusters.iter().any(|name| name.eq_ignore_ascii_case(cluster));
    if check == Strictness::Off || is_named(remote.as_str()) || is_named(own.as_str()) {
        return None;
    }
    match clusters.first().filter(|_| !is_named("*")) {
        Some(other) => Some(format!(
            "the server's certificate is that of cluster {other}, not of {remote}: correct the endpoint in the client file, \
             or set --clustermesh-check-certificates=off"
        )),
        None => (check == Strictness::Strict).then(|| {
            format!(
                "the server's certificate does not name cluster {remote}: have it issued for {remote}{DOMAIN}, or set \
                 --clustermesh-check-certificates=on"
            )
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_of_ciliums_chart_is_refused_only_by_the_strict_check() {
        let check = |names: &str, expected: [bool; 3]| {
            let names: Vec<String> = names.split(' ').map(str::to_owned).collect();
            let (west, east) = ("west".parse().unwrap(), "east".parse().unwrap());
            let levels = [Strictness::Off, Strictness::On, Strictness::Strict];
            assert_eq!(levels.map(|level| refusal(&names, &west, &east, level).is_none()), expected, "{names:?}");
        };
        check("clustermesh-apiserver.cilium.io *.mesh.cilium.io 127.0.0.1", [true, true, false]);
        check("192.0.2.1", [true, true, false]);
        check("*.mesh.cilium.io West.mesh.cilium.io", [true, true, true]);
        check("east.mesh.cilium.io", [true, true, true]);
        check("*.mesh.cilium.io north.mesh.cilium.io", [true, true, false]);
        check("192.0.2.1 north.mesh.cilium.io", [true, false, false]);
    }
}
