//! Follows raft: applies committed entries, answers their requests, and reacts to a new leader.

use std::time::Instant;

use super::{
    Audit, Core, Halt,
    auth::{Access, Principal},
    consensus::LogWrite,
    entry::{self, Entry},
    state::Write,
};

impl Core {
    /// Does all that follows from the last inputs, and needs no disk.
    pub(crate) fn advance(&mut self, now: Instant) {
        while self.stopped.is_none() {
            self.consensus.campaign_if_alone();
            self.follow_leader(now);
            self.answer_confirmed_reads(now);
            self.flush_proposals(now);
            self.ask_read_index(now);
            let Some(decided) = self.consensus.decide() else { break };
            for index in decided.committed.into_iter().flatten() {
                if let Err(halt) = self.apply(now, index) {
                    self.stopped = Some(halt);
                    return;
                }
            }
            self.consensus.applied(self.state.applied);
            if let Some((id, index)) = decided.read {
                self.reads.confirm(id, index);
            }
        }
        self.answer_spread_changes(now);
        self.send_raft_messages();
        self.trim_log(now);
        let header = self.header();
        self.hub.publish(now, &self.state.store, header);
    }

    /// The next write to the log; `None` when there is nothing to write. The caller must report it by
    /// [`write_done`](Self::write_done) before it asks again. Other inputs may arrive in between.
    pub(crate) fn next_write(&mut self, now: Instant) -> Option<LogWrite> {
        self.advance(now);
        self.consensus.next_write()
    }

    /// Makes the commit index part of the next write, and that write due.
    pub(crate) fn sync_commit(&mut self) {
        self.consensus.sync_commit();
    }

    /// A log entry to write. Its data is empty if raft created the entry.
    pub(crate) fn entry(&self, index: u64) -> Option<&raft::eraftpb::Entry> {
        self.consensus.log().get(index)
    }

    /// Reports that the write of [`next_write`](Self::next_write) is on disk. Applies what is committed by that.
    pub(crate) fn write_done(&mut self, now: Instant) {
        self.consensus.write_done();
        self.consensus.applied(self.state.applied);
        self.advance(now);
    }

    /// Must follow every call into raft that can change the term or the leader.
    pub(super) fn follow_leader(&mut self, now: Instant) {
        let current @ (_, leader) = (self.consensus.term(), self.consensus.leader());
        if std::mem::replace(&mut self.leadership, current) == current {
            return;
        }
        self.counts.leader_changes += u64::from(leader != 0);
        self.member_calls.led_since = Some(now);
        self.proposals.end_term();
        self.cancel_transfers();
        self.stop_counting_leases();
        self.repeat_lease_questions(now);
        self.continue_moves(now);
    }

    /// Cancels watches that are no longer permitted.
    pub(super) fn recheck_watches(&mut self) {
        let (header, auth) = (self.header(), &self.state.auth);
        self.hub.recheck_permissions(header, |caller, span| {
            let principal = auth.identify(caller)?.at(auth.revision());
            auth.permit_keys(&principal, Access::Read, span)
        });
    }

    fn apply(&mut self, now: Instant, index: u64) -> Result<(), Halt> {
        let entry = self.consensus.log().get(index).ok_or(Halt::Missing(index))?;
        let (term, data) = (entry.term, entry::payload(entry).map_err(|error| Halt::Entry { index, error })?);
        let id = Entry::peek_id(&data);
        let pending = id.and_then(|id| self.proposals.take(id));
        let (is_ours, call) = (pending.is_some(), pending.as_ref().and_then(|pending| pending.call));
        let write = match pending {
            Some(pending) => Some((pending.principal, pending.write)),
            None => decode(index, &data)?,
        };
        drop(data);
        if self.state.move_to(index, term, id) {
            self.begin_term(now, term);
        }
        let Some((principal, write)) = write else { return Ok(()) };
        if let (Write::Txn(txn), Some(call)) = (&write, call) {
            match self.state.apply_txn(term, &principal, txn) {
                Ok(job) => self.finish_txn(call, job),
                Err(failure) => self.answer(call, Err(failure)),
            }
            return Ok(());
        }
        let answer = self.state.apply(now, term, &principal, &write);
        match (&write, &answer, call) {
            (Write::Auth(change), Ok(_), _) => {
                let (who, revision) = (principal.name().to_owned(), self.state.auth.revision());
                self.audits.push(Audit::Changed { who, what: change.kind(), target: change.target(), revision });
                self.follow_permissions(now);
            }
            (Write::Member(change), Ok(answer), Some(call)) if change.changes_quorum() => {
                self.follow_change(now, change, is_ours);
                self.answer_once_spread(now, call, answer.clone());
                return Ok(());
            }
            (Write::Member(change), Ok(_), _) => self.follow_change(now, change, is_ours),
            (Write::LeaseNotes { .. }, ..) => id.into_iter().for_each(|id| self.finish_renewal(now, id)),
            (Write::Hash, ..) => self.begin_hash(),
            (Write::Compact(compact), Ok(answer), Some(call)) if compact.physical && !self.state.store.is_swept() => {
                self.awaiting_sweep.push((call, answer.clone()));
                return Ok(());
            }
            _ => {}
        }
        self.answers.extend(call.map(|call| (call, answer)));
        Ok(())
    }

    /// The first entry of this term is applied, and with it all of earlier terms.
    fn begin_term(&mut self, now: Instant, term: u64) {
        self.proposals.resend_before(term);
        if self.consensus.is_leader() && self.consensus.term() == term {
            self.state.leases.resume(now);
        }
    }

    fn follow_permissions(&mut self, now: Instant) {
        // What came before the change was still permitted.
        let header = self.header();
        self.hub.publish(now, &self.state.store, header);
        self.recheck_watches();
        if !self.state.members.is_alone() {
            // Or this member could start without a quorum, and serve reads by the old permissions.
            self.consensus.sync_commit();
        }
    }
}

/// `None` for the empty entry that a new leader appends.
pub(super) fn decode(index: u64, data: &[u8]) -> Result<Option<(Principal, Write)>, Halt> {
    if data.is_empty() {
        return Ok(None);
    }
    let entry = Entry::decode(data).map_err(|error| Halt::Entry { index, error })?;
    let write = Write::decode(&entry).map_err(|error| Halt::Request { index, kind: entry.kind, error })?;
    Ok(Some((Principal::of(&entry), write)))
}

/// Applies an entry outside of raft, whether it was committed or not.
pub(crate) fn apply_alone(now: Instant, state: &mut super::State, entry: &raft::eraftpb::Entry) -> Result<(), Halt> {
    let data = entry::payload(entry).map_err(|error| Halt::Entry { index: entry.index, error })?;
    state.move_to(entry.index, entry.term, Entry::peek_id(&data));
    if let Some((principal, write)) = decode(entry.index, &data)? {
        // A refused write changes nothing.
        drop(state.apply(now, entry.term, &principal, &write));
    }
    Ok(())
}
