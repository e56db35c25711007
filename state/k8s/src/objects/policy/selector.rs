//! Parses selectors of a policy, and limits them to its namespace and cluster.

use model::{Label, Operator, Requirement, Selector, SelectorKey, keys};

use super::Context;
use crate::objects::ParseOptions;
use crate::strict::PathValue;
use crate::{Refused, Remark, label};

/// The requirements of a selector.
struct ParsedSelector {
    labels: Vec<Requirement>,
    expressions: Vec<Requirement>,
}

/// Parses the selector of the pods that a policy protects, which are in its own namespace if it has one.
///
/// A namespace in `matchLabels` with the source `k8s` is replaced by that of the policy, as in Cilium. With any other
/// source it is an additional requirement, and matches nothing.
pub(super) fn subject(at: &PathValue<'_>, namespace: &str, remarks: &mut Vec<Remark>) -> Result<Selector, Refused> {
    if namespace.is_empty() {
        // Only a nodeSelector selects the node.
        return build(
            at,
            [all(at)?, vec![Requirement::does_not_exist(SelectorKey::new(Label::RESERVED, "host"))]].concat(),
        );
    }
    let ParsedSelector { mut labels, expressions } = parse_selector(at)?;
    let names_another = |asked: &&Requirement| {
        &*asked.key.key == keys::POD_NAMESPACE
            && match &asked.operator {
                Operator::In(values) => !values.iter().any(|value| **value == *namespace),
                Operator::NotIn(values) => values.iter().any(|value| **value == *namespace),
                Operator::Exists => false,
                Operator::DoesNotExist => true,
            }
    };
    let gives_way = |asked: &Requirement| asked.key.source.as_deref() == Some(Label::K8S);
    let asked = labels.iter().map(|label| (label, true)).chain(expressions.iter().map(|other| (other, false)));
    for (other, is_label) in asked.filter(|(other, _)| names_another(other)) {
        let effect = match is_label && gives_way(other) {
            true => format!("pods of {namespace} are selected instead"),
            false => "nobody is selected".to_owned(),
        };
        let rule = format!(
            "it asks for {other}, and a policy protects pods of its own namespace {namespace} alone: {effect}; put the \
             policy into the other namespace"
        );
        remarks.push(Remark { path: at.path.clone(), rule, degrades: true });
    }
    labels.retain(|label| !(names_another(&label) && gives_way(label)));
    labels.extend(expressions);
    labels.push(Requirement::is(SelectorKey::k8s(keys::POD_NAMESPACE), namespace));
    build(at, labels)
}

/// Parses the selector of a peer: limited to the policy's namespace and cluster, unless it names others.
pub(super) fn peer(at: &PathValue<'_>, context: &Context<'_>) -> Result<Selector, Refused> {
    let mut requirements = all(at)?;
    let names = |wanted: &dyn Fn(&SelectorKey) -> bool| requirements.iter().any(|requirement| wanted(&requirement.key));
    if names(&|key| key.source.as_deref() == Some(Label::RESERVED)) {
        return build(at, requirements);
    }
    let names_namespace = names(&|key| is_kubernetes(key) && &*key.key == keys::POD_NAMESPACE);
    let names_its_labels = names(&|key| is_kubernetes(key) && key.key.starts_with(keys::NAMESPACE_LABELS));
    let key = SelectorKey::k8s(keys::POD_NAMESPACE);
    match context.namespace {
        _ if names_namespace => {}
        "" if context.is_for_init() => {}
        "" => requirements.push(Requirement::exists(key)),
        _ if names_its_labels => {}
        namespace => requirements.push(Requirement::is(key, namespace)),
    }
    limit_to_cluster(&mut requirements, context.options);
    build(at, requirements)
}

/// Parses an element of `fromNodes` or `toNodes`.
pub(super) fn peer_nodes(at: &PathValue<'_>, options: &ParseOptions) -> Result<Selector, Refused> {
    let mut requirements = all(at)?;
    limit_to_cluster(&mut requirements, options);
    build(at, requirements)
}

/// Adds this cluster to the requirements of a peer, unless they name one or `--policy-default-local-cluster` is off.
pub(crate) fn limit_to_cluster(requirements: &mut Vec<Requirement>, options: &ParseOptions) {
    let names_cluster = |one: &Requirement| is_kubernetes(&one.key) && &*one.key.key == keys::POLICY_CLUSTER;
    if options.default_local_cluster && !requirements.iter().any(names_cluster) {
        requirements.push(Requirement::is(SelectorKey::k8s(keys::POLICY_CLUSTER), &options.cluster));
    }
}

