//! Normalises the arguments on the command line.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};

use clap::ArgAction;

use super::{Foreign, GatherError, Known, value};
use crate::option_values::truth;

/// Rewrites each value in the form that its option expects. A list that is spread over several flags becomes one flag.
/// Options of other programs are dropped when they request nothing that we lack.
///
/// # Errors
///
/// When an option of another program requests a feature that we lack.
pub(super) fn tidy(
    known: Known<'_>,
    given: &[OsString],
    ignored: &mut Vec<String>,
) -> Result<Vec<OsString>, GatherError> {
    let options: BTreeMap<&str, _> = known.options().into_iter().collect();
    let mut tidied: Vec<OsString> = Vec::new();
    // List options: position of the first flag in `tidied`, and the joined value.
    let mut lists: BTreeMap<&str, (usize, String)> = BTreeMap::new();
    let mut words = given.iter().peekable();
    while let Some(word) = words.next() {
        let Some((name, inline)) = word.to_str().and_then(option) else {
            tidied.push(word.clone());
            continue;
        };
        let arg = options.get_key_value(name);
        let is_switch = arg.is_some_and(|(_, arg)| !arg.get_action().takes_values());
        let next = if inline.is_some() || is_switch { None } else { words.next_if(|word| is_value(word)) };
        let text = inline.or_else(|| next.and_then(|word| word.to_str()));
        let as_given = [Some(word), next].into_iter().flatten().cloned();
        match (arg, text) {
            (None, text) => match (known.foreign)(name, text.unwrap_or("true")) {
                Some(Foreign::Idle) => {}
                Some(Foreign::Ignored) => ignored.push(name.to_owned()),
                Some(Foreign::Lacking(what)) => {
                    return Err(GatherError::Lacking { place: format!("--{name}"), what });
                }
                None => tidied.extend(as_given),
            },
            (Some((_, arg)), Some(text)) if is_switch => match truth(text) {
                Some(true) if matches!(arg.get_action(), ArgAction::SetTrue) => tidied.push(format!("--{name}").into()),
                Some(false) if matches!(arg.get_action(), ArgAction::SetTrue) => {}
                _ => tidied.extend(as_given),
            },
            (Some(_), None) => tidied.extend(as_given),
            (Some((name, arg)), Some(text)) => {
                let Some(read) = value::read(arg, text) else { continue };
                if value::is_list(arg) {
                    match lists.get_mut(name) {
                        Some((place, list)) => {
                            *list = [&**list, &read].join(value::between_flags(arg));
                            tidied[*place] = format!("--{name}={list}").into();
                        }
                        None => {
                            tidied.push(format!("--{name}={read}").into());
                            lists.insert(name, (tidied.len() - 1, read));
                        }
                    }
                } else if read == text {
                    tidied.extend(as_given);
                } else {
                    tidied.push(format!("--{name}={read}").into());
                }
            }
        }
    }
    Ok(tidied)
}

/// Splits `--name=value` into name and value.
fn option(word: &str) -> Option<(&str, Option<&str>)> {
    let rest = word.strip_prefix("--").filter(|rest| !rest.is_empty())?;
    Some(rest.split_once('=').map_or((rest, None), |(name, value)| (name, Some(value))))
}

/// Whether a word is the value of the option before it. Processes take no positional arguments, so every word without a
/// leading `-` is one.
fn is_value(word: &OsStr) -> bool {
    word.to_str().is_none_or(|word| !word.starts_with('-'))
}

pub(super) fn is_given(given: &[OsString], name: &str) -> bool {
    let (flag, with_value) = (format!("--{name}"), format!("--{name}="));
    given.iter().any(|word| *word == *flag || word.to_str().is_some_and(|word| word.starts_with(&with_value)))
}

/// The values of an option on the command line, in order.
pub(super) fn values_of(given: &[OsString], name: &str) -> Vec<OsString> {
    let (flag, with_value) = (format!("--{name}"), format!("--{name}="));
    let value = |(at, word): (usize, &OsString)| {
        if *word == *flag {
            return given.get(at + 1).cloned();
        }
        Some(word.to_str()?.strip_prefix(&with_value)?.into())
    };
    given.iter().enumerate().filter_map(value).collect()
}
