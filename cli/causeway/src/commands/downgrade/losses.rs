//! What a user loses on the way back, in the order in which it is told.

use cli_support::output::visible;
use model::Defaults;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Loss {
    pub(super) kind: Kind,
    pub(super) text: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// Something passes, or can be read, that could not before.
    Security,
    Other,
}

impl Loss {
    pub(super) fn of_security(text: impl Into<String>) -> Self {
        Self { kind: Kind::Security, text: text.into() }
    }

    pub(super) fn other(text: impl Into<String>) -> Self {
        Self { kind: Kind::Other, text: text.into() }
    }
}

pub(super) fn report(target: Defaults, losses: &[Loss]) -> String {
    if losses.is_empty() {
        return format!("Nothing is lost on the way to {target}.\n");
    }
    let mut report = String::new();
    for (kind, heading) in [(Kind::Security, "LESS PROTECTION"), (Kind::Other, "Changes")] {
        let texts = losses.iter().filter(|loss| loss.kind == kind).map(|loss| visible(&loss.text));
        let lines: String = texts.map(|text| format!("- {text}\n")).collect();
        if !lines.is_empty() {
            report += &format!("{heading} with {target}:\n{lines}\n");
        }
    }
    report
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn protection_is_told_first() {
        let losses = [Loss::other("Hubble ends"), Loss::of_security("Ports open")];
        assert_eq!(
            report(Defaults::V0_2, &losses),
            "LESS PROTECTION with 0.2.0:\n- Ports open\n\nChanges with 0.2.0:\n- Hubble ends\n\n"
        );
        assert_eq!(report(Defaults::V0_3, &losses[..1]), "Changes with 0.3.0:\n- Hubble ends\n\n");
    }
}
