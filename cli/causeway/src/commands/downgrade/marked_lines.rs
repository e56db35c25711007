//! Turns keys of a YAML file into marked comments, and back. The owner's other lines stay as they are, also those written in between.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use bootstrap::files;
use model::OFF_FOR_DOWNGRADE as OFF;
use serde_json::{Map, Value};

/// Ends each line that has been added.
const ADDED: &str = " # by prepare-downgrade";

/// A file with a mapping at its top, as it was read or as it is going to be written.
pub(super) struct MarkedFile {
    path: PathBuf,
    read: String,
    text: String,
}

struct Line<'a> {
    /// Without the mark of one that is off.
    text: &'a str,
    is_off: bool,
    /// The key at the top that it belongs to. Comments have none.
    key: Option<&'a str>,
}

impl MarkedFile {
    /// One that does not exist is empty.
    pub(super) fn read(path: &Path) -> Result<Self> {
        let text = files::read(path)?.unwrap_or_default();
        Ok(Self { path: path.to_owned(), read: text.clone(), text })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn has_changed(&self) -> bool {
        !self.text.lines().eq(self.read.lines())
    }

    pub(super) fn has_marks(&self) -> bool {
        self.lines().any(|line| line.is_off || line.text.ends_with(ADDED))
    }

    pub(super) fn values(&self) -> Result<Map<String, Value>> {
        if !self.text.lines().any(has_content) {
            return Ok(Map::new());
        }
        runtime::yaml::from_str(&self.text).with_context(|| format!("understand {}", self.path.display()))
    }

    /// Returns the keys that it has found. What an earlier run has marked of them becomes an ordinary comment.
    pub(super) fn turn_off(&mut self, is_meant: impl Fn(&str) -> bool) -> Result<Vec<String>> {
        let mut others = self.values()?;
        let found: Vec<String> = others.keys().filter(|key| is_meant(key)).cloned().collect();
        others.retain(|key, _| !found.contains(key));
        self.edit(|line| match line.key.filter(|key| found.iter().any(|found| found == key)) {
            Some(_) if line.is_off => Some(format!("# {}", line.text)),
            Some(_) => Some(format!("{OFF}{}", line.text)),
            None => Some(line.whole()),
        });
        ensure!(
            self.values().is_ok_and(|left| left == others),
            "nothing is changed: in {}, write each of these on a line of its own, without anchors: {}",
            self.path.display(),
            found.join(", ")
        );
        Ok(found)
    }

    /// Gives a key another value, until [`Self::undo`].
    pub(super) fn set(&mut self, key: &str, value: &Value) -> Result<()> {
        self.turn_off(|other| other == key)?;
        self.append("", &format!("{key}: {value}{ADDED}"));
        let is_set = self.values().is_ok_and(|values| values.get(key) == Some(value));
        ensure!(is_set, "nothing is changed: write {} with one option on each line", self.path.display());
        Ok(())
    }

    /// Leaves a value for [`Self::undo`] to set, unless the file has one for that.
    pub(super) fn set_on_undo(&mut self, key: &str, value: &Value) {
        if !self.lines().any(|line| line.is_off && line.key == Some(key)) {
            self.append(OFF, &format!("{key}: {value}"));
        }
    }

    /// Makes the changes such that [`Self::undo`] leaves them.
    pub(super) fn remove_marks(&mut self) {
        self.edit(|line| match line.is_off {
            true => Some(format!("# {}", line.text)),
            false => Some(line.text.trim_end_matches(ADDED).to_owned()),
        });
    }

    /// Returns the keys that are back. One that the owner has set again meanwhile keeps that value.
    pub(super) fn undo(&mut self) -> Result<BTreeSet<String>> {
        self.edit(|line| (!line.text.ends_with(ADDED)).then(|| line.whole()));
        let set = self.values()?;
        self.edit(|line| match line.is_off && line.key.is_none_or(|key| set.contains_key(key)) {
            true => Some(format!("# {}", line.text)),
            false => Some(line.text.to_owned()),
        });
        Ok(self.values()?.into_iter().map(|(key, _)| key).filter(|key| !set.contains_key(key)).collect())
    }

    pub(super) fn write(&self) -> Result<()> {
        if !self.has_changed() {
            return Ok(());
        }
        files::write_options(&self.path, &self.text)
    }

    fn append(&mut self, mark: &str, line: &str) {
        let indent = " ".repeat(self.indent());
        self.edit(|line| Some(line.whole()));
        self.text += &format!("{mark}{indent}{line}\n");
    }

    fn edit(&mut self, change: impl Fn(Line<'_>) -> Option<String>) {
        self.text = self.lines().filter_map(change).map(|line| line + "\n").collect();
    }

    /// That of the keys at the top.
    fn indent(&self) -> usize {
        let mut lines = self.text.lines().map(|line| line.strip_prefix(OFF).unwrap_or(line));
        lines.find(|line| has_content(line)).map_or(0, indent_of)
    }

    fn lines(&self) -> impl Iterator<Item = Line<'_>> {
        let top = self.indent();
        let mut key = None;
        self.text.lines().map(move |whole| {
            let text = whole.strip_prefix(OFF).unwrap_or(whole);
            if has_content(text) && indent_of(text) == top && !text.trim_start().starts_with('-') {
                key = text.split_once(':').map(|(key, _)| key.trim().trim_matches(['"', '\'']));
            }
            Line { text, is_off: text.len() < whole.len(), key: key.filter(|_| has_content(text)) }
        })
    }
}

impl Line<'_> {
    fn whole(&self) -> String {
        format!("{}{}", if self.is_off { OFF } else { "" }, self.text)
    }
}

