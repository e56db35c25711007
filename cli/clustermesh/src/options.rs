//! Adds the lines of `enable` to the API server's options, and removes them again. Other lines are kept. Functions on
//! text only.

use anyhow::{Result, ensure};

const BEGIN: &str = "# Written by `causeway clustermesh enable`; `causeway clustermesh disable` removes it.";
const END: &str = "# End of what `enable` wrote.";

/// The option with the URLs for other clusters. It is set if `enable` was run.
const URLS: &str = "listen-client-urls";

/// Adds these options to the text. None of them may be set already: in YAML a key may appear only once.
pub(super) fn add(text: &str, options: &[(&str, String)]) -> Result<String> {
    // The API server exports the cluster's store, and cannot have a second source.
    let taken: Vec<&str> =
        options.iter().map(|(key, _)| *key).chain(["k8s-manifests"]).filter(|key| is_set(text, key)).collect();
    ensure!(
        taken.is_empty(),
        "it sets {} already: remove these lines, and `enable` writes what fits",
        taken.join(", ")
    );
    let mut written = text.to_owned();
    if !written.is_empty() && !written.ends_with('\n') {
        written.push('\n');
    }
    let lines: String = options.iter().map(|(key, value)| format!("{key}: {value}\n")).collect();
    Ok(format!("{written}{BEGIN}\n{lines}{END}\n"))
}

/// Adds one option to those of `enable`; `None` if it is set.
pub(super) fn complete(text: &str, key: &str, value: &str) -> Option<String> {
    (!is_set(text, key)).then(|| text.replacen(END, &format!("{key}: {value}\n{END}"), 1))
}

fn is_set(text: &str, key: &str) -> bool {
    text.lines().any(|line| line.strip_prefix(key).is_some_and(|rest| rest.starts_with(':')))
}

/// Removes the options again. The result is empty if nobody else changed the text.
pub(super) fn remove(text: &str) -> String {
    let mut ours = false;
    let mut kept = String::new();
    for line in text.lines() {
        ours |= line == BEGIN;
        if !ours {
            kept.push_str(line);
            kept.push('\n');
        }
        ours &= line != END;
    }
    kept
}

/// The URLs at which other clusters reach the API server, if `enable` was run.
pub(super) fn urls(text: &str) -> Option<Vec<String>> {
    let mut ours = text.lines().skip_while(|line| *line != BEGIN).take_while(|line| *line != END);
    let urls = ours.find_map(|line| line.strip_prefix(URLS)?.strip_prefix(':'))?;
    Some(urls.trim().trim_matches(['"', '\'']).split(',').map(|url| url.trim().to_owned()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_person_wrote_stays() {
        let options = [(URLS, "https://192.0.2.1:12479".to_owned()), ("cluster-users-enabled", "true".to_owned())];
        for before in ["", "# A comment\nhealth-port: 9881\n"] {
            let written = add(before, &options).unwrap();
            assert_eq!(urls(&written).unwrap(), ["https://192.0.2.1:12479"]);
            assert_eq!(remove(&written), before);
            assert_eq!(urls(before), None);
            let completed = complete(&written, "mesh-pki-dir", "/pki").unwrap();
            assert_eq!((remove(&completed).as_str(), complete(&completed, "mesh-pki-dir", "/pki")), (before, None));
        }
        let behind = add("a: 1", &options).unwrap() + "b: 2\n";
        assert_eq!(remove(&behind), "a: 1\nb: 2\n");
    }

    #[test]
    fn options_that_are_set_are_not_set_again() {
        let options = [(URLS, "https://192.0.2.1:12479".to_owned())];
        let error =
            add("listen-client-urls: http://127.0.0.1:1\nk8s-manifests: /x\n", &options).unwrap_err().to_string();
        assert!(error.starts_with("it sets listen-client-urls, k8s-manifests already"), "{error}");
    }
}
