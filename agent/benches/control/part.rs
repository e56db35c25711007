//! Runs one side of a comparison, Cilium's packages or ours, as a process. The line "end" follows each answer.

use std::io::{BufRead, BufReader, Lines, Write};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use anyhow::{Context, Result, bail};
use serde_json::Value;

use crate::server::binary;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Side {
    Cilium,
    Ours,
}

/// The process of one side. Dropping it stops it.
pub(crate) struct Part {
    child: Child,
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
    /// Its first answer, after it has started.
    pub(crate) began: Vec<String>,
}

impl Part {
    pub(crate) fn start(side: Side, part: &str, words: &[String]) -> Result<Self> {
        let program = match side {
            Side::Cilium => binary("CAUSEWAY_BENCH_CILIUM")?,
            Side::Ours => std::env::current_exe()?,
        };
        let mut command = Command::new(program);
        command.arg(part).args(words).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().with_context(|| format!("start {side:?}"))?;
        let input = child.stdin.take().context("its input is a pipe")?;
        let output = BufReader::new(child.stdout.take().context("its output is a pipe")?).lines();
        let mut part = Self { child, input, output, began: Vec::new() };
        part.began = part.answer()?;
        Ok(part)
    }

    pub(crate) fn ask(&mut self, command: &str) -> Result<Vec<String>> {
        writeln!(self.input, "{command}")?;
        self.answer()
    }

    fn answer(&mut self) -> Result<Vec<String>> {
        let mut lines = Vec::new();
        for line in self.output.by_ref() {
            let line = line?;
            match line.as_str() {
                "end" => return Ok(lines),
                failed if failed.starts_with("error") => bail!("{failed}"),
                // Warnings of Cilium's side.
                complaint if complaint.starts_with("complaint") => eprintln!("{complaint}"),
                _ => lines.push(line),
            }
        }
        bail!("it ended after {lines:?}")
    }
}

impl Drop for Part {
    fn drop(&mut self) {
        // The process may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns a number from the JSON object in the first line of an answer.
pub(crate) fn number(answer: &[String], field: &str) -> Result<f64> {
    let line = answer.first().context("an empty answer")?;
    let object: Value = serde_json::from_str(line).with_context(|| line.clone())?;
    object[field].as_f64().with_context(|| format!("no {field} in {line}"))
}

/// Runs our side of a comparison: prints the first answer, and then an answer to each line of input.
pub(crate) fn play(first: String, mut answer: impl FnMut(&str) -> Result<String>) -> Result<()> {
    println!("{first}\nend");
    for line in std::io::stdin().lines() {
        match answer(&line?) {
            Ok(text) if text.is_empty() => println!("end"),
            Ok(text) => println!("{text}\nend"),
            Err(error) => println!("error: {error:#}\nend"),
        }
    }
    Ok(())
}
