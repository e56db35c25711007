//! A scenario's timeline as SVG: a lane for each fault, each alarm and each path, over one axis of time.

use super::html::escape;
use super::{PathReport, ScenarioReport};
use crate::timeline::SpanKind;

const WIDTH: f64 = 1100.0;
/// The names of lanes are left of this, and their counts right of `RIGHT`.
const LEFT: f64 = 350.0;
const RIGHT: f64 = 990.0;
const NAME_LENGTH: usize = 60;
const LANE: f64 = 16.0;
const AXIS: f64 = 20.0;

#[derive(Default)]
struct Lane {
    name: String,
    /// A class of the style sheet, and from when to when. Later ones cover earlier ones.
    bars: Vec<(&'static str, (f64, f64))>,
    count: String,
}

pub(super) fn picture(scenario: &ScenarioReport) -> String {
    let lanes = lanes(scenario);
    let (end, height) = (scenario.figures.seconds.max(0.1), AXIS + LANE * lanes.len() as f64);
    let x = |at: f64| LEFT + (at / end).clamp(0.0, 1.0) * (RIGHT - LEFT);
    let bar = |class: &str, (from, until): (f64, f64), y: f64, height: f64| {
        let (left, width) = (x(from), (x(until) - x(from)).max(2.0));
        format!(
            "<rect class=\"{class}\" x=\"{left:.1}\" y=\"{y}\" width=\"{width:.1}\" height=\"{height}\">\
             <title>{from:.1} to {until:.1} s</title></rect>"
        )
    };
    let mut parts = vec![format!("<svg viewBox=\"0 0 {WIDTH} {height}\" role=\"img\" aria-label=\"timeline\">")];
    let faults = scenario.spans.iter().filter(|span| span.kind == SpanKind::Fault);
    parts.extend(faults.map(|span| bar("band", (span.from, span.until), AXIS, height - AXIS)));
    let step =
        [1.0, 2.0, 5.0, 10.0, 30.0, 60.0, 300.0].into_iter().find(|step| end / step <= 12.0).unwrap_or(end / 4.0);
    for at in (0..).map(|tick| f64::from(tick) * step).take_while(|at| *at <= end) {
        let x = x(at);
        parts.push(format!(
            "<line x1=\"{x:.1}\" x2=\"{x:.1}\" y1=\"16\" y2=\"{height}\"/>\
             <text x=\"{x:.1}\" y=\"12\" text-anchor=\"middle\">{at:.0} s</text>"
        ));
    }
    for (y, lane) in (0..).map(|number| AXIS + LANE * f64::from(number)).zip(&lanes) {
        let mut short: String = lane.name.chars().take(NAME_LENGTH).collect();
        short.extend((short.len() < lane.name.len()).then_some('…'));
        let (name, short, line) = (escape(&lane.name), escape(&short), y + 11.0);
        parts.push(format!("<text y=\"{line}\">{short}<title>{name}</title></text>"));
        parts.push(format!("<text x=\"{}\" y=\"{line}\">{}</text>", RIGHT + 8.0, lane.count));
        parts.extend(lane.bars.iter().map(|(class, time)| match *class {
            "allowed" | "forbidden" => bar(class, *time, y + 6.0, 3.0),
            _ => bar(class, *time, y + 2.0, 11.0),
        }));
    }
    parts.concat() + "</svg>"
}

fn lanes(scenario: &ScenarioReport) -> Vec<Lane> {
    let mut spans: Vec<_> = scenario.spans.iter().collect();
    spans.sort_by(|one, other| one.kind.cmp(&other.kind).then(one.from.total_cmp(&other.from)));
    let mut lanes = Vec::new();
    for span in spans {
        let class = if span.kind == SpanKind::Fault { "fault" } else { "alarm" };
        lane(&mut lanes, &span.name).bars.push((class, (span.from, span.until)));
    }
    let mut paths: Vec<_> = scenario.paths.iter().collect();
    paths.sort_by_key(|path| !path.allowed);
    lanes.extend(paths.into_iter().map(of_path));
    lanes
}

fn lane<'a>(lanes: &'a mut Vec<Lane>, name: &str) -> &'a mut Lane {
    let at = lanes.iter().position(|lane| lane.name == name).unwrap_or(lanes.len());
    if at == lanes.len() {
        lanes.push(Lane { name: name.to_owned(), ..Lane::default() });
    }
    &mut lanes[at]
}

fn of_path(path: &PathReport) -> Lane {
    let mut bars = vec![(if path.allowed { "allowed" } else { "forbidden" }, (path.from, path.until))];
    bars.extend(path.marks.iter().map(|time| ("expected", *time)));
    bars.extend(path.failures.iter().map(|time| ("failure", *time)));
    let count = match path.allowed {
        true => format!("{} of {} lost", path.sent.saturating_sub(path.answered), path.sent),
        false => format!("{} of {} got in", path.received, path.sent),
    };
    Lane { name: path.name.clone(), bars, count }
}
