use proptest::prelude::*;

use super::*;
use crate::json::{self, Unknown};
use crate::pb::Described;

/// Each flow has its name as its UUID.
const FLOWS: &str = r#"
{"uuid":"syn","verdict":"FORWARDED","node_name":"east/one","node_labels":["zone=a","rack=7"],"is_reply":false,
 "IP":{"source":"10.0.0.1","destination":"10.1.0.2","ipVersion":"IPv4"},"traffic_direction":"EGRESS",
 "l4":{"TCP":{"source_port":40000,"destination_port":80,"flags":{"SYN":true}}},"event_type":{"type":4,"sub_type":4},
 "source":{"identity":300,"cluster_name":"east","namespace":"shop","pod_name":"web-1","labels":["k8s:app=web"],
   "workloads":[{"name":"web","kind":"Deployment"}]},
 "destination":{"identity":400,"cluster_name":"west","namespace":"default","pod_name":"db-0","labels":["k8s:app=db"]},
 "destination_service":{"name":"db","namespace":"default"},"interface":{"index":3,"name":"lxc1"}}
{"uuid":"drop","verdict":"DROPPED","drop_reason_desc":"POLICY_DENIED","node_name":"two","event_type":{"type":1,"sub_type":133},
 "IP":{"source":"fd00::1","source_xlated":"2001:db8::9","destination":"2001:db8::1","ipVersion":"IPv6"},"l4":{"ICMPv6":{"type":128}},
 "destination":{"identity":10,"labels":["reserved:world-ipv6"]},"destination_names":["a.b.example.com"]}
{"uuid":"dns","verdict":"FORWARDED","is_reply":true,"event_type":{"type":129},"l4":{"UDP":{"source_port":53}},
 "l7":{"dns":{"query":"example.com."}}}
{"uuid":"http","verdict":"FORWARDED","event_type":{"type":129},"trace_context":{"parent":{"trace_id":"t"}},
 "l7":{"http":{"code":503,"method":"GET","url":"http://web/a/7?x=b","headers":[{"key":"k","value":"v"}]}}}
"#;

fn many<M: Described>(text: &str) -> Vec<M> {
    json::read_many(text).unwrap()
}

fn passing(allowing: &str, denying: &str) -> String {
    match Filters::new(&many(allowing), &many(denying)) {
        Ok(filters) => {
            let passing = many::<Flow>(FLOWS).into_iter().filter(|flow| filters.pass(flow));
            passing.map(|flow| flow.uuid).collect::<Vec<_>>().join(" ")
        }
        Err(error) => error.to_string(),
    }
}

#[test]
fn each_field_chooses_its_flows() {
    let cases = r#"
        "uuid":["dns","http"] => dns http
        "verdict":["DROPPED"] => drop
        "drop_reason_desc":["POLICY_DENIED"] => drop
        "event_type":[{"type":129}] => dns http
        "event_type":[{"type":4,"match_sub_type":true}] =>
        "event_type":[{"match_sub_type":true,"sub_type":133}] => drop
        "reply":[false] => syn drop
        "reply":[true] => dns
        "traffic_direction":["EGRESS"] => syn
        "interface":[{"name":"lxc1"}] => syn
        "interface":[{"name":"lxc1","index":4}] =>
        "node_name":["o*"] => syn
        "node_name":["default/"] => drop
        "node_labels":["zone in (a, b),rack>6,rack<8"] => syn
        "source_identity":[300] => syn
        "destination_identity":[0,10] => drop
        "source_pod":["shop/we"] => syn
        "source_pod":["web-1"] =>
        "destination_pod":["db"] => syn
        "source_pod":["/"] => syn
        "destination_service":["default/"] => syn
        "source_service":["default/"] =>
        "source_workload":[{"kind":"Deployment"}] => syn
        "destination_workload":[{"name":"web"}] =>
        "source_cluster_name":["east"],"destination_cluster_name":["west"] => syn
        "source_label":["app=web"] => syn
        "source_label":["reserved:app=web"] =>
        "source_label":["!k8s:app"] => drop dns http
        "destination_label":["app!=db,app notin (x)"] => drop dns http
        "destination_label":["reserved:world-ipv6"] => drop
        "destination_fqdn":["*.Example.com."] => drop
        "source_fqdn":["*"] =>
        "source_ip":["10.0.0.0/24","fd00:0::1"] => syn drop
        "destination_ip":["10.1.0.2"] => syn
        "source_ip_xlated":["2001:db8::/32"] => drop
        "ip_version":["IP_NOT_USED"] => dns http
        "encrypted":[true] =>
        "ip_trace_id":["1"] =>
        "source_port":["53"] => dns
        "destination_port":["80"] => syn
        "protocol":["icmp","Dns"] => drop dns
        "protocol":["icmpv4","tcp","http"] => syn http
        "tcp_flags":[{"SYN":true,"ACK":true}] =>
        "tcp_flags":[{"FIN":true},{"SYN":true}] => syn
        "dns_query":["^example"] => dns
        "http_status_code":["5+"],"http_method":["get"],"http_header":[{"key":"k","value":"v"}] => http
        "http_status_code":["51+","404"] =>
        "http_path":["^/a/\\d+$"],"http_url":["x=b"],"trace_id":["t"] => http"#;
    for (filter, expected) in cases.lines().filter_map(|line| line.rsplit_once("=>")) {
        assert_eq!(passing(&format!("{{{filter}}}"), ""), expected.trim(), "{filter}");
    }
}

#[test]
fn one_filter_must_allow_and_none_deny() {
    assert_eq!(passing("", ""), "syn drop dns http");
    assert_eq!(
        passing(r#"{"verdict":["DROPPED"]} {"event_type":[{"type":129}]}"#, r#"{"protocol":["dns"]}"#),
        "drop http"
    );
}

#[test]
fn values_that_can_never_match_are_refused() {
    let cases = r#"
        "source_port":["http"] => source_port is invalid: "http" is no number from 0 to 65535
        "source_ip":["10.0.0"] => "10.0.0" is no address
        "source_pod":["east/shop/web"] => is not NAME, NAMESPACE/NAME or NAMESPACE/
        "source_label":["app in web"] => is no selector
        "source_label":["a,,b"] => is no selector
        "protocol":["quic"] => "quic" is none of ICMP
        "node_name":["a/b/c"] => "b/c" is no name
        "http_status_code":["6+"] => is no HTTP status
        "http_method":["GET"],"event_type":[{"type":1}] => only events of the type l7
        "dns_query":["("] => unclosed group
        "dns_query":["(a{1000}){1000}"] => exceeds size limit
        "experimental":{"cel_expression":["true"]} => CEL is not supported"#;
    for (filter, expected) in cases.lines().filter_map(|line| line.rsplit_once("=>")) {
        let said = passing(&format!("{{{filter}}}"), "");
        assert!(said.contains(expected.trim()), "{filter}: {said}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_filter_and_its_negation_split_the_flows(
        field in "source_label|source_pod|node_name|source_ip|destination_fqdn|http_status_code",
        value in "(app|web|k8s:|in|notin|[-=!<>(), /*.+0-9é]){0,8}",
    ) {
        let filter = [json::read(serde_json::json!({ field: [value] }), Unknown::Refuse).unwrap()];
        if let (Ok(with), Ok(without)) = (Filters::new(&filter, &[]), Filters::new(&[], &filter)) {
            prop_assert!(many(FLOWS).iter().all(|flow| with.pass(flow) != without.pass(flow)));
        }
    }
}
