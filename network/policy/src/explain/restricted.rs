//! Whether policy restricts an endpoint.

use std::sync::Arc;

use model::{Direction, NumericIdentity, Rule};

use super::question::Party;
use crate::{EnablePolicy, Options};

/// Whether traffic in this direction is dropped unless a rule allows it. If not, the endpoint is open to everybody.
pub fn is_restricted<'a>(
    subject: &Party,
    direction: Direction,
    rules: impl IntoIterator<Item = &'a Arc<Rule>>,
    options: &Options,
) -> bool {
    let binds = |rule: &Arc<Rule>| rule.denies_by_default(direction) && rule.subject.matches(&subject.labels);
    options.enable != EnablePolicy::Never
        && (options.enforces_always(subject.identity)
            || subject.identity == NumericIdentity::INIT
            || rules.into_iter().any(binds))
}
