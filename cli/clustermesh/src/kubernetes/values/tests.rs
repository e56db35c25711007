use certificates::authority::Authority;

use super::*;

fn access(host: &str) -> Access {
    Access { hosts: vec![host.to_owned()], port: 32379 }
}

#[test]
fn clusters_keep_their_form_and_what_the_user_wrote() {
    let tls = json!({"cert": "Y2VydA==", "key": "a2V5"});
    let list = json!([{"name": "north", "ips": ["192.0.2.3"]}, {"name": "west", "address": "old", "tls": tls}]);
    let map = json!({"north": {"ips": ["192.0.2.3"]}, "west": {"address": "old", "enabled": false, "tls": tls}});
    for (clusters, west, north) in [(list, "/1", "/0"), (map, "/west", "/north")] {
        let mut values = json!({"debug": {"enabled": true}, "clustermesh": {"config": {"clusters": clusters}}});
        add_cluster(&mut values, "west", &access("192.0.2.2"));
        let entry = |values: &Value, at: &str| values.pointer(&format!("{CLUSTERS}{at}")).cloned().unwrap_or_default();
        let found = entry(&values, west);
        assert_eq!((&found["ips"], &found["port"], &found["tls"]), (&json!(["192.0.2.2"]), &json!(32379), &tls));
        assert!(found["address"].is_null() && found["enabled"].is_null() && values["debug"]["enabled"] == true);
        assert!(!of_mesh(&values).to_string().contains("a2V5"), "a private key is printed");
        assert!(remove_cluster(&mut values, "west") && !remove_cluster(&mut values, "west"));
        assert_eq!(entry(&values, north)["ips"][0], "192.0.2.3");
    }
    let mut values = json!({});
    add_cluster(&mut values, "west", &access("2001:db8::2"));
    assert_eq!(values.pointer(CLUSTERS), Some(&json!([{"name": "west", "ips": ["2001:db8::2"], "port": 32379}])));
    assert_eq!(access("2001:db8::2").addresses(), ["[2001:db8::2]:32379"]);
}

/// Another method would delete the Secrets of the first one, and with them the authority.
#[test]
fn enable_chooses_how_certificates_are_issued_only_where_nobody_has() {
    let method = |mut values: Value| {
        enable(&mut values);
        assert!(values["clustermesh"]["useAPIServer"] == true && values["clustermesh"]["config"]["enabled"] == true);
        values["clustermesh"]["apiserver"]["tls"]["auto"]["method"].take()
    };
    let auto = |auto: Value| json!({"clustermesh": {"apiserver": {"tls": {"auto": auto}}}});
    assert_eq!(method(json!({})), "cronJob");
    assert_eq!(method(auto(json!({"method": "certmanager"}))), "certmanager");
    assert_eq!(method(auto(json!({"enabled": false}))), Value::Null);
    assert_eq!(method(json!({"clustermesh": {"config": {"enabled": true}}})), Value::Null);
}

#[test]
fn an_authority_is_trusted_as_long_as_a_cluster_has_it() {
    let create = |name| Details::first(&Authority::create(name).unwrap().1.certificate).unwrap();
    let [users, old, new] = ["the user's", "old", "new"].map(create);
    let mut values = json!({"tls": {"caBundle": {"enabled": true, "content": users.pem().trim_end()}}});
    let mut set = |cluster, authority| {
        set_authority(&mut values, cluster, authority);
        bundle(&values).iter().map(|one| one.common_name.as_str()).collect::<Vec<_>>().join(", ")
    };
    set("west", Some(&old));
    assert_eq!(set("west-2", Some(&old)), "the user's, old, old");
    assert_eq!(set("west", Some(&new)), "the user's, new, old");
    assert_eq!(set("west-2", None), "the user's, new");
    disable(&mut values);
    assert_eq!(bundle(&values), [users]);

    let mut values = json!({});
    [Some(&new), None].into_iter().for_each(|authority| set_authority(&mut values, "west", authority));
    assert!(bundle(&values).is_empty() && !has_own_bundle(&values));
}
