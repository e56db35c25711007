//! Checks what a rule does with its requests: filters, time-outs and retries. Errors begin with a path below the rule.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::spec::{self, Filter, Hostname, Reference};
use crate::listener::{Changes, Cors, Handling, Headers, NewPath, Redirect, Retry};

/// With a wrong one, the rest of a message counts as the next on its connection, which may be of another namespace.
const FRAMING: [&str; 3] = ["content-length", "transfer-encoding", "upgrade"];

const MAX_RETRIES: u32 = 100;
/// Envoy refuses far longer ones.
const MAX_TIME: Duration = Duration::from_secs(100_000 * 3600);

#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Effects {
    pub(super) handling: Arc<Handling>,
    /// Its port is as it was written.
    pub(super) redirect: Option<Redirect>,
    /// Each with millionths of the requests.
    pub(super) mirrors: Vec<(Reference, u32)>,
}

pub(super) fn effects(rule: &spec::Rule, matches_prefixes: bool) -> Result<Effects, String> {
    let mut handling = Handling {
        timeout: time("timeouts.request", rule.timeouts.request.as_deref())?,
        attempt_timeout: time("timeouts.backendRequest", rule.timeouts.backend_request.as_deref())?,
        retry: rule.retry.as_ref().map(retry).transpose()?,
        ..Handling::default()
    };
    let mut effects = Effects::default();
    each(&rule.filters, |filter| {
        match filter.r#type.as_str() {
            "RequestMirror" => effects.mirrors.push(mirror(part("requestMirror", &filter.request_mirror)?)?),
            "RequestRedirect" => {
                effects.redirect =
                    Some(redirect(part("requestRedirect", &filter.request_redirect)?, matches_prefixes)?);
            }
            "CORS" => handling.cors = Some(cors(part("cors", &filter.cors)?)?),
            "URLRewrite" => {
                handling.path = new_path(part("urlRewrite", &filter.url_rewrite)?.path.as_ref(), matches_prefixes)?;
                change(&mut handling.changes, filter)?;
            }
            _ => change(&mut handling.changes, filter)?,
        }
        Ok(())
    })?;
    if effects.redirect.is_some() && !rule.backend_refs.is_empty() {
        return Err("backendRefs: a rule with a redirect has none".to_owned());
    }
    Ok(Effects { handling: Arc::new(handling), ..effects })
}

pub(super) fn of_backend(filters: &[Filter]) -> Result<Changes, String> {
    let mut changes = Changes::default();
    each(filters, |filter| {
        let has_path = filter.url_rewrite.as_ref().is_some_and(|it| it.path.is_some());
        match has_path || ["RequestMirror", "RequestRedirect", "CORS"].contains(&filter.r#type.as_str()) {
            true => Err("a backend can change only headers and the host name: move it to the rule".to_owned()),
            false => change(&mut changes, filter),
        }
    })?;
    Ok(changes)
}

/// The name of a header or of a parameter.
pub(super) fn token(name: &str) -> Result<String, String> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte);
    match (1..=256).contains(&name.len()) && name.bytes().all(is_plain) {
        true => Ok(name.to_owned()),
        false => Err(format!("{name:?} is no name: write up to 256 letters, digits and signs such as -")),
    }
}

fn each(filters: &[Filter], mut take: impl FnMut(&Filter) -> Result<(), String>) -> Result<(), String> {
    let mut seen = BTreeSet::new();
    filters.iter().enumerate().try_for_each(|(index, filter)| {
        let taken = match seen.insert(&filter.r#type) || filter.r#type == "RequestMirror" {
            true => take(filter),
            false => Err(format!("there is an earlier {}: write one", filter.r#type)),
        };
        taken.map_err(|why| format!("filters[{index}]: {why}"))
    })
}

fn part<'a, T>(field: &str, given: &'a Option<T>) -> Result<&'a T, String> {
    given.as_ref().ok_or_else(|| format!("{field} is required for this type"))
}

fn change(changes: &mut Changes, filter: &Filter) -> Result<(), String> {
    match filter.r#type.as_str() {
        "RequestHeaderModifier" => {
            let mut given = part("requestHeaderModifier", &filter.request_header_modifier)?.clone();
            // Envoy refuses it among the headers.
            if let Some(host) = given.set.extract_if(.., |it| it.name.eq_ignore_ascii_case("host")).last() {
                changes.host = Some(line(&host.value)?);
            }
            changes.request = headers(&given)?;
        }
        "ResponseHeaderModifier" => {
            changes.response = headers(part("responseHeaderModifier", &filter.response_header_modifier)?)?;
        }
        "URLRewrite" => {
            changes.host = host(part("urlRewrite", &filter.url_rewrite)?.hostname.as_ref())?.or(changes.host.take())
        }
        other => return Err(format!("the type {other:?} is not supported: remove it")),
    }
    Ok(())
}

fn headers(given: &spec::Headers) -> Result<Headers, String> {
    let name = |name: &String| match name.eq_ignore_ascii_case("host") {
        true => Err("the header Host can only be set, in a request".to_owned()),
        false => token(name),
    };
    let frames = |header: &&spec::Header| FRAMING.iter().any(|name| header.name.eq_ignore_ascii_case(name));
    if let Some(header) = given.set.iter().chain(&given.add).find(frames) {
        return Err(format!("the header {} says where a message ends, which only Envoy may: remove it", header.name));
    }
    let pairs = |all: &[spec::Header]| -> Result<Vec<_>, String> {
        all.iter().map(|it| Ok((name(&it.name)?, line(&it.value)?))).collect()
    };
    if given.set.len() + given.add.len() + given.remove.len() > 48 {
        return Err("a filter may change 48 headers".to_owned());
    }
    Ok(Headers {
        set: pairs(&given.set)?,
        add: pairs(&given.add)?,
        remove: given.remove.iter().map(name).collect::<Result<_, _>>()?,
    })
}

