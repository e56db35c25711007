//! `causeway policy get` and `policy refused`: show policies in force, and those that were refused.

use anyhow::Result;
use api::{PolicyEntry, RefusedPolicy, paths};
use cli_support::output::{Cell, Form, print};
use cli_support::view::View;

/// Prints the rules in force, and for people the refused policies below them. Programs take each entry of the list for
/// a rule in force, so for them the refused policies are only mentioned on standard error.
pub(super) async fn rules(view: &View) -> Result<()> {
    let rules: Vec<PolicyEntry> = view.socket.get(paths::POLICY).await?;
    // An agent of an earlier version does not have this list.
    let refused: Vec<RefusedPolicy> = view.socket.find(paths::REFUSED_POLICIES).await?.unwrap_or_default();
    view.output.list(&["POLICY", "FROM FILE", "SUBJECT", "INGRESS", "EGRESS"], &rules, |rule| {
        vec![
            title(rule).into(),
            rule.place.clone().unwrap_or_default().into(),
            Cell::lines(rule.subject.split(',')),
            Cell::lines(&rule.ingress),
            Cell::lines(&rule.egress),
        ]
    })?;
    let partial: Vec<&PolicyEntry> = rules.iter().filter(|rule| !rule.missing.is_empty()).collect();
    if !partial.is_empty() && view.output.output == Form::Table {
        print("\n")?;
        view.output.list(&["IN FORCE IN PART", "MISSING", "CONCERNS ON THIS NODE"], &partial, |rule| {
            vec![title(rule).into(), Cell::lines(&rule.missing), Cell::lines(&rule.concerns)]
        })?;
    }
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

/// A NetworkPolicy is shown with its kind, because a CiliumNetworkPolicy may have the same name.
fn title(rule: &PolicyEntry) -> String {
    match model::PolicyKind::from_name(&rule.kind) {
        Some(model::PolicyKind::Kubernetes) => format!("{} {}", rule.kind, rule.policy),
        _ => rule.policy.trim_start_matches('/').to_owned(),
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
