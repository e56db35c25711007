//! Serves `/fqdn/cache`.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::sync::Arc;

use axum::Json;
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use dns::Lookup;
use model::{NamePattern, Prefix};

use super::{Failure, Shared};

type Parameters = BTreeMap<String, String>;

pub(super) async fn list(
    State(shared): State<Arc<Shared>>,
    endpoint: Option<Path<u16>>,
    Query(query): Query<Parameters>,
) -> Result<Json<Vec<api::DnsLookup>>, Failure> {
    let (pattern, cidr) = (parse::<NamePattern>(&query, "matchpattern")?, parse::<Prefix>(&query, "cidr")?);
    let wanted = parse::<String>(&query, "source")?;
    if let Some(other) = wanted.as_ref().filter(|source| !["lookup", "connection"].contains(&source.as_str())) {
        return Err(Failure::new(
            StatusCode::BAD_REQUEST,
            format!("source: {other:?} is neither lookup nor connection"),
        ));
    }
    let mut lookups = shared.names.lookups();
    lookups.retain(|lookup| {
        endpoint.as_ref().is_none_or(|Path(id)| *id == lookup.endpoint.0)
            && pattern.as_ref().is_none_or(|pattern| pattern.matches(&lookup.name))
            && cidr.is_none_or(|cidr| cidr.contains(lookup.address))
            && wanted.as_ref().is_none_or(|wanted| wanted == source(lookup))
    });
    // The addresses of one answer make one entry.
    let answer =
        |lookup: &Lookup| (lookup.endpoint, Arc::clone(&lookup.name), lookup.at_secs, lookup.ttl_secs, source(lookup));
    lookups.sort_by_key(answer);
    Ok(Json(lookups.chunk_by(|one, other| answer(one) == answer(other)).map(entry).collect()))
}

pub(super) async fn clean(
    State(shared): State<Arc<Shared>>,
    Query(query): Query<Parameters>,
) -> Result<Json<usize>, Failure> {
    Ok(Json(shared.names.forget(parse(&query, "matchpattern")?.as_ref())))
}

/// An empty value is none, as Cilium's clients send it.
fn parse<T: FromStr<Err: std::fmt::Display>>(query: &Parameters, name: &str) -> Result<Option<T>, Failure> {
    let value = query.get(name).filter(|text| !text.is_empty()).map(|text| text.parse()).transpose();
    value.map_err(|error| Failure::new(StatusCode::BAD_REQUEST, format!("{name}: {error}")))
}

fn source(lookup: &Lookup) -> &'static str {
    if lookup.state == dns::State::InUse { "connection" } else { "lookup" }
}

fn entry(answer: &[Lookup]) -> api::DnsLookup {
    let first = &answer[0];
    let time = |secs: u64| jiff::Timestamp::from_second(secs.cast_signed()).unwrap_or_default().to_string();
    api::DnsLookup {
        endpoint_id: first.endpoint.0,
        source: source(first).to_owned(),
        fqdn: first.name.to_string(),
        ips: answer.iter().map(|lookup| lookup.address.to_string()).collect(),
        ttl: first.ttl_secs,
        lookup_time: time(first.at_secs),
        expiration_time: time(first.at_secs + u64::from(first.ttl_secs)),
    }
}
