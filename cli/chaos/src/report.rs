//! Prints the progress of a run, and saves its report.

use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, Result};
use chaos::{Report, ScenarioReport};
use cli_support::junit::{self, Case, Outcome};
use cli_support::output::{Form, Output, print, visible};

/// With a format for programs, standard output is for the report alone.
pub(crate) fn progress(output: Output, line: &str) {
    match output.output {
        Form::Table => drop(print(&format!("{}\n", visible(line)))),
        _ => eprintln!("{}", visible(line)),
    }
}

pub(crate) fn file_name(format: &str) -> String {
    match format {
        "text" => "report.txt".to_owned(),
        "junit" => "report.xml".to_owned(),
        _ => format!("report.{format}"),
    }
}

pub(crate) fn save(report: &Report, folder: &Path) -> Result<()> {
    report.save(folder)?;
    let left_out = report.left_out.iter().map(|scenario| Case {
        name: scenario.name.to_owned(),
        seconds: 0.0,
        outcome: Outcome::Skipped("it is not a part of `all`".to_owned()),
    });
    let cases: Vec<_> = report.scenarios.iter().map(case).chain(left_out).collect();
    let file = folder.join(file_name("junit"));
    std::fs::write(&file, junit::xml("chaos", &cases, &[("target".to_owned(), report.target.clone())]))
        .with_context(|| format!("write {}", file.display()))
}

/// Saves the report, and prints it or says where it is.
pub(crate) fn conclude(report: &Report, folder: &Path, output: Output) -> Result<ExitCode> {
    save(report, folder)?;
    match output.output {
        Form::Table => print(&format!("report: {}\n", folder.join(file_name("html")).display()))?,
        Form::Json => print(&report.json()?)?,
        _ => output.value(report)?,
    }
    Ok(if report.passed() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn case(scenario: &ScenarioReport) -> Case {
    let failed = scenario.checks.iter().filter(|check| !check.passed);
    let message = failed.clone().map(|check| check.name.as_str()).collect::<Vec<_>>().join("; ");
    let details = failed.map(|check| format!("{}: {}", check.name, check.detail));
    let details = details.chain(scenario.repeat.iter().map(|command| format!("to repeat it: {command}")));
    let outcome = match scenario.passed {
        true => Outcome::Passed,
        false => Outcome::Failed { message, details: details.collect::<Vec<_>>().join("\n") },
    };
    Case { name: scenario.name.clone(), seconds: scenario.figures.seconds, outcome }
}
