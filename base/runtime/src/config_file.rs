//! Reads options from a YAML file: one key per option, with a scalar or a list of scalars as its value.
//!
//! Values are kept as written: `1.10` does not become the number 1.1, nor `010` the number 8. The option's own parser
//! interprets them. Nested mappings, aliases and additional documents are errors.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use granit_parser::{Event, Parser, ScalarStyle};

use crate::text_file::decode;
use crate::yaml;

/// Maximum size of a configuration file. All options of all processes, with comments, need about a tenth of it.
const MAX_BYTES: u64 = 1 << 20;

/// One option as written in a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Setting {
    pub(crate) name: String,
    pub(crate) value: String,
    pub(crate) line: usize,
}

/// Why a configuration file could not be used.
#[derive(Debug, thiserror::Error)]
pub enum ConfigFileError {
    /// It cannot be opened or read.
    #[error("--config: read {}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// The file is larger than `MAX_BYTES`.
    #[error("--config: {} has more than {MAX_BYTES} bytes: is it the right file?", .0.display())]
    TooLarge(PathBuf),
    /// The file is not UTF-8.
    #[error("--config: {}:{line} is not UTF-8: save the file as UTF-8", path.display())]
    Encoding {
        /// The file.
        path: PathBuf,
        /// The first line that is not UTF-8.
        line: usize,
    },
    /// The file is not valid YAML, or not a flat list of options.
    #[error("--config: {}:{line}: {what}", path.display())]
    Form {
        /// The file.
        path: PathBuf,
        /// The line with the error.
        line: usize,
        /// What is wrong.
        what: String,
    },
}

/// Reads the options of a file as name and value, for commands that inspect the configuration of processes.
///
/// # Errors
///
/// [`ConfigFileError`].
pub fn read_options(path: &Path) -> Result<Vec<(String, String)>, ConfigFileError> {
    Ok(read(path)?.into_iter().map(|setting| (setting.name, setting.value)).collect())
}

/// Reads a file's options in order. A key without a value is skipped.
pub(crate) fn read(path: &Path) -> Result<Vec<Setting>, ConfigFileError> {
    let failed = |source| ConfigFileError::Read { path: path.to_owned(), source };
    let mut bytes = Vec::new();
    // Limits the bytes read instead of checking the file size, because a pipe has no size.
    File::open(path).map_err(failed)?.take(MAX_BYTES + 1).read_to_end(&mut bytes).map_err(failed)?;
    if bytes.len() as u64 > MAX_BYTES {
        return Err(ConfigFileError::TooLarge(path.to_owned()));
    }
    let text = decode(bytes).map_err(|line| ConfigFileError::Encoding { path: path.to_owned(), line })?;
    parse(&text).map_err(|(line, what)| ConfigFileError::Form { path: path.to_owned(), line, what })
}