/// The value of a header.
fn line(text: &str) -> Result<String, String> {
    match text.len() <= 4096 && !text.contains(|it: char| it.is_control() && it != '\t') {
        true => Ok(text.to_owned()),
        false => Err("the value of a header is one line, of up to 4,096 bytes".to_owned()),
    }
}

fn host(given: Option<&Hostname>) -> Result<Option<String>, String> {
    match given.map(Hostname::as_str) {
        Some(name) if name.starts_with('*') => Err("hostname cannot have a star here".to_owned()),
        name => Ok(name.map(str::to_owned)),
    }
}

fn new_path(given: Option<&spec::NewPath>, matches_prefixes: bool) -> Result<Option<NewPath>, String> {
    let Some(given) = given else { return Ok(None) };
    // Envoy would take a backslash for a part of what has matched.
    let path = |field: &str, text: &Option<String>| match part(field, text)?.as_str() {
        "" => Ok("/".to_owned()),
        text if text.starts_with('/')
            && text.len() <= 1024
            && text.bytes().all(|it| it.is_ascii_graphic() && it != b'\\') =>
        {
            Ok(text.to_owned())
        }
        text => Err(format!("{text:?} must begin with /, and have up to 1,024 of the letters of a URL")),
    };
    Ok(Some(match given.r#type.as_str() {
        "ReplaceFullPath" => NewPath::Whole(path("replaceFullPath", &given.replace_full_path)?),
        "ReplacePrefixMatch" if !matches_prefixes => {
            return Err("ReplacePrefixMatch needs a match of the type PathPrefix".to_owned());
        }
        "ReplacePrefixMatch" => {
            NewPath::Prefix(path("replacePrefixMatch", &given.replace_prefix_match)?.trim_end_matches('/').to_owned())
        }
        other => return Err(format!("{other:?} is neither ReplaceFullPath nor ReplacePrefixMatch")),
    }))
}

fn redirect(given: &spec::Redirect, matches_prefixes: bool) -> Result<Redirect, String> {
    let status = match given.status_code.unwrap_or(302) {
        301 => "MOVED_PERMANENTLY",
        302 => "FOUND",
        303 => "SEE_OTHER",
        307 => "TEMPORARY_REDIRECT",
        308 => "PERMANENT_REDIRECT",
        other => return Err(format!("the status {other} is none of 301, 302, 303, 307 and 308")),
    };
    if let Some(other) = given.scheme.as_deref().filter(|it| !["http", "https"].contains(it)) {
        return Err(format!("{other:?} is neither http nor https"));
    }
    let (host, path) = (host(given.hostname.as_ref())?, new_path(given.path.as_ref(), matches_prefixes)?);
    Ok(Redirect { scheme: given.scheme.clone(), host, port: given.port.map(u16::from), path, status })
}

fn mirror(given: &spec::Mirror) -> Result<(Reference, u32), String> {
    let (part, whole) = match &given.fraction {
        Some(fraction) => (fraction.numerator, fraction.denominator.unwrap_or(100)),
        None => (given.percent.unwrap_or(100), 100),
    };
    let share = (u64::from(part) * 1_000_000).checked_div(whole.into()).filter(|_| part <= whole);
    let share =
        share.and_then(|it| u32::try_from(it).ok()).ok_or("a mirror gets between none and all of the requests")?;
    Ok((given.backend_ref.clone(), share))
}

fn cors(given: &spec::Cors) -> Result<Cors, String> {
    let tokens = |all: &[String]| all.iter().map(|it| token(it)).collect::<Result<Vec<_>, _>>();
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"+-.:/*[]".contains(&byte);
    let is_origin =
        |it: &&String| (1..=253).contains(&it.len()) && it.bytes().all(is_plain) && it.matches('*').count() <= 1;
    if let Some(other) = given.allow_origins.iter().find(|it| !is_origin(it)) {
        return Err(format!("{other:?} is no origin: write one such as https://*.example.com"));
    }
    Ok(Cors {
        origins: given.allow_origins.clone(),
        methods: tokens(&given.allow_methods)?,
        headers: tokens(&given.allow_headers)?,
        exposed: tokens(&given.expose_headers)?,
        max_age: given.max_age.unwrap_or(5),
        allows_credentials: given.allow_credentials,
    })
}

fn retry(given: &spec::Retry) -> Result<Retry, String> {
    let count = u32::try_from(given.attempts.unwrap_or(1)).ok().filter(|count| *count <= MAX_RETRIES);
    let status = |code: &i64| u16::try_from(*code).ok().filter(|code| (400..600).contains(code));
    Ok(Retry {
        count: count.ok_or_else(|| format!("retry.attempts: it may be 0 to {MAX_RETRIES}"))?,
        statuses: given.codes.iter().map(status).collect::<Option<_>>().ok_or("retry.codes: each may be 400 to 599")?,
        backoff: time("retry.backoff", given.backoff.as_deref())?,
    })
}

fn time(path: &str, text: Option<&str>) -> Result<Duration, String> {
    let Some(text) = text else { return Ok(Duration::ZERO) };
    let is_usable = |time: &Duration| time.is_zero() || (Duration::from_millis(1)..=MAX_TIME).contains(time);
    runtime::duration(text)
        .filter(is_usable)
        .ok_or_else(|| format!("{path}: {text:?} is not a time such as 30s or 500ms"))
}
