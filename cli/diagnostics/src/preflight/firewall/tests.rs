use super::*;

const PACKET: Packet<'static> = Packet { port: 8472, device: Some("eth0") };

/// Where a packet is dropped under rules in iptables' form.
fn iptables(rules: &str) -> String {
    let drops = drops(&parse_iptables(rules, PACKET));
    let show = |place: &Dropped| match &place.rule {
        Some((rule, remove)) => format!("{} {}: {rule}; {remove}", place.table, place.chain),
        None => format!("{} {}: policy", place.table, place.chain),
    };
    drops.iter().map(show).collect::<Vec<_>>().join("\n")
}

/// The same for one chain `input` of table `inet filter` with these statements a rule, as nft prints them.
fn nft(policy: &str, rules: &[&str]) -> String {
    let chain = |name: &str, hook: &str| {
        format!(r#"{{"chain": {{"family": "inet", "table": "filter", "name": "{name}"{hook}, "policy": "{policy}"}}}}"#)
    };
    let mut objects = vec![chain("input", r#", "hook": "input""#), chain("more", "")];
    for (at, rule) in rules.iter().enumerate() {
        let (of, rule) = rule.strip_prefix("more: ").map_or(("input", *rule), |rule| ("more", rule));
        let place = format!(r#""family": "inet", "table": "filter", "chain": "{of}", "handle": {at}"#);
        objects.push(format!(r#"{{"rule": {{{place}, "expr": [{rule}]}}}}"#));
    }
    let text = format!(r#"{{"nftables": [{{"metainfo": {{}}}}, {}]}}"#, objects.join(","));
    match drops(&parse_nft(&text, PACKET).expect("nft's form")).first() {
        None => "passes".to_owned(),
        Some(place) => place.rule.as_ref().map_or("policy".to_owned(), |(_, remove)| remove.clone()),
    }
}

const DROP: &str = r#"{"drop": null}"#;
const ACCEPT: &str = r#"{"accept": null}"#;

fn rule(left: &str, right: &str, verdict: &str) -> String {
    format!(r#"{{"match": {{"op": "==", "left": {left}, "right": {right}}}}}, {{"counter": {{}}}}, {verdict}"#)
}

const DPORT: &str = r#"{"payload": {"protocol": "udp", "field": "dport"}}"#;
const SADDR: &str = r#"{"payload": {"protocol": "ip", "field": "saddr"}}"#;
const STATE: &str = r#"{"ct": {"key": "state"}}"#;

#[test]
fn nft_rule_that_drops_the_port_is_named() {
    let removes = "nft delete rule inet filter input handle 0";
    assert_eq!(nft("accept", &[&rule(DPORT, "8472", DROP)]), removes);
    assert_eq!(nft("accept", &[&rule(DPORT, r#"{"set": [53, {"range": [8000, 9000]}]}"#, DROP)]), removes);
    assert_eq!(nft("accept", &[&rule(DPORT, "53", DROP)]), "passes");
    let tcp = r#"{"payload": {"protocol": "tcp", "field": "dport"}}"#;
    assert_eq!(nft("accept", &[&rule(tcp, "8472", DROP)]), "passes");
}

#[test]
fn nft_policy_drops_what_no_rule_accepts() {
    let usual = rule(STATE, r#"{"set": ["established", "related"]}"#, ACCEPT);
    let lo = rule(r#"{"meta": {"key": "iifname"}}"#, r#""lo""#, ACCEPT);
    assert_eq!(nft("drop", &[&usual, &lo]), "policy");
    assert_eq!(nft("drop", &[&usual, &lo, &rule(DPORT, "8472", ACCEPT)]), "passes");
    let map = r#"{"vmap": {"key": {"ct": {"key": "state"}}, "data": {"set": [["established", {"accept": null}]]}}}"#;
    assert_eq!(nft("drop", &[map]), "policy");
}

/// A firewall that lets the cluster's own network in was nearly reported as closed.
#[test]
fn what_may_be_accepted_is_not_reported() {
    let network = r#"{"prefix": {"addr": "10.0.0.0", "len": 8}}"#;
    assert_eq!(nft("drop", &[&rule(SADDR, network, ACCEPT)]), "passes");
    assert_eq!(nft("accept", &[&rule(SADDR, network, DROP)]), "passes");
    assert_eq!(nft("drop", &[&rule(SADDR, network, DROP)]), "policy");
    assert_eq!(nft("drop", &[&rule(DPORT, r#""@open""#, ACCEPT)]), "passes");
}

#[test]
fn jumps_are_followed() {
    let jump = r#"{"jump": {"target": "more"}}"#;
    let more = format!("more: {}", rule(DPORT, "8472", ACCEPT));
    assert_eq!(nft("drop", &[jump, &more]), "passes");
    assert_eq!(nft("accept", &[jump, "more: {\"return\": null}"]), "passes");
    assert_eq!(nft("accept", &[jump, &format!("more: {DROP}")]), "nft delete rule inet filter more handle 1");
    assert_eq!(nft("accept", &[r#"{"jump": {"target": "more"}}"#, &format!("more: {jump}")]), "passes", "a loop ends");
}

#[test]
fn iptables_rules_and_policies_are_read() {
    let filter = |policy: &str, rules: &str| {
        iptables(&format!("*filter\n:INPUT {policy} [0:0]\n:open - [0:0]\n{rules}\nCOMMIT\n"))
    };
    assert_eq!(
        filter("ACCEPT", "-A INPUT -p udp -m udp --dport 8472 -j DROP"),
        "ip filter INPUT: rule \"-A INPUT -p udp -m udp --dport 8472 -j DROP\"; \
         iptables -t filter -D INPUT -p udp -m udp --dport 8472 -j DROP"
    );
    let usual = "-A INPUT -i lo -j ACCEPT\n-A INPUT -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT";
    assert_eq!(filter("DROP", usual), "ip filter INPUT: policy");
    let open =
        "-A INPUT -j open\n-A open -p udp -m multiport --dports 53,8000:9000 -m comment --comment \"a -j b\" -j ACCEPT";
    assert_eq!(filter("DROP", open), "");
    assert_eq!(filter("DROP", "-A INPUT -s 10.0.0.0/8 -j ACCEPT"), "");
    assert_eq!(filter("ACCEPT", "-A INPUT ! -p udp -j DROP"), "");
    assert_eq!(filter("ACCEPT", "-A INPUT ! -i eth0 -j DROP"), "");
    assert_eq!(filter("DROP", "-A INPUT -p udp -j LOG --log-prefix \"in \""), "ip filter INPUT: policy");
}
