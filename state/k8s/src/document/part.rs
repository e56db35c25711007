//! The text of one document, which its objects share for their messages.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use runtime::yaml::{odd_space, respell};

use crate::yaml::Lines;

/// A part of a file. What messages need is looked up once, however many objects and mistakes the part has.
#[derive(Debug, Default)]
pub(super) struct Part {
    text: String,
    /// The line of the file in which the text begins, from 1.
    first: u32,
    lines: OnceLock<Lines>,
    odd_spaces: OnceLock<BTreeMap<u32, String>>,
}

impl Part {
    pub(super) fn new(text: &str, first: u32) -> Self {
        Self { text: text.to_owned(), first, ..Self::default() }
    }

    /// The line in the file of a field, or of the nearest parent that exists.
    pub(super) fn line_of(&self, path: &str) -> Option<u32> {
        let lines = self.lines.get_or_init(|| Lines::of(respell(&self.text).as_ref().unwrap_or(&self.text)));
        lines.find(path).map(|line| self.first + line - 1)
    }

    /// Reports a Unicode space in a line of the file, which YAML treats as a letter.
    pub(super) fn odd_space(&self, line: u32) -> Option<&String> {
        let find = || (self.first..).zip(self.text.lines()).filter_map(|(at, line)| Some((at, odd_space(line)?)));
        self.odd_spaces.get_or_init(|| find().collect()).get(&line)
    }
}

impl PartialEq for Part {
    fn eq(&self, other: &Self) -> bool {
        (self.first, &self.text) == (other.first, &other.text)
    }
}