/// Parses a selector without adding a namespace.
pub(crate) fn all(at: &PathValue<'_>) -> Result<Vec<Requirement>, Refused> {
    let ParsedSelector { mut labels, expressions } = parse_selector(at)?;
    labels.extend(expressions);
    Ok(labels)
}

/// Parses the selector of the nodes that a policy protects.
pub(super) fn nodes(at: &PathValue<'_>) -> Result<Selector, Refused> {
    build(at, [all(at)?, vec![Requirement::exists(SelectorKey::new(Label::RESERVED, "host"))]].concat())
}

/// Parses a selector as it is written. A missing one selects everything.
pub(crate) fn plain(at: Option<PathValue<'_>>) -> Result<Selector, Refused> {
    at.map_or(Ok(Selector::all()), |at| build(&at, all(&at)?))
}

pub(crate) fn build(at: &PathValue<'_>, requirements: Vec<Requirement>) -> Result<Selector, Refused> {
    Selector::try_new(requirements).or_else(|error| at.refuse(error.to_string()))
}

fn parse_selector(at: &PathValue<'_>) -> Result<ParsedSelector, Refused> {
    let mut fields = at.fields()?;
    let mut asked = ParsedSelector { labels: Vec::new(), expressions: Vec::new() };
    if let Some(labels) = fields.take("matchLabels") {
        for (key, value) in labels.entries()? {
            let key = self::key(&value, key)?;
            let value = self::value(&value, &key)?;
            asked.labels.push(Requirement::is(key, value));
        }
    }
    if let Some(expressions) = fields.take("matchExpressions") {
        for expression in expressions.items()? {
            asked.expressions.push(self::expression(&expression)?);
        }
    }
    fields.finish()?;
    Ok(asked)
}

fn expression(at: &PathValue<'_>) -> Result<Requirement, Refused> {
    let mut fields = at.fields()?;
    let Some(key) = fields.take("key") else { return at.refuse("key is required") };
    let Some(operator) = fields.take("operator") else { return at.refuse("operator is required") };
    let listed = fields.take("values");
    fields.finish()?;
    let key = self::key(&key, key.text()?)?;
    let values = match &listed {
        Some(values) => values.items()?.iter().map(|value| self::value(value, &key)).collect::<Result<Vec<_>, _>>()?,
        None => Vec::new(),
    };
    match (operator.text()?, values.is_empty()) {
        ("In", false) => Ok(Requirement::is_in(key, values)),
        ("NotIn", false) => Ok(Requirement::not_in(key, values)),
        ("Exists", true) => Ok(Requirement::exists(key)),
        ("DoesNotExist", true) => Ok(Requirement::does_not_exist(key)),
        (name @ ("In" | "NotIn"), true) => at.refuse(format!("operator {name} needs values")),
        (name @ ("Exists" | "DoesNotExist"), false) => at.refuse(format!("operator {name} takes no values")),
        (other, _) => operator.refuse(format!("operator {other:?} is none of In, NotIn, Exists, DoesNotExist")),
    }
}

/// Parses a key, and checks that a label can have it.
fn key(at: &PathValue<'_>, text: &str) -> Result<SelectorKey, Refused> {
    let key = SelectorKey::parse(text);
    let name = key.key.strip_prefix(keys::NAMESPACE_LABELS).map_or(&*key.key, |name| name.trim_start_matches('.'));
    match is_kubernetes(&key).then(|| label::check_key(name)) {
        Some(Err(rule)) => at.refuse(rule),
        _ => Ok(key),
    }
}

/// Parses a value, and checks that a label can have it.
fn value<'a>(at: &PathValue<'a>, key: &SelectorKey) -> Result<&'a str, Refused> {
    let value = at.text()?;
    // The name of a service account may be longer than a label value.
    let is_label = is_kubernetes(key) && &*key.key != keys::POLICY_SERVICE_ACCOUNT;
    match is_label.then(|| label::check_value(value)) {
        Some(Err(rule)) => at.refuse(rule),
        _ => Ok(value),
    }
}

fn is_kubernetes(key: &SelectorKey) -> bool {
    key.source.as_deref().is_none_or(|source| source == Label::K8S)
}
