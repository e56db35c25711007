//! Converts one value to the notation that its option's definition expects.

use std::any::TypeId;
use std::ffi::OsString;
use std::path::PathBuf;

use clap::Arg;

use crate::option_values::{list, number, pairs, truth};

/// Suffix of the value name in `--help` that marks a comma-separated list. Giving such an option several times extends
/// the list.
const LIST: &str = ",...";

/// Converts a value for its option. Returns `None` when the value means "use the default". A value that is not
/// understood is returned unchanged, so that the option's own parser reports the error.
pub(super) fn read(arg: &Arg, text: &str) -> Option<String> {
    if is_list(arg) || arg.get_value_delimiter() == Some(',') {
        let text = if holds_pairs(arg) { pairs(text) } else { list(text) };
        return Some(text).filter(|text| !text.is_empty());
    }
    let is = |kind: TypeId| arg.get_value_parser().type_id() == kind;
    let is_text = [TypeId::of::<String>(), TypeId::of::<PathBuf>(), TypeId::of::<OsString>()].into_iter().any(is);
    let has_default = !arg.get_default_values().is_empty();
    match text {
        "" if is_text || !has_default => None,
        // `auto` means that the program computes the value, as it does when nothing is given.
        "auto" if !is_text && !has_default => None,
        _ if is_text => Some(text.to_owned()),
        _ if is(TypeId::of::<bool>()) => Some(truth(text).map_or_else(|| text.to_owned(), |on| on.to_string())),
        _ => Some(number(text).unwrap_or_else(|| text.to_owned())),
    }
}

/// Whether values from several flags are joined into one list.
pub(super) fn is_list(arg: &Arg) -> bool {
    value_name(arg).is_some_and(|name| name.ends_with(LIST))
}

/// The separator between the values of two flags. For options where a later flag may override settings of an earlier
/// one, an empty pair marks where the later flag begins.
pub(super) fn between_flags(arg: &Arg) -> &'static str {
    if value_name(arg) == Some("KEY=VALUE,...") { ",," } else { "," }
}

/// Whether the option is a list of `key=value` pairs.
fn holds_pairs(arg: &Arg) -> bool {
    value_name(arg).is_some_and(|name| name.contains('='))
}

fn value_name(arg: &Arg) -> Option<&str> {
    arg.get_value_names()?.first().map(|name| name.as_str())
}
