//! `--test`: selects tests and their scenarios by regular expressions.

use std::str::FromStr;

use regex::Regex;

use super::catalog::{Kind, Test};

#[derive(Debug, Clone)]
pub(super) struct Pattern {
    regex: Regex,
    is_negated: bool,
}

impl FromStr for Pattern {
    type Err = regex::Error;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Ok(Self { regex: text.strip_prefix('!').unwrap_or(text).parse()?, is_negated: text.starts_with('!') })
    }
}

/// Keeps what a plain pattern matches, or everything if there is none, except what a negated pattern matches.
pub(super) fn select(mut tests: Vec<Test>, patterns: &[Pattern]) -> Vec<Test> {
    let is_selected = |test: &str, scenario: &str| {
        let whole = format!("{test}/{scenario}");
        let matches = |pattern: &Pattern| pattern.regex.is_match(test) || pattern.regex.is_match(&whole);
        let mut plain = patterns.iter().filter(|pattern| !pattern.is_negated).peekable();
        (plain.peek().is_none() || plain.any(matches))
            && !patterns.iter().filter(|pattern| pattern.is_negated).any(matches)
    };
    tests.retain_mut(|Test { name, kind }| match kind {
        Kind::Traffic(traffic) | Kind::Metrics(traffic) => {
            traffic.scenarios.retain(|scenario| is_selected(name, scenario.name()));
            !traffic.scenarios.is_empty()
        }
        _ => is_selected(name, ""),
    });
    tests
}

#[cfg(test)]
mod tests {
    use super::super::catalog;
    use super::*;

    fn check(patterns: &[&str], expected: &str) {
        let patterns: Vec<Pattern> = patterns.iter().map(|text| text.parse().unwrap()).collect();
        let describe = |test: Test| match test.kind {
            Kind::Traffic(traffic) => format!("{}:{}", test.name, traffic.scenarios.len()),
            _ => test.name,
        };
        assert_eq!(select(catalog::all(), &patterns).into_iter().map(describe).collect::<Vec<_>>().join(" "), expected);
    }

    #[test]
    fn patterns_select_tests_and_scenarios_and_a_negated_one_wins() {
        check(&["^health$", "^all-egress-deny$"], "all-egress-deny:2 health");
        check(&["^all-egress-deny", "!-knp$"], "all-egress-deny:2 all-egress-deny-ccnp:2");
        check(&["^all-egress-deny/pod-to-pod"], "all-egress-deny:1");
        check(&["^all-egress-deny$", "!/pod-to-cidr"], "all-egress-deny:1");
        check(&["!."], "");
        assert_eq!(select(catalog::all(), &[]).len(), catalog::all().len());
        assert!("!(".parse::<Pattern>().is_err());
    }
}
