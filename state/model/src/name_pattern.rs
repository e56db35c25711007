//! DNS names and patterns of names, as policies have them.

use std::{fmt, str::FromStr, sync::Arc};

/// The longest pattern, as in Cilium.
const MAX_LEN: usize = 255;

/// A `matchName` or `matchPattern`, in lower case and without the final dot.
///
/// `*` alone matches every name. Elsewhere `*` stands for any characters within one label, and a leading `**.` for one
/// or more labels.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NamePattern(Arc<str>);

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a DNS name: up to {MAX_LEN} letters, digits, -, _ and *, with single dots between labels")]
pub struct InvalidNamePattern(String);

// === impl NamePattern ===

impl NamePattern {
    /// Matches every name.
    pub fn any() -> Self {
        Self("*".into())
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The last labels that have no `*`. Every name that it matches ends with them.
    pub fn fixed_end(&self) -> &str {
        let Some((_, rest)) = self.0.rsplit_once('*') else { return &self.0 };
        rest.split_once('.').map_or("", |(_, labels)| labels)
    }

    /// Whether it matches a name, which may have any case and a final dot.
    pub fn matches(&self, name: &str) -> bool {
        if &*self.0 == "*" {
            return true;
        }
        let (pattern, has_subdomains) = self.0.strip_prefix("**.").map_or((&*self.0, false), |rest| (rest, true));
        let mut labels = name.strip_suffix('.').unwrap_or(name).rsplit('.');
        if !pattern.rsplit('.').all(|pattern| labels.next().is_some_and(|label| label_matches(pattern, label))) {
            return false;
        }
        match labels.next() {
            None => !has_subdomains,
            Some(first) => has_subdomains && is_label(first) && labels.all(is_label),
        }
    }

    /// A regular expression that matches the same names, without a final dot.
    pub fn expression(&self) -> String {
        let labels = |text: &str| text.replace('.', "[.]").replace('*', "[-a-z0-9_]*");
        match self.0.strip_prefix("**.") {
            _ if &*self.0 == "*" => ".*".to_owned(),
            Some(rest) => format!("(?i)([-a-z0-9_]+[.])+{}", labels(rest)),
            None => format!("(?i){}", labels(&self.0)),
        }
    }
}

impl FromStr for NamePattern {
    type Err = InvalidNamePattern;

    fn from_str(text: &str) -> Result<Self, InvalidNamePattern> {
        let name = text.strip_suffix('.').unwrap_or(text);
        let is_valid = |label: &str| !label.is_empty() && label.bytes().all(|byte| byte == b'*' || is_plain(byte));
        if text.len() > MAX_LEN || !name.split('.').all(is_valid) {
            return Err(InvalidNamePattern(text.to_owned()));
        }
        let is_stars = |label: &str| label.bytes().all(|byte| byte == b'*');
        let normal = match name.split_once('.') {
            None if is_stars(name) => "*".to_owned(),
            Some((first, rest)) if first.len() > 1 && is_stars(first) => format!("**.{rest}"),
            _ => name.to_owned(),
        };
        Ok(Self(normal.to_ascii_lowercase().into()))
    }
}

impl fmt::Display for NamePattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

fn is_plain(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_'
}

fn is_label(label: &str) -> bool {
    !label.is_empty() && label.bytes().all(is_plain)
}

/// Takes the first place at which each piece between two stars fits, so it never backtracks.
fn label_matches(pattern: &str, label: &str) -> bool {
    let Some((head, rest)) = pattern.split_once('*') else { return pattern.eq_ignore_ascii_case(label) };
    if !is_label(label) {
        return false;
    }
    let (middle, tail) = rest.rsplit_once('*').unwrap_or(("", rest));
    let label = label.to_ascii_lowercase();
    let between = label.strip_prefix(head).and_then(|rest| rest.strip_suffix(tail));
    between.and_then(|text| middle.split('*').try_fold(text, |text, piece| Some(text.split_once(piece)?.1))).is_some()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_star_stays_within_its_label_and_two_stars_take_subdomains() {
        let check = |pattern: &str, matching: &str, others: &str| {
            let parsed: NamePattern = pattern.parse().unwrap();
            assert!(matching.split(' ').all(|name| parsed.matches(name)), "{pattern} {matching}");
            assert!(others.split_whitespace().all(|name| !parsed.matches(name)), "{pattern} {others}");
        };
        check("*", "a a.b.c. .", "");
        check("Example.com.", "example.com EXAMPLE.COM.", "a.example.com example.com.evil xexample.com");
        check("*.example.com", "a.example.com _srv.example.com", "example.com a.b.example.com a!.example.com");
        check("**.example.com", "a.example.com a.b.example.com", "example.com .example.com aexample.com");
        check("*example.com", "example.com myexample.com", "a.example.com");
        check("s3-*-*.aws", "s3-eu-1.aws s3--.aws", "s3-eu.aws s3-a.b-c.aws");
        for bad in ["", ".", "a..b", ".a", "a b", "https://a.b", "ä.com", &"a".repeat(256)] {
            assert!(bad.parse::<NamePattern>().is_err(), "{bad}");
        }
    }

    proptest! {
        #[test]
        fn it_matches_what_the_regular_expression_matches(
            subdomains: bool, pattern in "[ab][ab*]{0,4}(\\.[ab*]{1,3})?", name in "[abA]{1,4}(\\.[ab]{1,2}){0,2}",
        ) {
            let (lead, expression) = if subdomains { ("**.", "([ab]+\\.)+") } else { ("", "") };
            let expression = format!("(?i)^{expression}{}$", pattern.replace('.', "\\.").replace('*', "[ab]*"));
            let parsed: NamePattern = format!("{lead}{pattern}").parse().unwrap();
            prop_assert_eq!(parsed.matches(&name), regex::Regex::new(&expression).unwrap().is_match(&name));
        }
    }
}
