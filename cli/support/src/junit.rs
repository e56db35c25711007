//! Formats results as JUnit XML.

use crate::output::visible_lines;

/// One test.
pub struct Case {
    pub name: String,
    pub seconds: f64,
    pub outcome: Outcome,
}

/// How a test has ended.
pub enum Outcome {
    Passed,
    Skipped(String),
    Failed {
        message: String,
        details: String,
    },
    /// It could not be run to its end.
    Error(String),
}

/// A file with one suite.
pub fn xml(suite: &str, cases: &[Case], properties: &[(String, String)]) -> String {
    let case = |Case { name, seconds, outcome }: &Case| {
        let content = match outcome {
            Outcome::Passed => String::new(),
            Outcome::Skipped(reason) => format!("<skipped message=\"{}\"/>", escape(reason)),
            Outcome::Failed { message, details } => {
                format!("<failure message=\"{}\">{}</failure>", escape(message), escape(details))
            }
            Outcome::Error(error) => format!("<error message=\"{}\"/>", escape(error)),
        };
        let name = escape(name);
        format!("    <testcase name=\"{name}\" classname=\"{suite}\" time=\"{seconds:.3}\">{content}</testcase>\n")
    };
    let property = |(name, value): &(String, String)| {
        format!("      <property name=\"{}\" value=\"{}\"/>\n", escape(name), escape(value))
    };
    let count = |is: fn(&Outcome) -> bool| cases.iter().filter(|case| is(&case.outcome)).count();
    let counts = format!(
        "tests=\"{}\" failures=\"{}\" errors=\"{}\" skipped=\"{}\" time=\"{:.3}\"",
        cases.len(),
        count(|outcome| matches!(outcome, Outcome::Failed { .. })),
        count(|outcome| matches!(outcome, Outcome::Error(_))),
        count(|outcome| matches!(outcome, Outcome::Skipped(_))),
        cases.iter().fold(0.0, |sum, case| sum + case.seconds),
    );
    format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites {counts}>\n  \
         <testsuite name=\"{suite}\" {counts}>\n    <properties>\n{}    </properties>\n{}  \
         </testsuite>\n</testsuites>\n",
        properties.iter().map(property).collect::<String>(),
        cases.iter().map(case).collect::<String>(),
    )
}

/// XML cannot hold control characters, U+FFFE or U+FFFF, not even as references.
fn escape(text: &str) -> String {
    let text = visible_lines(text).replace(['\u{fffe}', '\u{ffff}'], "\u{fffd}");
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}
