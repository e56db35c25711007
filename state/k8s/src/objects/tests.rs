//! Objects that an API server has accepted.

use serde_json::json;

use super::*;

fn verdict(version: &str, kind: &str, mut object: Value) -> Verdict {
    (object["apiVersion"], object["kind"]) = (version.into(), kind.into());
    object["metadata"]["name"] = "web".into();
    parse(&Document::of_api(object), &ParseOptions::new("east")).1
}

/// A condition without a time froze its Service.
#[test]
fn a_field_that_is_not_used_refuses_no_object_and_raises_no_alarm() {
    let status = json!({"conditions": [{"type": "X", "status": "True", "lastTransitionTime": null}], "phase": 7});
    let labels = json!({"labels": {model::SERVICE_NAME: "web"}, "newer": 1});
    let newer = json!({"newer": true});
    for (version, kind, mut object) in [
        ("v1", "Service", json!({"spec": {"ports": [{"port": 80, "newer": 1}], "newer": 1}})),
        ("v1", "Namespace", json!({"spec": {"finalizers": 7}})),
        ("v1", "Node", json!({"spec": {"taints": 7}})),
        ("v1", "Pod", json!({"spec": {"containers": [newer], "newer": 1}})),
        ("cilium.io/v2", "CiliumNode", json!({"spec": {"addresses": null, "ipam": {"podCIDRs": null}}})),
        ("cilium.io/v2", "CiliumCIDRGroup", json!({"spec": {"externalCIDRs": []}})),
        ("networking.k8s.io/v1", "NetworkPolicy", json!({"spec": {"podSelector": {}, "ingress": null}})),
        ("multicluster.x-k8s.io/v1beta1", "ServiceExport", json!({"spec": {"exportedLabels": null}})),
        ("multicluster.x-k8s.io/v1beta1", "ServiceImport", json!({"spec": {"ips": null, "ports": null}})),
    ] {
        object["status"] = status.clone();
        let verdict = verdict(version, kind, object);
        assert!(matches!(&verdict, Verdict::Taken(_, remarks) if remarks.is_empty()), "{kind}: {verdict:?}");
    }
    let endpoint = json!({"addresses": ["10.0.0.1"], "newer": 1});
    let slice = json!({"metadata": labels, "addressType": "IPv4", "endpoints": [endpoint], "ports": null});
    let verdict = verdict("discovery.k8s.io/v1", "EndpointSlice", slice);
    assert!(matches!(&verdict, Verdict::Taken(_, remarks) if remarks.is_empty()), "{verdict:?}");
}

#[test]
fn a_slice_of_no_service_is_skipped_and_a_draining_endpoint_serves_unless_it_says_otherwise() {
    let slice = |labels| {
        let endpoint = json!({"addresses": ["10.0.0.1"], "conditions": {"ready": false, "terminating": true}});
        let slice = json!({
            "metadata": {"labels": labels}, "addressType": "IPv4", "endpoints": [endpoint], "ports": [{"port": 80}],
        });
        verdict("discovery.k8s.io/v1", "EndpointSlice", slice)
    };
    assert_eq!(slice(json!({})), Verdict::NotOurs);
    assert_eq!(slice(json!({model::SERVICE_NAME: ""})), Verdict::NotOurs);
    let Verdict::Taken(object, _) = slice(json!({model::SERVICE_NAME: "web"})) else { panic!("refused") };
    let Object::Slice(set, _) = *object else { panic!("{object:?}") };
    assert_eq!(set.backends[0].state, model::BackendState::Terminating);
}