fn has_content(line: &str) -> bool {
    !["", "---"].contains(&line.trim()) && !line.trim_start().starts_with('#')
}

fn indent_of(line: &str) -> usize {
    line.len() - line.trim_start_matches(' ').len()
}

#[cfg(test)]
pub(super) mod tests {
    use serde_json::json;

    use super::*;

    pub(in crate::commands::downgrade) fn file(text: &str) -> MarkedFile {
        MarkedFile { path: "options.yaml".into(), read: text.to_owned(), text: text.to_owned() }
    }

    #[test]
    fn keys_go_and_come_back_however_the_file_is_indented() {
        let plain =
            "---\n# mine\nid: 7\nmetrics:\n- drop\n# why\n- flow\n\n\"tls\":\n  id: x\nproxy: true # this one\n";
        for text in [plain.to_owned(), plain.replace('\n', "\n  "), plain.replace('\n', "\r\n")] {
            let mut file = file(&text);
            assert_eq!(file.turn_off(|key| ["metrics", "tls", "other"].contains(&key)).unwrap(), ["metrics", "tls"]);
            file.set("proxy", &json!(false)).unwrap();
            assert_eq!(Value::from(file.values().unwrap()), json!({"id": 7, "proxy": false}));
            assert_eq!(Vec::from_iter(file.undo().unwrap()), ["metrics", "proxy", "tls"]);
            assert!(!file.has_changed(), "{}", file.text);
        }
    }

    /// Regression: a copy of the first round came back, without what had been turned on since.
    #[test]
    fn the_newest_value_of_each_key_comes_back() {
        let mut file = file("a: 1\nb: 1\nc: 1\n");
        file.turn_off(|_| true).unwrap();
        file.text += "b: 2\nwireguard: true\n";
        file.turn_off(|_| true).unwrap();
        file.text += "c: 3\n";
        file.set_on_undo("a", &json!(4));
        file.set_on_undo("d", &json!(4));
        file.undo().unwrap();
        assert_eq!(Value::from(file.values().unwrap()), json!({"a": 1, "b": 2, "c": 3, "d": 4, "wireguard": true}));
    }

    #[test]
    fn a_key_without_a_line_of_its_own_is_refused() {
        let error = file("{id: 7, hubble: true}").turn_off(|key| key == "hubble").unwrap_err().to_string();
        assert!(error.contains("options.yaml") && error.ends_with("hubble"), "{error}");
    }
}
