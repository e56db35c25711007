//! Checks the rules of a route, once. A mistake costs only its rule, and never reaches Envoy, which would refuse the routes of all.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use model::{HttpPattern, PathMatch};

use super::filters::{self, Effects};
use super::kind;
use super::spec::{self, Hostname, Method, Reference, ValueMatch};
use crate::listener::{Changes, Comparison, Condition, Match};

/// Limit of the expressions of one match, in instructions.
const MAX_INSTRUCTIONS: usize = 10_000;
/// The limits of the specification, which files do not get from an API server.
const MAX_WEIGHT: u32 = 1_000_000;
const MAX_BACKENDS: usize = 16;
const METHODS: [&str; 9] = ["GET", "HEAD", "POST", "PUT", "DELETE", "CONNECT", "OPTIONS", "TRACE", "PATCH"];

/// A route of any kind.
#[derive(Debug, Clone, PartialEq)]
pub struct Route {
    pub(super) parents: Vec<Reference>,
    pub(super) hostnames: Vec<Hostname>,
    pub(super) rules: Vec<Rule>,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Rule {
    /// The valid ones.
    pub(super) matches: Vec<(Rank, Match)>,
    /// `None` if something is wrong with them. Its requests then fail, since the filter might have protected the backends.
    pub(super) effects: Option<Effects>,
    pub(super) backends: Vec<(Reference, u32, Changes)>,
    /// The first, with its path below the rule.
    pub(super) mistake: Option<String>,
}

/// The less, the earlier: the kind of path; then its length, whether there is a method, and how many headers and parameters.
pub(super) type Rank = (u8, Reverse<(usize, bool, usize, usize)>);

impl Route {
    pub fn new(kind: &str, mut spec: spec::Route) -> Self {
        // The default of an API server.
        spec.rules.extend((spec.rules.is_empty() && kind == kind::HTTP).then(spec::Rule::default));
        let rules = spec.rules.iter().map(|rule| Rule::new(kind, rule)).collect();
        Self { parents: spec.parent_refs, hostnames: spec.hostnames, rules }
    }

    /// Its backends and mirrors, each with the position of its rule.
    pub(super) fn references(&self) -> impl Iterator<Item = (usize, &Reference)> {
        self.rules.iter().enumerate().flat_map(|(index, rule)| {
            let mirrors = rule.effects.iter().flat_map(|it| &it.mirrors).map(|(to, _)| to);
            rule.backends.iter().map(|(to, ..)| to).chain(mirrors).map(move |to| (index, to))
        })
    }
}

impl Rule {
    fn new(kind: &str, rule: &spec::Rule) -> Self {
        let (all, mut mistake) = ([spec::Match::default()], None);
        let mut note = |why: String| _ = mistake.get_or_insert(why);
        let given = if rule.matches.is_empty() { &all[..] } else { &rule.matches }.iter().enumerate();
        let matches: Vec<_> = given
            .filter_map(|(index, it)| ranked(kind, it).map_err(|why| note(format!("matches[{index}].{why}"))).ok())
            .collect();
        let backends = backends(rule).map_err(&mut note).ok();
        let effects = match [kind::HTTP, kind::GRPC].contains(&kind) {
            true => filters::effects(rule, matches.iter().all(|(_, it)| matches!(it.path, PathMatch::Prefix(_)))),
            false => only_backends(rule),
        };
        let effects = effects.map_err(&mut note).ok().filter(|_| backends.is_some());
        Self { matches, effects, backends: backends.unwrap_or_default(), mistake }
    }

