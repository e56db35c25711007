//! What Envoy's messages demand of their fields: that some are there, and the bounds of numbers.
//!
//! Envoy checks these rules for most extensions when it loads them. For some it only relies on them, and aborts at the first request.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use prost_reflect::{DynamicMessage, FieldDescriptor, MessageDescriptor};
use serde_json::Value;

use crate::Fields;
use crate::allowed::number;

enum Demand {
    OneOf(Vec<String>),
    Number { field: String, bound: Bound, limit: f64, when_absent: Option<f64> },
}

#[derive(Clone, Copy)]
enum Bound {
    Above,
    AtLeast,
    Below,
    AtMost,
}

/// By the full name of a message.
static DEMANDS: LazyLock<BTreeMap<String, Vec<Demand>>> = LazyLock::new(|| {
    let of_envoy = crate::kind::all_messages().filter(|message| message.package_name().starts_with("envoy."));
    of_envoy.map(|message| (message.full_name().to_owned(), demands_of(&message))).collect()
});

pub(crate) fn check(message: &str, package: &str, fields: &Fields) -> Result<(), String> {
    for demand in DEMANDS.get(&format!("{package}.{message}")).into_iter().flatten() {
        match demand {
            Demand::OneOf(names) if names.iter().any(|name| fields.contains_key(name)) => {}
            Demand::OneOf(names) => return Err(format!("Envoy needs {}", names.join(" or "))),
            Demand::Number { field, bound, limit, when_absent } => {
                let given = fields.get(field).map_or(*when_absent, number);
                if given.is_some_and(|given| !bound.admits(given, *limit)) {
                    return Err(format!("{field} must be {} {limit}", bound.words()));
                }
            }
        }
    }
    Ok(())
}

fn demands_of(message: &MessageDescriptor) -> Vec<Demand> {
    let mut demands = undeclared(message.name());
    // The agent sets the sources of configuration.
    if message.name() == "ConfigSource" {
        return demands;
    }
    let required = message.oneofs().filter(|oneof| option(&oneof.options(), "validate.required") == true);
    demands.extend(required.map(|oneof| Demand::OneOf(oneof.fields().map(|it| it.name().to_owned()).collect())));
    let single =
        message.fields().filter(|field| !field.is_list() && !field.is_map() && field.name() != "config_source");
    demands.extend(single.flat_map(|field| demands_on(&field)));
    demands
}

/// The rules of a field are below the name of its type, such as `uint32`, `duration` or `message`.
fn demands_on(field: &FieldDescriptor) -> Vec<Demand> {
    let name = field.name().to_owned();
    let by_type = option(&field.options(), "validate.rules");
    let mut demands = Vec::new();
    for rules in by_type.as_object().into_iter().flat_map(Fields::values).filter(|it| it["ignoreEmpty"] != true) {
        if rules["required"] == true && field.containing_oneof().is_none() {
            demands.push(Demand::OneOf(vec![name.clone()]));
        }
        let when_absent = (!field.supports_presence()).then_some(0.0);
        for (key, bound) in
            [("gt", Bound::Above), ("gte", Bound::AtLeast), ("lt", Bound::Below), ("lte", Bound::AtMost)]
        {
            let demand = |limit| Demand::Number { field: name.clone(), bound, limit, when_absent };
            demands.extend(number(&rules[key]).map(demand));
        }
    }
    demands
}

/// Envoy 1.40 aborts without these.
fn undeclared(message: &str) -> Vec<Demand> {
    match message {
        "ExtAuthz" => vec![Demand::OneOf(vec!["grpc_service".to_owned(), "http_service".to_owned()])],
        "MaglevLbConfig" => {
            vec![Demand::Number { field: "table_size".to_owned(), bound: Bound::Above, limit: 1.0, when_absent: None }]
        }
        _ => Vec::new(),
    }
}

/// Null if it is not set.
fn option(options: &DynamicMessage, name: &str) -> Value {
    match options.extensions().find(|(extension, _)| extension.full_name() == name) {
        Some((_, prost_reflect::Value::Bool(is_set))) => (*is_set).into(),
        Some((_, prost_reflect::Value::Message(rules))) => serde_json::to_value(rules).unwrap_or_default(),
        _ => Value::Null,
    }
}

impl Bound {
    fn admits(self, given: f64, limit: f64) -> bool {
        match self {
            Self::Above => given > limit,
            Self::AtLeast => given >= limit,
            Self::Below => given < limit,
            Self::AtMost => given <= limit,
        }
    }

    fn words(self) -> &'static str {
        match self {
            Self::Above => "above",
            Self::AtLeast => "at least",
            Self::Below => "below",
            Self::AtMost => "at most",
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::{check_allowed, typed};

    #[test]
    fn what_would_abort_envoy_is_refused() {
        let priorities = "extensions.retry.priority.previous_priorities.v3.PreviousPrioritiesConfig";
        for (message, fields, refusal) in [
            (priorities, json!({"update_frequency": 2}), ""),
            (priorities, json!({"update_frequency": 0}), "update_frequency must be above 0"),
            (priorities, json!({}), "update_frequency must be above 0"),
            ("extensions.filters.http.ext_authz.v3.ExtAuthz", json!({}), "Envoy needs grpc_service or http_service"),
            ("extensions.filters.http.buffer.v3.Buffer", json!({}), "Envoy needs max_request_bytes"),
            ("extensions.filters.http.buffer.v3.BufferPerRoute", json!({}), "Envoy needs disabled or buffer"),
            ("config.cluster.v3.Cluster", json!({"maglev_lb_config": {"table_size": 1}}), "table_size must be above 1"),
            ("config.cluster.v3.Cluster", json!({"connect_timeout": "0s"}), "connect_timeout must be above 0"),
        ] {
            let found = check_allowed(&[typed(message, fields)]).err().map(|invalid| invalid.rule);
            assert_eq!(found.unwrap_or_default(), refusal, "{message}");
        }
    }
}
