//! `causeway policy validate` and `policy test`: check files without an agent.

use std::fmt::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use cli_support::output::{Form, Output, Tone, paint, print, visible};
use policy_check::{File, FlowResult, ObjectState, Report, State};

/// Exits with 1 if an object is refused, or a policy is too large
#[derive(clap::Args)]
pub(super) struct Validate {
    /// Manifests, or directories with manifests; - is standard input
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,
    /// Most policy entries that one identity may have in the kernel, as the agents have it
    #[arg(long, default_value_t = policy_check::MAX_ROWS, value_parser = clap::value_parser!(u32).range(256..=65_536))]
    bpf_policy_map_max: u32,
    /// Release whose defaults the agents have [default: the newest]
    #[arg(long, value_name = "RELEASE")]
    defaults_of: Option<model::Defaults>,
    #[command(flatten)]
    policy: k8s::PolicyOptions,
}

/// Exits with 1 if a flow has another verdict than expected, or a file is wrong
#[derive(clap::Args)]
pub(super) struct Test {
    /// Manifests and documents of the kind PolicyTest, or directories with them; - is standard input
    #[arg(required = true, value_name = "FILE")]
    paths: Vec<PathBuf>,
}

const STATES: [(State, &str, Tone); 4] = [
    (State::InForce, "in force", Tone::Good),
    (State::Partial, "in part", Tone::Doubtful),
    (State::Refused, "refused", Tone::Bad),
    (State::Ignored, "ignored", Tone::Good),
];

pub(super) fn read(paths: &[PathBuf]) -> Vec<File> {
    paths.iter().flat_map(|path| k8s::read_path(path)).collect()
}

// === impl Validate ===

impl Validate {
    pub(super) fn run(&self, output: Output) -> Result<ExitCode> {
        let usual = k8s::ParseOptions::new(model::ClusterName::DEFAULT);
        let options =
            k8s::ParseOptions { policy: self.policy, defaults: self.defaults_of.unwrap_or_default(), ..usual };
        let objects = policy_check::validate_for(&read(&self.paths), &options, self.bpf_policy_map_max);
        match output.output {
            Form::Table => print(&(objects.iter().map(object_lines).collect::<String>() + &totals(&objects)))?,
            _ => output.value(&objects)?,
        }
        Ok(if objects.iter().any(|object| object.state == State::Refused) {
            ExitCode::FAILURE
        } else {
            ExitCode::SUCCESS
        })
    }
}

pub(crate) fn object_lines(object: &ObjectState) -> String {
    let ObjectState { file, line, kind, namespace, name, .. } = object;
    let state = STATES.iter().find(|(state, ..)| *state == object.state);
    let state = state.map(|(_, word, tone)| paint(*tone, &format!("{word:<8}"))).unwrap_or_default();
    let slash = if namespace.is_empty() { "" } else { "/" };
    let mut text =
        format!("{state}  {}\n", visible(format!("{file}:{line}  {kind} {namespace}{slash}{name}").trim_end()));
    for detail in object.missing.iter().cloned().chain(object.remarks.iter().map(|remark| format!("note: {remark}"))) {
        // Writing to a string does not fail.
        writeln!(text, "{:10}{}", "", visible(&detail)).ok();
    }
    text
}

fn totals(objects: &[ObjectState]) -> String {
    let line = |what: &str, keep: &dyn Fn(&&ObjectState) -> bool| {
        let count = |state| objects.iter().filter(keep).filter(|object| object.state == state).count();
        let counts = STATES.map(|(state, word, _)| format!("{} {word}", count(state))).join(", ");
        format!("{what}: {} ({counts})\n", objects.iter().filter(keep).count())
    };
    let is_policy = |object: &&ObjectState| model::PolicyKind::from_name(&object.kind).is_some();
    format!("\n{}{}", line("objects", &|_| true), line("network policies", &is_policy))
}

// === impl Test ===

impl Test {
    pub(super) fn run(&self, output: Output) -> Result<ExitCode> {
        let report = policy_check::run_tests(&read(&self.paths));
        match output.output {
            Form::Table => print(&report_text(&report))?,
            _ => output.value(&report)?,
        }
        report.errors.iter().for_each(|error| eprintln!("error: {}", visible(error)));
        Ok(if report.has_passed() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }
}

fn report_text(report: &Report) -> String {
    let mut text = String::new();
    for FlowResult { place, flow, verdict, expected, reason, near, .. } in &report.flows {
        let mark = if verdict == expected { paint(Tone::Good, "ok  ") } else { paint(Tone::Bad, "FAIL") };
        writeln!(text, "{mark}  {verdict:<7}  {}", visible(&format!("{flow}  ({reason})"))).ok();
        if verdict != expected {
            writeln!(text, "      {} expects it to be {expected}", visible(place)).ok();
            text.extend(near.iter().map(|near| format!("      nearly: {}\n", visible(near))));
        }
    }
    text.extend(report.notes.iter().map(|note| format!("note: {}\n", visible(note))));
    let failed = report.flows.iter().filter(|flow| flow.verdict != flow.expected).count();
    text + &format!("flows: {} passed, {failed} failed; errors: {}\n", report.flows.len() - failed, report.errors.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_example_of_the_manual_prints_what_it_says() {
        let page = include_str!("../../../../../docs/policy-tests.md");
        let block =
            |language: &str| page.split_once(&format!("```{language}\n")).unwrap().1.split_once("```").unwrap().0;
        let name = "shop.yaml".into();
        let reading = k8s::read(&name, &k8s::Text { text: block("yaml").to_owned(), is_whole: true });
        assert_eq!(report_text(&policy_check::run_tests(&[(name, Ok(reading))])), block("text"));
    }
}