/// Parses the options. An error has the line and a description.
pub(crate) fn parse(text: &str) -> Result<Vec<Setting>, (usize, String)> {
    const FORM: &str = "a configuration is a list of lines such as `cluster-name: east`";
    let mut settings: Vec<Setting> = Vec::new();
    // `name` is the option whose value comes next, `items` the elements of its list so far.
    let (mut name, mut items): (Option<(String, usize)>, Option<Vec<String>>) = (None, None);
    let (mut documents, mut depth) = (0, 0);
    let text = yaml::respell(text).unwrap_or_else(|| text.to_owned());
    // The syntax comes first: a slip of the pen can look like a nested option or a second document.
    if let Some(error) = Parser::new_from_str(&text).find_map(Result::err) {
        let error = yaml::Error::from(error).explained(&text);
        return Err((error.line, error.why));
    }
    let mut first_lines = HashMap::new();
    for (event, span) in Parser::new_from_str(&text).map_while(Result::ok) {
        let line = span.start.line();
        let refused = |what: &str| Err((line, what.to_owned()));
        match event {
            Event::DocumentStart { .. } => {
                documents += 1;
                if documents > 1 {
                    return refused("a second document begins here: put all options into one");
                }
            }
            Event::MappingStart { .. } if depth == 0 => depth = 1,
            Event::MappingStart { .. } => {
                let (name, _) = name.unwrap_or_default();
                return Err((line, format!("{name} has keys of its own: an option has a value or a list")));
            }
            Event::SequenceStart { .. } if name.is_some() && items.is_none() => items = Some(Vec::new()),
            Event::SequenceStart { .. } if depth == 0 => return refused(FORM),
            Event::SequenceStart { .. } => return refused("a list within a list is no option's value"),
            Event::SequenceEnd { .. } => {
                let (name, line) = name.take().unwrap_or_default();
                first_lines.insert(name.clone(), line);
                settings.push(Setting { name, value: items.take().unwrap_or_default().join(","), line });
            }
            Event::Alias { .. } => return refused("aliases are not supported: write the value out"),
            Event::Scalar { value, style, .. } => {
                let is_null = matches!(style, ScalarStyle::Plain { .. }) && ["", "~", "null"].contains(&&*value);
                match (&mut name, &mut items) {
                    _ if depth == 0 && is_null => {}
                    _ if depth == 0 => {
                        return yaml::cause(&text, line, "", yaml::Quoting::Nothing).map_or_else(|| refused(FORM), Err);
                    }
                    (Some(_), Some(items)) => items.push(value.into_owned()),
                    (Some(_), None) => {
                        let (name, line) = name.take().unwrap_or_default();
                        if !is_null {
                            first_lines.insert(name.clone(), line);
                            settings.push(Setting { name, value: value.into_owned(), line });
                        }
                    }
                    (None, _) => {
                        if let Some(first) = first_lines.get(&*value) {
                            return Err((line, format!("{value} is given twice, first in line {first}: remove one")));
                        }
                        name = Some((value.into_owned(), line));
                    }
                }
            }
            _ => {}
        }
    }
    Ok(settings)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(text: &str) -> String {
        match parse(text) {
            Ok(settings) => settings.iter().map(|one| format!("{}={};", one.name, one.value)).collect(),
            Err((line, what)) => format!("{line}: {what}"),
        }
    }

    #[test]
    fn values_are_what_is_written() {
        fn check(text: &str, expected: &str) {
            assert_eq!(shown(text), expected, "{text:?}");
        }
        check("cluster-name: east  \ncluster-id: 010 # a comment\r\n", "cluster-name=east;cluster-id=010;");
        check("a: \"1.10\"\nb: 1.10\nc: 'it''s'\nd: yes\ne: ''\n", "a=1.10;b=1.10;c=it's;d=yes;e=;");
        check("devices: [eth0, eth1]\nlog-opt:\n- a=b\n- c=d\n", "devices=eth0,eth1;log-opt=a=b,c=d;");
        check("---\na:\nb: ~\nc: 1\n...\n", "c=1;");
        check("", "");
        check("# nothing yet\n", "");
        check(&format!("{}a: 1\n{}b: 2\n", "# x\n".repeat(500), "  # y\n".repeat(500)), "a=1;b=2;");
        check(&format!("a:\n{}b: 2\n", "# y\n".repeat(500)), "b=2;");
    }

    #[test]
    fn what_is_no_list_of_options_is_refused_by_line() {
        fn check(text: &str, expected: &str) {
            let got = shown(text);
            assert!(got.starts_with(expected), "{text:?}: {got}");
        }
        check("a: 1\na: 2\n", "2: a is given twice, first in line 1");
        check("a:\n  b: 1\n", "2: a has keys of its own");
        check("a: [[1]]\n", "1: a list within a list");
        check("- a\n", "1: a configuration is a list of lines such as");
        check("cluster-name=east\n", "1: a configuration is a list of lines such as");
        check("a: 1\n---\nb: 1\n", "2: a second document");
        check("a: &x 1\nb: *x\n", "2: aliases");
        check("a: \"1\n", "");
        check("a: 1\n b: 2\n", "2: the line is indented further than line 1");
        check("# note\n a: 1\nb: 2\n", "2: the line is indented further than line 3");
        check("a: 1\nb:2\nc: 3\n", "2: a space is missing after the colon");
        check("a:1\n", "1: a space is missing after the colon");
        check("a: 1\nb:\u{a0}2\n", "2: there is a no-break space");
    }
}
