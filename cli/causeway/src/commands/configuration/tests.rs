use std::collections::BTreeMap;
use std::path::Path;

use clap::CommandFactory;

use super::*;
use crate::Args as Causeway;

const BEGIN: &str = "<!-- options: `causeway configuration markdown` -->\n";
const END: &str = "<!-- end of options -->";

/// The file as it is when every option in it is set.
fn all_set(process: Process) -> String {
    let file = yaml::file(process, &Causeway::command());
    let is_option =
        |line: &str| line.strip_prefix('#').is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_lowercase()));
    let line = |line: &str| if is_option(line) { format!("{}\n", &line[1..]) } else { format!("{line}\n") };
    file.lines().map(line).collect()
}

/// A file whose lines did not parse, or whose values the process refused, would fail a first start.
#[test]
fn a_file_with_every_option_set_is_accepted() {
    for process in Process::ALL {
        let text = all_set(process);
        let options: BTreeMap<String, serde_json::Value> = serde_saphyr::from_str(&text).unwrap();
        let command = Causeway::command();
        let known = process.command(&command).get_arguments().filter_map(clap::Arg::get_long);
        let known: Vec<_> = known.filter(|name| !["config", "config-dir"].contains(name)).collect();
        assert_eq!(options.len(), known.len(), "{process:?}: every option once");
        let flag = |(name, value): (&String, &serde_json::Value)| match value {
            serde_json::Value::String(text) => format!("--{name}={text}"),
            other => format!("--{name}={other}"),
        };
        let words = ["causeway"].iter().chain(process.words()).map(ToString::to_string);
        let parsed = Causeway::command().try_get_matches_from(words.chain(options.iter().map(flag)));
        parsed.unwrap_or_else(|error| panic!("{process:?}: {error}\n{text}"));
    }
}

#[test]
fn a_file_as_it_is_printed_sets_nothing() {
    for process in Process::ALL {
        let file = yaml::file(process, &Causeway::command());
        assert_eq!(file.lines().find(|line| !line.is_empty() && !line.starts_with('#')), None, "{process:?}");
    }
}

#[test]
fn every_option_has_a_heading_a_meaning_and_a_value() {
    let command = Causeway::command();
    for process in Process::ALL {
        for (heading, options) in option::grouped(process.command(&command)) {
            for it in options {
                assert_ne!(heading, groups::OTHER, "--{}: add it to GROUPS in configuration/groups.rs", it.name);
                assert!(!it.meaning.is_empty(), "--{} has no help", it.name);
                let value = it.default.is_some() || groups::example(&it.name).is_some() || it.name == "config-dir";
                // The default of these options is an empty text, which is a valid value.
                let empty = ["labels", "fixed-identity-mapping"].contains(&it.name.as_str());
                assert!(value || empty, "--{}: add an example to EXAMPLES in configuration/groups.rs", it.name);
            }
        }
    }
}

/// The page is what the command prints: `UPDATE_EXPECT=1` writes it.
#[test]
fn the_page_has_the_options_of_now() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/configuration.md");
    let page = std::fs::read_to_string(&path).unwrap();
    let (head, rest) = page.split_once(BEGIN).expect("a marker where the options begin");
    let (options, tail) = rest.split_once(END).expect("a marker where the options end");
    let now = markdown::tables(&Causeway::command());
    if std::env::var_os("UPDATE_EXPECT").is_some() {
        std::fs::write(&path, format!("{head}{BEGIN}{now}{END}{tail}")).unwrap();
    } else {
        let command = "UPDATE_EXPECT=1 cargo test -p causeway --lib the_page_has_the_options_of_now";
        assert!(options == now, "docs/configuration.md is out of date; renew it: {command}");
    }
}
