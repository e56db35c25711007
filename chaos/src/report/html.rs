//! One page: a summary, and for each scenario a picture of what happened when, its checks, and its events.

use super::picture::picture;
use super::{Report, ScenarioReport};

const STYLE: &str = include_str!("page.css");
const LEGEND: &str = "<p class=\"legend\"><i class=\"fault\"></i>fault <i class=\"alarm\"></i>alarm \
    <i class=\"allowed\"></i>allowed and delivered <i class=\"forbidden\"></i>forbidden and dropped \
    <i class=\"expected\"></i>lost on a link that was cut <i class=\"failure\"></i>lost, or delivered although forbidden</p>";

impl Report {
    /// As one HTML page that needs nothing else.
    pub fn html(&self) -> String {
        let failed = self.scenarios.iter().filter(|scenario| !scenario.passed).count();
        let (count, verdict) = (self.scenarios.len(), verdict(failed == 0));
        let rows: String = (1..).zip(&self.scenarios).map(row).collect();
        let sections: String = (1..).zip(&self.scenarios).map(section).collect();
        let (target, started) = (escape(&self.target), escape(self.started.split('.').next().unwrap_or_default()));
        format!(
            "<!doctype html><html lang=\"en\"><meta charset=\"utf-8\"><meta name=\"viewport\" content=\"width=device-width\">\
             <title>Causeway chaos report</title><style>{STYLE}</style><h1>Chaos run against {target}</h1>\
             <p>{verdict} Scenarios: {count}, failed: {failed}. Started at {started} UTC.</p><table><tr><th></th><th>scenario</th>\
             <th>took</th><th>longest gap</th><th>converged after</th><th>what</th></tr>{rows}</table>{sections}</html>\n"
        )
    }
}

fn row((number, scenario): (usize, &ScenarioReport)) -> String {
    format!(
        "<tr><td>{}</td><td><a href=\"#s{number}\">{}</a></td><td>{:.1} s</td><td>{:.0} ms</td><td>{}</td><td>{}</td></tr>",
        verdict(scenario.passed),
        escape(&scenario.name),
        scenario.figures.seconds,
        scenario.longest_gap_ms,
        scenario.figures.converged_s.map(|seconds| format!("{seconds:.1} s")).unwrap_or_default(),
        escape(&scenario.what),
    )
}

fn section((number, scenario): (usize, &ScenarioReport)) -> String {
    let cells = |cells: [String; 3]| format!("<tr><td>{}</td></tr>", cells.join("</td><td>"));
    let checks = scenario.checks.iter();
    let checks: String =
        checks.map(|check| cells([verdict(check.passed), escape(&check.name), escape(&check.detail)])).collect();
    let events = scenario.timeline.iter();
    let events: String = events
        .map(|entry| {
            cells([format!("{:.1} s", entry.at), format!("{:?}", entry.kind).to_lowercase(), escape(&entry.text)])
        })
        .collect();
    let repeat =
        scenario.repeat.as_ref().map(|command| format!("<p>To repeat it: <code>{}</code></p>", escape(command)));
    format!(
        "<h2 id=\"s{number}\">{} {}</h2><p>{}</p>{}{}{LEGEND}<table>{checks}</table>\
         <details><summary>Events</summary><table>{events}</table></details>",
        verdict(scenario.passed),
        escape(&scenario.name),
        escape(&scenario.what),
        repeat.unwrap_or_default(),
        picture(scenario),
    )
}

fn verdict(passed: bool) -> String {
    if passed { "<span class=\"holds\">holds</span>" } else { "<span class=\"failed\">FAILED</span>" }.to_owned()
}

pub(super) fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}
