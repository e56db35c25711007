//! `causeway policy get` and `policy refused`: show policies in force, and those that were refused.

use anyhow::Result;
use api::{PolicyEntry, RefusedPolicy, paths};

use crate::output::{Form, print};
use crate::view::View;

/// Prints the rules in force, and for people the refused policies below them. Programs take each entry of the list for
/// a rule in force, so for them the refused policies are only mentioned on standard error.
pub(super) async fn rules(view: &View) -> Result<()> {
    let rules: Vec<PolicyEntry> = view.socket.get(paths::POLICY).await?;
    // An agent of an earlier version does not have this list.
    let refused: Vec<RefusedPolicy> = view.socket.find(paths::REFUSED_POLICIES).await?.unwrap_or_default();
    view.output.list(&["POLICY", "FROM FILE", "SUBJECT", "INGRESS", "EGRESS"], &rules, |rule| {
        vec![
            rule.policy.clone(),
            rule.place.clone().unwrap_or_default(),
            rule.subject.replace(',', "\n"),
            rule.ingress.join("\n"),
            rule.egress.join("\n"),
        ]
    })?;
    match (refused.len(), view.output.output) {
        (0, _) => Ok(()),
        (_, Form::Table) => {
            print("\n")?;
            table(view, &refused)
        }
        (count, _) => {
            eprintln!("refused policies, which are not in this list: {count}; see causeway policy refused");
            Ok(())
        }
    }
}

/// Prints the refused policies.
pub(super) async fn refused(view: &View) -> Result<()> {
    table(view, &view.socket.get::<Vec<RefusedPolicy>>(paths::REFUSED_POLICIES).await?)
}

fn table(view: &View, refused: &[RefusedPolicy]) -> Result<()> {
    view.output.list(&["REFUSED POLICY", "FROM FILE", "REASON", "MEANWHILE"], refused, |policy| {
        vec![
            format!("{} {}", policy.kind, policy.policy),
            policy.place.clone().unwrap_or_default(),
            policy.reason.clone(),
            policy.meanwhile.clone(),
        ]
    })
}
