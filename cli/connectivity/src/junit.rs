//! Writes the results as JUnit XML.

use std::fs::File;
use std::io::Write;
use std::path::Path;

use anyhow::{Context, Result};
use cli_support::output::visible_lines;

use super::results::{Results, Verdict};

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
    let case = |name: &str, seconds: f64, content: &str| {
        format!("    <testcase name=\"{name}\" classname=\"{SUITE}\" time=\"{seconds:.3}\">{content}</testcase>\n")
    };
    let (mut cases, mut failures, mut skipped, mut seconds) = (Vec::new(), 0, 0, 0.0);
    for result in &results.done {
        let failed = result.failures();
        let content = match &result.verdict {
            Verdict::Skipped(reason) => {
                skipped += 1;
                format!("<skipped message=\"{}\"/>", escape(reason))
            }
            Verdict::Ran(_) if failed.is_empty() => String::new(),
            Verdict::Ran(_) => {
                failures += 1;
                format!("<failure message=\"{} actions failed\">{}</failure>", failed.len(), escape(&failed.join("\n")))
            }
        };
        seconds += result.took.as_secs_f64();
        cases.push(case(&result.name, result.took.as_secs_f64(), &content));
    }
    cases.extend(
        error.map(|error| case("run", 0.0, &format!("<error message=\"{}\"/>", escape(&format!("{error:#}"))))),
    );
    let property = |(name, value): &(String, String)| {
        format!("      <property name=\"{}\" value=\"{}\"/>\n", escape(name), escape(value))
    };
    let (tests, errors) = (cases.len(), usize::from(error.is_some()));
    let counts = format!(
        "tests=\"{tests}\" failures=\"{failures}\" errors=\"{errors}\" skipped=\"{skipped}\" time=\"{seconds:.3}\""
    );
    format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites {counts}>\n  \
         <testsuite name=\"{SUITE}\" {counts}>\n    <properties>\n{}    </properties>\n{}  \
         </testsuite>\n</testsuites>\n",
        properties.iter().map(property).collect::<String>(),
        cases.concat()
    )
}

/// XML cannot hold control characters, U+FFFE or U+FFFF, not even as references.
fn escape(text: &str) -> String {
    let text = visible_lines(text).replace(['\u{fffe}', '\u{ffff}'], "\u{fffd}");
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

#[cfg(test)]
mod tests {
    use super::super::results::{Check, TestResult};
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
