//! Parses labels on the command line: `k8s:app=web`, `app=web`, or only a key.

/// Whether all wanted labels are present.
pub(crate) fn has_all(labels: &[String], wanted: &[String]) -> bool {
    wanted.iter().all(|wanted| labels.iter().any(|label| is(label, wanted)))
}

fn is(label: &str, wanted: &str) -> bool {
    let without_source = label.split_once(':').map_or(label, |(_, rest)| rest);
    [label, without_source].into_iter().any(|label| label == wanted || label.split('=').next() == Some(wanted))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_meant_with_and_without_their_source() {
        let labels = ["k8s:app=web".to_owned(), "reserved:host".to_owned()];
        for wanted in ["k8s:app=web", "app=web", "app", "k8s:app", "reserved:host", "host"] {
            assert!(has_all(&labels, &[wanted.to_owned()]), "{wanted}");
        }
        for wanted in ["app=we", "ap", "any:app=web", "web"] {
            assert!(!has_all(&labels, &[wanted.to_owned()]), "{wanted}");
        }
        assert!(has_all(&labels, &[]) && !has_all(&labels, &["app".to_owned(), "tier".to_owned()]));
    }
}
