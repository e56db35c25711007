//! Writes the results as JUnit XML.

use std::fs::File;
use std::io::Write;
use std::path::Path;

use anyhow::{Context, Result};
use cli_support::junit::{self, Case, Outcome};

use super::results::{Results, TestResult, Verdict};

const SUITE: &str = "connectivity test";

pub(super) fn create(path: &Path) -> Result<File> {
    File::create(path).with_context(|| format!("--junit-file: create {}", path.display()))
}

/// `error` ended the run early. It is a test case of its own, so that the file does not look like a success.
pub(super) fn write(
    mut file: File,
    results: &Results,
    error: Option<&anyhow::Error>,
    properties: &[(String, String)],
) -> Result<()> {
    file.write_all(xml(results, error, properties).as_bytes()).context("write --junit-file")
}

fn xml(results: &Results, error: Option<&anyhow::Error>, properties: &[(String, String)]) -> String {
    let case = |result: &TestResult| {
        let failed = result.failures();
        let outcome = match &result.verdict {
            Verdict::Skipped(reason) => Outcome::Skipped(reason.clone()),
            Verdict::Ran(_) if failed.is_empty() => Outcome::Passed,
            Verdict::Ran(_) => {
                Outcome::Failed { message: format!("{} actions failed", failed.len()), details: failed.join("\n") }
            }
        };
        Case { name: result.name.clone(), seconds: result.took.as_secs_f64(), outcome }
    };
    let end =
        error.map(|error| Case { name: "run".into(), seconds: 0.0, outcome: Outcome::Error(format!("{error:#}")) });
    junit::xml(SUITE, &Vec::from_iter(results.done.iter().map(case).chain(end)), properties)
}

#[cfg(test)]
mod tests {
    use super::super::results::Check;
    use super::*;

    #[test]
    fn failures_skips_and_an_early_end_are_counted_and_text_stays_text() {
        let mut results = Results::new(3, false);
        let result =
            |name: &str, verdict| TestResult { name: name.into(), took: std::time::Duration::from_secs(1), verdict };
        let check = Check { what: "a -> b".into(), failure: Some("</failure>\0&".into()) };
        results.done =
            vec![result("bad", Verdict::Ran(vec![check])), result("other", Verdict::Skipped("no \"proxy\"".into()))];
        let xml = xml(&results, Some(&anyhow::anyhow!("stopped")), &[("job".into(), "\"><".into())]);
        for part in [
            r#"<testsuites tests="3" failures="1" errors="1" skipped="1" time="2.000">"#,
            r#">a -&gt; b: &lt;/failure&gt;\u{0}&amp;</failure>"#,
            r#"<skipped message="no &quot;proxy&quot;"/>"#,
            r#"<error message="stopped"/>"#,
            r#"<property name="job" value="&quot;&gt;&lt;"/>"#,
        ] {
            assert!(xml.contains(part), "no {part} in {xml}");
        }
    }
}
