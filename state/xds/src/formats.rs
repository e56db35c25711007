//! Envoy's formats, such as `%REQ(x-user)%`. A namespace's may tell of requests and connections, but not of the node.

use serde_json::Value;

use crate::Fields;

/// By message: the fields that Envoy reads as formats.
const FORMATS: [(&str, &[&str]); 5] = [
    ("Decorator", &["operation"]),
    ("HeaderValue", &["value"]),
    ("RateLimit.Action.GenericKey", &["descriptor_value"]),
    ("RateLimit.Action.HeaderValueMatch", &["descriptor_value"]),
    ("SubstitutionFormatString", &["text_format", "json_format", "text_format_source"]),
];

/// The commands that a namespace may use. One that a later Envoy adds stays closed, unless it is of a listed family.
const COMMANDS: [&str; 25] = [
    "ACCESS_LOG_TYPE",
    "CLUSTER_METADATA",
    "COMMON_DURATION",
    "CUSTOM_FLAGS",
    "DURATION",
    "DYNAMIC_METADATA",
    "FILTER_CHAIN_NAME",
    "FILTER_STATE",
    "LOCAL_REPLY_BODY",
    "METADATA",
    "PATH",
    "PROTOCOL",
    "QUERY_PARAM",
    "QUERY_PARAMS",
    "REQ",
    "REQ_WITHOUT_QUERY",
    "RESP",
    "ROUNDTRIP_DURATION",
    "ROUTE_NAME",
    "SPAN_ID",
    "STREAM_ID",
    "TRACE_ID",
    "TRAILER",
    "UNIQUE_ID",
    "VIRTUAL_CLUSTER_NAME",
];
const FAMILIES: [&str; 11] = [
    "BYTES_",
    "CONNECTION_",
    "DOWNSTREAM_",
    "EMIT_TIME",
    "GRPC_STATUS",
    "PACKETS_",
    "REQUEST",
    "RESPONSE_",
    "START_TIME",
    "TLS_",
    "UPSTREAM_",
];

/// Before Envoy parses a header's value, it rewrites older spellings of these commands, also between doubled percent signs.
const REWRITTEN: [&str; 2] = ["_METADATA", "PER_REQUEST_STATE"];
/// There are no trailers yet when headers are set.
const NOTHING: &str = "%TRAILER(none)%";

/// The format of a header's value that is this very text.
pub fn literal_format(text: &str) -> String {
    let mut format = text.replace('%', "%%");
    for name in REWRITTEN.iter().filter(|_| text.contains('%')) {
        format = format.replace(&format!("{name}("), &format!("{name}{NOTHING}("));
    }
    format
}

/// Whether a text could show a variable of Envoy's process, if it were read as a format.
pub fn may_read_environment(text: &str) -> bool {
    // These take JSON, in which a command needs no percent sign, or can be spelled with escapes.
    let takes_json = text.contains("%COALESCE") || text.contains("_METADATA(");
    text.contains("%ENVIRONMENT") || (takes_json && (text.contains("\"ENVIRONMENT") || text.contains("\\u")))
}

/// Checks the formats of a message in an object of a namespace.
pub(crate) fn check(message: &str, fields: &Fields) -> Result<(), String> {
    let names = FORMATS.iter().filter(|(name, _)| *name == message).flat_map(|(_, names)| names.iter());
    let is_listed = |name: &str| COMMANDS.contains(&name) || FAMILIES.iter().any(|family| name.starts_with(family));
    for format in names.filter_map(|name| fields.get(*name)).flat_map(texts_in) {
        let has_json = format.split("_METADATA(").skip(1).any(|argument| argument.trim_start().starts_with('['));
        if has_json || format.contains("%PER_REQUEST_STATE(") {
            return Err("older spellings could hide a command: write %DYNAMIC_METADATA(NAMESPACE:KEY)% or %FILTER_STATE(KEY:PLAIN)%".into());
        }
        if let Some(command) = commands(format).into_iter().find(|name| !is_listed(name)) {
            return Err(format!("the command %{command}% is allowed only in a CiliumClusterwideEnvoyConfig"));
        }
    }
    Ok(())
}

/// All texts in a value, at any depth.
pub(crate) fn texts_in(value: &Value) -> Vec<&str> {
    match value {
        Value::String(text) => vec![text],
        Value::Array(items) => items.iter().flat_map(texts_in).collect(),
        Value::Object(fields) => fields.values().flat_map(texts_in).collect(),
        _ => Vec::new(),
    }
}

/// The names of the commands in a format. Each is `%NAME(ARGUMENT):LENGTH%`, with or without the last two.
fn commands(mut format: &str) -> Vec<&str> {
    let mut names = Vec::new();
    while let Some((_, command)) = format.split_once('%') {
        if let Some(rest) = command.strip_prefix('%') {
            format = rest;
            continue;
        }
        let rest = command.trim_start_matches(|it: char| it.is_ascii_alphanumeric() || it == '_');
        names.push(&command[..command.len() - rest.len()]);
        let after_argument = || rest.match_indices(')').find_map(|(at, _)| after_end(&rest[at + 1..]));
        // Envoy refuses a command without an end.
        let Some(rest) = (if rest.starts_with('(') { after_argument() } else { after_end(rest) }) else { break };
        format = rest;
    }
    names.retain(|name| !name.is_empty());
    names
}

/// What follows `%` or `:LENGTH%`, if the text begins so.
fn after_end(text: &str) -> Option<&str> {
    let Some(length) = text.strip_prefix(':') else { return text.strip_prefix('%') };
    let rest = length.trim_start_matches(|it: char| it.is_ascii_digit());
    rest.strip_prefix('%').filter(|_| rest.len() < length.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_end_where_envoy_ends_them() {
        assert_eq!(
            commands("5%% %REQ(a?b):9%TEXT%START_TIME(%Y (%H))%%%%PROTOCOL%"),
            ["REQ", "START_TIME", "PROTOCOL"]
        );
        assert_eq!(commands("%REQ(a)%%HOSTNAME%"), ["REQ", "HOSTNAME"]);
        assert_eq!(commands("%REQ(a):%%HOSTNAME%)%"), ["REQ"]);
    }

    #[test]
    fn json_hides_no_look_at_the_environment() {
        for text in [
            r#"%COALESCE({"operators":[{"command":"ENVIRONMENT","param":"HOME"}]})%"#,
            r#"%COALESCE({"operators":[{"command":"\u0045NVIRONMENT","param":"HOME"}]})%"#,
            r#"%DYNAMIC_METADATA(["a", "b)\u0025\u0025ENVIRONMENT(HOME"])%"#,
        ] {
            assert!(may_read_environment(text), "{text}");
        }
        assert!(!may_read_environment(r#"%COALESCE({"operators":[{"command":"REQ","param":"x"}]})%"#));
    }
}