    /// Whether anything of it works.
    pub(super) fn is_served(&self) -> bool {
        self.effects.is_some() && !self.matches.is_empty()
    }
}

fn only_backends(rule: &spec::Rule) -> Result<Effects, String> {
    let bare = spec::Rule { name: rule.name.clone(), backend_refs: rule.backend_refs.clone(), ..spec::Rule::default() };
    match *rule == bare && rule.backend_refs.iter().all(|it| it.filters.is_empty()) {
        true => Ok(Effects::default()),
        false => Err("backendRefs: a rule of this kind has nothing else, and no filters".to_owned()),
    }
}

fn backends(rule: &spec::Rule) -> Result<Vec<(Reference, u32, Changes)>, String> {
    if rule.backend_refs.len() > MAX_BACKENDS {
        return Err(format!("backendRefs: a rule may have {MAX_BACKENDS}"));
    }
    let one = |(index, it): (usize, &spec::Backend)| {
        let spec::Backend { group, kind, name, namespace, port, weight, filters } = it.clone();
        let weight = Some(weight.unwrap_or(1)).filter(|weight| *weight <= MAX_WEIGHT);
        let weight = weight.ok_or_else(|| format!("backendRefs[{index}].weight: it may be up to {MAX_WEIGHT}"))?;
        let changes = filters::of_backend(&filters).map_err(|why| format!("backendRefs[{index}].{why}"))?;
        Ok((Reference { group, kind, name, namespace, section_name: None, port }, weight, changes))
    };
    rule.backend_refs.iter().enumerate().map(one).collect()
}

fn ranked(kind: &str, given: &spec::Match) -> Result<(Rank, Match), String> {
    let mut headers = conditions(&given.headers, true).map_err(|why| format!("headers{why}"))?;
    let query = conditions(&given.query_params, false).map_err(|why| format!("queryParams{why}"))?;
    let (count, mut has_method) = (headers.len(), false);
    let mut require = |name: &str, value| headers.push(Condition { name: name.to_owned(), value });
    let (class, length, path) = match (kind == kind::GRPC, &given.method) {
        (true, _) if given.path.is_some() => return Err("path: a GRPCRoute has method.service in its place".to_owned()),
        (true, Some(Method::Grpc { r#type, service, method })) if service.is_some() || method.is_some() => {
            of_method(r#type.as_deref(), service.as_deref(), method.as_deref())
                .map_err(|why| format!("method: {why}"))?
        }
        (true, Some(_)) => return Err("method: write service, method or both".to_owned()),
        (true, None) => {
            // An HTTPRoute of the same host keeps the other requests.
            require("content-type", Comparison::Prefix("application/grpc"));
            has_method = true;
            (2, 0, PathMatch::Prefix(String::new()))
        }
        (false, method) => {
            match method {
                Some(Method::Http(name)) if METHODS.contains(&name.as_str()) => {
                    require(":method", Comparison::Exact(name.clone()))
                }
                Some(_) => return Err(format!("method: write one of {}", METHODS.join(", "))),
                None => {}
            }
            has_method = method.is_some();
            of_path(&given.path.clone().unwrap_or_default()).map_err(|why| format!("path: {why}"))?
        }
    };
    let rank = (class, Reverse((length, has_method, count, query.len())));
    let made = Match { path, headers, query, only_grpc: false };
    match made.instructions() <= MAX_INSTRUCTIONS {
        true => Ok((rank, made)),
        false => Err("path: the expressions of this match are too large: use smaller ones".to_owned()),
    }
}

fn of_path(given: &spec::PathMatch) -> Result<(u8, usize, PathMatch), String> {
    let text = given.value.as_deref().unwrap_or("/");
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-/._~!$&'()*+,;=:@%".contains(&byte);
    match given.r#type.as_deref().unwrap_or("PathPrefix") {
        "RegularExpression" => Ok((1, text.len(), PathMatch::Expression(expression(text)?))),
        "Exact" | "PathPrefix" if !text.starts_with('/') || !text.bytes().all(is_plain) || text.len() > 1024 => {
            Err(format!("{text:?} must begin with /, and have up to 1,024 of the letters of a URL's path"))
        }
        "Exact" => Ok((0, text.len(), PathMatch::Exact(text.to_owned()))),
        "PathPrefix" => {
            let prefix = text.trim_end_matches('/');
            Ok((2, prefix.len(), PathMatch::Prefix(prefix.to_owned())))
        }
        other => Err(format!("{other:?} is none of Exact, PathPrefix and RegularExpression")),
    }
}

fn of_method(
    kind: Option<&str>,
    service: Option<&str>,
    method: Option<&str>,
) -> Result<(u8, usize, PathMatch), String> {
    let is_name =
        |name: &str| !name.is_empty() && name.bytes().all(|it| it.is_ascii_alphanumeric() || b"._".contains(&it));
    match (kind.unwrap_or("Exact"), service, method) {
        ("RegularExpression", ..) => {
            let [service, method] = [service, method].map(|part| expression(part.unwrap_or("[^/]+")));
            let whole = format!("/(?:{})/(?:{})", service?.as_str(), method?.as_str());
            Ok((1, whole.len(), PathMatch::Expression(expression(&whole)?)))
        }
        ("Exact", ..) if !service.into_iter().chain(method).all(is_name) => {
            Err("names have letters, digits, _ and .".to_owned())
        }
        ("Exact", Some(service), Some(method)) => {
            Ok((0, service.len(), PathMatch::Exact(format!("/{service}/{method}"))))
        }
        ("Exact", Some(service), None) => Ok((2, service.len() + 1, PathMatch::Prefix(format!("/{service}")))),
        // After those that name a service.
        ("Exact", None, method) => {
            Ok((2, 1, PathMatch::Expression(expression(&format!("/[^/]+/{}", method.unwrap_or_default()))?)))
        }
        (other, ..) => Err(format!("{other:?} is neither Exact nor RegularExpression")),
    }
}

/// Of several for one name the first counts.
fn conditions(given: &[ValueMatch], are_headers: bool) -> Result<Vec<Condition>, String> {
    let (mut all, mut seen) = (Vec::new(), BTreeSet::new());
    for (index, ValueMatch { r#type, name, value }) in given.iter().enumerate() {
        let at = |why: String| format!("[{index}]: {why}");
        let name = match filters::token(name).map_err(at)? {
            name if !are_headers => name,
            name if name.eq_ignore_ascii_case("host") => ":authority".to_owned(),
            name => name.to_lowercase(),
        };
        let value = match r#type.as_deref().unwrap_or("Exact") {
            "Exact" => Comparison::Exact(value.clone()),
            "RegularExpression" => Comparison::Expression(expression(value).map_err(at)?),
            other => return Err(at(format!("{other:?} is neither Exact nor RegularExpression"))),
        };
        all.extend(seen.insert(name.clone()).then_some(Condition { name, value }));
    }
    Ok(all)
}

fn expression(text: &str) -> Result<HttpPattern, String> {
    if !(1..=4096).contains(&text.len()) {
        return Err("an expression has 1 to 4,096 letters".to_owned());
    }
    let pattern = text.parse::<HttpPattern>().map_err(|error| error.to_string())?;
    match pattern.is_portable() {
        true if pattern.fits_envoy() => Ok(pattern),
        true => Err("this expression is too large for Envoy: use lower counts".to_owned()),
        false => Err(format!(
            "{text:?} uses more than a route may: ASCII, plain classes and groups, the flag i, and counts up to 1,000"
        )),
    }
}
