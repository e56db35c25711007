//! The path below which the page is served.

use std::str::FromStr;

/// Begins and ends with a slash, and has no character that is special in a URL or a route.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BasePath(String);

impl BasePath {
    pub(crate) fn join(&self, rest: &str) -> String {
        format!("{}{rest}", self.0)
    }
}

impl FromStr for BasePath {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parts: Vec<_> = text.split('/').filter(|part| !part.is_empty()).collect();
        let is_plain = |part: &&str| {
            !part.starts_with('.') && part.chars().all(|c| c.is_ascii_alphanumeric() || "-_.~".contains(c))
        };
        if !parts.iter().all(is_plain) {
            return Err(format!("{text:?} is not a path such as /hubble/"));
        }
        if parts == ["healthz"] {
            return Err("/healthz is taken by the health check".to_owned());
        }
        Ok(Self(parts.iter().fold("/".to_owned(), |path, part| path + part + "/")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slashes_are_added_and_what_is_no_plain_path_is_refused() {
        for (text, path) in [("", "/"), ("/", "/"), ("hubble", "/hubble/"), ("//a/b.c", "/a/b.c/")] {
            assert_eq!(text.parse(), Ok(BasePath(path.to_owned())));
        }
        for text in ["/{x}", "/a?b", "/../a", "http://a/", "/healthz"] {
            assert!(text.parse::<BasePath>().is_err(), "{text}");
        }
    }
}
