//! Reads the commands that a page tells its reader to type. These are `sh` blocks that begin with `# on HOST` or
//! `# on HOST and HOST`.
//!
//! A `text` block after such a block shows the output. Words that contain a digit (times, addresses, tokens) may
//! differ.

use anyhow::{Context, Result, bail, ensure};

/// Commands to type on one or several hosts.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Block {
    pub(crate) hosts: Vec<String>,
    pub(crate) lines: String,
    /// The expected output; empty if the page shows none.
    pub(crate) output: String,
}

impl Block {
    /// Whether it only lists things or sends requests from pods, and so can be repeated.
    pub(crate) fn is_question(&self) -> bool {
        let is_request = |line: &str| line.split(' ').any(|word| ["curl", "wget"].contains(&word));
        let is_list = |line: &str| line.starts_with("causeway ") && line.ends_with(" list");
        self.lines.lines().all(|line| is_request(line) || is_list(line))
    }
}

/// The blocks of a page, in order.
pub(crate) fn blocks(page: &str) -> Result<Vec<Block>> {
    let mut blocks: Vec<Block> = Vec::new();
    let mut fences = page.split("\n```");
    fences.next();
    // Skip the prose between two code blocks.
    while let Some(fence) = fences.next() {
        let between = fences.next().context("a block of the page has no end")?;
        let (kind, text) = fence.split_once('\n').context("a block of the page is empty")?;
        match kind {
            "sh" => {
                let (first, lines) = text.split_once('\n').context("a block has one line")?;
                let hosts =
                    first.strip_prefix("# on ").with_context(|| format!("{first:?} does not say which host"))?;
                let hosts = hosts.replace(" and ", ", ").split(", ").map(str::to_owned).collect();
                blocks.push(Block { hosts, lines: lines.to_owned(), output: String::new() });
            }
            "text" => blocks.last_mut().context("the page begins with output")?.output = text.to_owned(),
            // Files to read, not commands to type.
            "yaml" | "toml" => {}
            other => bail!("the page has a block of {other:?}, of which this test knows nothing"),
        }
        ensure!(!between.contains("```"), "a block begins within a line: {between}");
    }
    Ok(blocks)
}

/// Whether the output matches the one on the page.
pub(crate) fn is_as_shown(shown: &str, printed: &str) -> bool {
    plain(shown) == plain(printed)
}

fn plain(text: &str) -> Vec<&str> {
    text.split_whitespace().map(|word| if word.contains(|c: char| c.is_ascii_digit()) { "0" } else { word }).collect()
}

#[test]
fn a_page_is_read_as_its_reader_does() {
    let page = "Do:\n\n```sh\n# on a1 and b1\nx\ny\n```\n\nThat says:\n\n```text\nup in 3 s\n```\n";
    let hosts = vec!["a1".to_owned(), "b1".to_owned()];
    let read = Block { hosts, lines: "x\ny".to_owned(), output: "up in 3 s".to_owned() };
    assert_eq!(blocks(page).unwrap(), [read]);
    assert!(is_as_shown("up in 3 s", "up  in 12 s\n") && !is_as_shown("up in 3 s", "down in 3 s"));
    assert!(blocks("Do:\n```sh\nx\ny\n```\n").is_err());
}
