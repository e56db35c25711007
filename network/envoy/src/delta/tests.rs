use serde_json::json;

use super::*;

fn ask(kind: Kind) -> DeltaRequest {
    DeltaRequest { type_url: kind.url(), ..DeltaRequest::default() }
}

/// The names that are sent, and with a minus those that are removed.
fn sent(responses: &[DeltaResponse]) -> Vec<String> {
    let names = responses.iter().flat_map(|response| {
        let removed = response.removed.iter().map(|name| format!("-{name}"));
        response.resources.iter().map(|resource| resource.name.clone()).chain(removed)
    });
    names.collect()
}

#[test]
fn an_envoy_keeps_what_it_has_until_all_is_known() {
    let (mut delta, kept) = (Delta::default(), Resource::new(Kind::Listener, "kept", json!({})));
    let initial_versions = [("kept".to_owned(), kept.version.clone()), ("old".to_owned(), "1".to_owned())].into();
    delta.handle(DeltaRequest { initial_versions, ..ask(Kind::Listener) });
    let first = delta.responses();
    assert!(first.len() == 1 && sent(&first).is_empty(), "it starts only after an answer");
    delta.upsert(kept);
    assert!(delta.responses().is_empty() && delta.is_settled());
    delta.complete();
    assert_eq!(sent(&delta.responses()), ["-old"]);
}

#[test]
fn a_route_changes_between_the_coming_of_its_cluster_and_the_going_of_the_old_one() {
    let mut delta = Delta::default();
    let subscribe = |kind, name: &str| DeltaRequest { subscribe: vec![name.to_owned()], ..ask(kind) };
    delta.complete();
    delta.handle(ask(Kind::Cluster));
    delta.handle(subscribe(Kind::Routes, "config/routes"));
    delta.upsert(Resource::new(Kind::Cluster, "config/old", json!({})));
    delta.responses();
    delta.delete(&Key(Kind::Cluster, "config/old".to_owned()));
    for (kind, name) in
        [(Kind::Routes, "config/routes"), (Kind::Cluster, "config/new"), (Kind::Endpoints, "config/new/1")]
    {
        delta.upsert(Resource::new(kind, name, json!({})));
    }
    assert_eq!(sent(&delta.responses()), ["config/new"]);
    delta.handle(subscribe(Kind::Endpoints, "config/new/1"));
    assert_eq!(sent(&delta.responses()), ["config/new/1", "config/routes", "-config/old"]);
}

#[test]
fn a_cluster_whose_refusal_cannot_arrive_is_removed_and_holds_nothing_back() {
    let mut delta = Delta::default();
    delta.complete();
    delta.handle(ask(Kind::Listener));
    for (kind, name) in
        [(Kind::Listener, "config/other"), (Kind::Cluster, "config/bad"), (Kind::Endpoints, "config/bad/1")]
    {
        delta.upsert(Resource::new(kind, name, json!({})));
    }
    let mut responses = delta.responses();
    assert_eq!(sent(&responses), ["config/bad"]);
    delta.handle(DeltaRequest { nonce: responses.pop().unwrap().nonce, ..ask(Kind::Listener) });
    assert_eq!(sent(&delta.responses()), ["-config/bad", "config/other"]);
    let refusal = Some(pb::Refusal { message: "no prime".into() });
    delta.handle(DeltaRequest { nonce: responses.remove(0).nonce, refusal, ..ask(Kind::Cluster) });
    assert!(delta.refusals().values().eq(["no prime"]) && delta.responses().is_empty());
}

#[test]
fn a_listener_gets_the_port_that_another_gives_up() {
    let mut delta = Delta::default();
    let listener = |name| Resource::new(Kind::Listener, name, json!({}));
    delta.complete();
    delta.handle(ask(Kind::Listener));
    delta.upsert(listener("config/z"));
    delta.responses();
    delta.upsert(listener("config/a"));
    let nonce = delta.responses().remove(0).nonce;
    let refusal = Some(pb::Refusal { message: "'config/a' has duplicate address '0.0.0.0:80'".into() });
    delta.handle(DeltaRequest { nonce, refusal, ..ask(Kind::Listener) });
    assert!(delta.responses().is_empty() && delta.lacks_ports());

    delta.delete(&listener("config/z").key);
    delta.upsert(listener("config/b"));
    let mut responses = delta.responses();
    assert_eq!(sent(&responses), ["-config/z", "config/b", "config/a"]);
    delta.handle(DeltaRequest { nonce: responses.remove(2).nonce, ..ask(Kind::Listener) });
    assert!(delta.refusals().is_empty());
}

#[test]
fn refused_routes_are_replaced_by_closed_ones() {
    let mut delta = Delta::default();
    delta.upsert(Resource::new(Kind::Routes, "a", json!({})));
    assert!(delta.responses().is_empty() && !delta.is_settled(), "Envoy has not asked yet");
    delta.handle(DeltaRequest { subscribe: vec!["a".to_owned()], ..ask(Kind::Routes) });
    let nonce = delta.responses().remove(0).nonce;
    delta.handle(DeltaRequest {
        nonce,
        refusal: Some(pb::Refusal { message: b"cut within \xc3"[..].into() }),
        ..ask(Kind::Routes)
    });
    let closed = delta.responses().remove(0);
    assert_eq!((&closed.resources[0].version, delta.refusals().len()), (&closed_routes("a").version, 1));
    delta.handle(DeltaRequest { nonce: closed.nonce, ..ask(Kind::Routes) });
    assert!(delta.responses().is_empty() && delta.is_settled());
    delta.upsert(Resource::new(Kind::Routes, "a", json!({"validate_clusters": false})));
    assert!(delta.refusals().is_empty() && sent(&delta.responses()) == ["a"]);
}
