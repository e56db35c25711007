//! Parses the elements of `rules.http`.

use model::{HeaderMatch, HttpRule, Mismatch, SecretName};

use super::Context;
use super::requests::NOTHING;
use crate::Refused;
use crate::strict::PathValue;

/// Envoy needs a route for each combination of such headers.
const MAX_ACTIONS: usize = 6;

pub(super) fn rule(at: &PathValue<'_>, context: &mut Context<'_>) -> Result<HttpRule, Refused> {
    let mut fields = at.fields()?;
    let mut pattern = |name| fields.take(name).filter(|at| at.value != "").map(|at| at.parse()).transpose();
    let (method, path, host) = (pattern("method")?, pattern("path")?, pattern("host")?);
    let mut headers = fields.list("headers", |at| {
        let text = at.text()?;
        let (name, value) = text.split_once(' ').map_or((text, None), |(name, value)| (name, Some(value.to_owned())));
        Ok(HeaderMatch { name: name.trim_end_matches(':').to_owned(), value, ..HeaderMatch::default() })
    })?;
    headers.extend(fields.list("headerMatches", |at| header_match(at, context))?);
    if headers.iter().filter(|header| header.mismatch != Mismatch::Fail).count() > MAX_ACTIONS {
        context.miss(at, "more than 6 headerMatches with an action are not supported in one rule", NOTHING);
    }
    fields.finish().map(|()| HttpRule { method, path, host, headers })
}

fn header_match(at: &PathValue<'_>, context: &mut Context<'_>) -> Result<HeaderMatch, Refused> {
    let mut fields = at.fields()?;
    let [name, value, mismatch, given] = ["name", "value", "mismatch", "secret"].map(|name| fields.take(name));
    fields.finish()?;
    let Some(name) = name.filter(|name| name.value != "") else { return at.refuse("name is required") };
    let value = value.map(|value| value.text()).transpose()?.filter(|value| !value.is_empty()).map(str::to_owned);
    let mismatch = match mismatch.as_ref().map(PathValue::text).transpose()? {
        None | Some("") => Mismatch::Fail,
        Some("LOG") => Mismatch::Log,
        Some("ADD") => Mismatch::Add,
        Some("DELETE") => Mismatch::Delete,
        Some("REPLACE") => Mismatch::Replace,
        Some(other) => return at.refuse(format!("mismatch {other:?} is none of LOG, ADD, DELETE, REPLACE")),
    };
    let secret = given.as_ref().map_or(Ok(None), |at| secret(at, SecretUse::Header, context))?;
    let name =
        if mismatch == Mismatch::Fail { name.text()? } else { context.tolerate(name.text())?.unwrap_or_default() };
    Ok(HeaderMatch { name: name.to_owned(), value, secret, mismatch })
}

/// What a policy does with a Secret.
#[derive(Clone, Copy)]
pub(super) enum SecretUse {
    /// Its author could have the value sent to a pod of theirs.
    Header,
    /// Its author could pass for the Secret's owner.
    Tls,
}

/// Every reference of a policy to a Secret comes here. One that it may not use closes the ports. `None` if an error is tolerated.
pub(super) fn secret(
    at: &PathValue<'_>,
    purpose: SecretUse,
    context: &mut Context<'_>,
) -> Result<Option<SecretName>, Refused> {
    let Some(secret) = context.tolerate(secret_name(at, context))? else { return Ok(None) };
    let is_shared = || match purpose {
        SecretUse::Header => false,
        SecretUse::Tls => context.options.gateway.as_ref().is_none_or(|options| options.is_shared(&secret)),
    };
    if !model::may_refer(context.namespace, &secret.namespace, is_shared) {
        let rule = match purpose {
            SecretUse::Header => "only a clusterwide policy may take a header from a Secret of another namespace",
            SecretUse::Tls => {
                "a Secret of another namespace must be in the Helm value envoy.secrets, or in --envoy-shared-secrets"
            }
        };
        context.miss(at, rule, NOTHING);
    }
    Ok(Some(secret))
}

/// The default namespace is that of the policy.
fn secret_name(at: &PathValue<'_>, context: &Context<'_>) -> Result<SecretName, Refused> {
    let mut fields = at.fields()?;
    let (namespace, name) = (fields.take("namespace"), fields.take("name"));
    fields.finish()?;
    let Some(name) = name else { return at.refuse("name is required") };
    let own = if context.namespace.is_empty() { "default" } else { context.namespace };
    let namespace = namespace.map(|at| at.text()).transpose()?.filter(|text| !text.is_empty()).unwrap_or(own);
    SecretName::try_new(namespace, name.text()?).or_else(|rule| at.refuse(rule))
}
