//! Puts keys into quarantine, reports them, and checks refused claims again when the claims of others change.

use std::fmt::Display;

use runtime::printable;
use statedb::{Row, Snapshot};
use tables::{Alarm, Rejected};

use super::quarantine::Kept;
use super::{Core, Effect};
use crate::{ClaimError, Decode, Decoded, KeyError};

/// How many refused claims an alarm lists. Nodes that overlap are few, and their operator needs both names.
const MAX_NAMED: usize = 5;

impl<D: Decode> Core<D> {
    /// Other clusters' claims have changed, so claims that were refused may be valid now. `ours`: our own cluster's have, so
    /// claims that were accepted may also be invalid now.
    pub fn handle_claims_changed(&mut self, ours: bool, rows: &Snapshot<D::Row>) {
        let refused: Vec<String> = self.quarantine.claims().map(|(name, _)| name.to_owned()).collect();
        for name in refused {
            self.judge_again(&name);
        }
        if !ours {
            return;
        }
        let cluster = self.decode.cluster().clone();
        for row in rows.by("cluster", cluster.as_str()) {
            if !self.decode.owns(row) {
                continue;
            }
            let Err(why) = self.decode.admit((**row).clone()) else { continue };
            let name = self.decode.name(row);
            if self.quarantine.contains(&name) {
                continue;
            }
            self.reject_claim(&name, why, Kept::Row((**row).clone()));
            if D::REFUSAL_WITHDRAWS {
                self.effects.push_back(Effect::Delete(row.key()));
            }
        }
    }

    /// Judges a refused claim by what others claim now.
    fn judge_again(&mut self, name: &str) {
        let Some((before, kept)) = self.quarantine.claim(name) else { return };
        let row = match kept {
            Kept::Nothing => return,
            Kept::Row(row) => row.clone(),
            Kept::Key(kv) => match self.decode.decode("", name, kv) {
                Ok(Decoded::Row(row)) => row,
                _ => return,
            },
        };
        let (row, refused) = match self.decode.admit(row) {
            Ok((row, refused)) => (Some(row), refused),
            Err(why) => (None, Some(why)),
        };
        match refused {
            Some(why) if why == *before => return,
            Some(why) => {
                self.quarantine.change_reason(name, why.clone());
                self.report_claim(name, &why);
            }
            None => self.unquarantine(name),
        }
        self.effects.extend(row.map(Effect::Upsert));
    }

    /// Quarantines a key that breaks a rule by itself.
    pub(super) fn reject_invalid(&mut self, key: &str, name: &str, error: KeyError) {
        self.quarantine.add_invalid(name);
        self.report(key, error);
    }

    /// Quarantines a key that claims what is somebody else's.
    pub(super) fn reject_claim(&mut self, name: &str, why: ClaimError, kept: Kept<D::Row>) {
        self.quarantine.add_claim(name, why.clone(), kept);
        self.report_claim(name, &why);
    }

    /// Shows a refused claim, and all of them in an alarm.
    fn report_claim(&mut self, name: &str, why: &ClaimError) {
        let key = format!("{}{name}", self.prefix);
        self.report(&key, format_args!("{key}: {why}"));
        self.has_new_claims = true;
    }

    pub(super) fn alarm_claims(&mut self) {
        let (cluster, count) = (self.decode.cluster(), self.quarantine.count_claims());
        if count == 0 {
            return;
        }
        let named = self.quarantine.claims().take(MAX_NAMED).map(|(name, why)| format!("{}{name}: {why}", self.prefix));
        let (list, more) = (named.collect::<Vec<_>>().join("; "), if count > MAX_NAMED { "; and more" } else { "" });
        if self.quarantine.claims().all(|(_, why)| why.is_harmless()) {
            let message =
                printable(&format!("{count} nodes of {cluster} have addresses that are not used: {list}{more}"));
            return self.effects.push_back(Effect::Alarm(Alarm::notice(self.alarm_name("claims"), message)));
        }
        let message = format!("{cluster} claims what is not its own, in {count} keys: {list}{more}");
        self.alarm("claims", message);
    }

    fn report(&mut self, key: &str, error: impl Display) {
        let cluster = self.decode.cluster().clone();
        let (key, error) = (printable(key).into(), printable(&error.to_string()).into());
        self.effects.push_back(Effect::Reject(Rejected { cluster, key, error }));
    }

    pub(super) fn unquarantine(&mut self, name: &str) {
        let claims = self.quarantine.count_claims();
        if self.quarantine.remove(name) {
            let key = format!("{}{name}", self.prefix);
            self.effects.push_back(Effect::Unquarantine((self.decode.cluster().clone(), printable(&key).into())));
            if claims > 0 && self.quarantine.count_claims() == 0 {
                self.clear_alarm("claims");
            }
        }
    }
}
