//! Alarms that the store raises and ends by itself.

use std::time::Instant;

use prost::Message;

use super::{
    Core,
    entry::Kind,
    state::{NO_SPACE, Write},
};
use crate::pb::etcdserverpb::{AlarmRequest, alarm_request::AlarmAction};

impl Core {
    pub(crate) fn is_full(&self) -> bool {
        self.state.alarms.iter().any(|(kind, _)| *kind == NO_SPACE)
    }

    /// Proposes the NOSPACE alarm for a member's full disk. Once it is applied, writes that need space are refused.
    pub(super) fn raise_no_space(&mut self, now: Instant, member: u64) {
        // One for the quota would end by itself.
        let is_raised = self.state.alarms.contains(&(NO_SPACE, member)) && !self.state.over_quota.contains(&member);
        if !is_raised && !self.proposals.has(self.space_alarm) {
            self.space_alarm = Some(self.submit_alarm(now, (NO_SPACE, member), true, false));
        }
    }

    pub(super) fn end_no_space(&mut self, now: Instant, member: u64) {
        if !self.proposals.has(self.space_alarm) {
            self.space_alarm = Some(self.submit_alarm(now, (NO_SPACE, member), false, false));
        }
    }

    /// Ends this member's alarm for the quota once compaction has freed a quarter of it.
    pub(crate) fn end_quota_alarm(&mut self, now: Instant) {
        let has_room = self.state.size() <= self.limits.quota_bytes / 4 * 3;
        if has_room && self.state.over_quota.contains(&self.state.member) && !self.proposals.has(self.space_alarm) {
            self.space_alarm = Some(self.submit_alarm(now, (NO_SPACE, self.state.member), false, true));
        }
    }

    pub(super) fn raise_quota_alarm(&mut self, now: Instant) {
        if !self.proposals.has(self.space_alarm) {
            self.space_alarm = Some(self.submit_alarm(now, (NO_SPACE, self.state.member), true, true));
        }
    }

    pub(super) fn submit_alarm(
        &mut self,
        now: Instant,
        (alarm, member_id): (i32, u64),
        raise: bool,
        for_quota: bool,
    ) -> u64 {
        let action = if raise { AlarmAction::Activate } else { AlarmAction::Deactivate };
        let request = AlarmRequest { action: action as i32, member_id, alarm };
        let entry = (Kind::Alarm, i64::from(for_quota), request.encode_to_vec().into());
        self.submit_own(now, entry, Write::Alarm { request, for_quota })
    }
}
