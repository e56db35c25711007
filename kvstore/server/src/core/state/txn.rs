//! Executes transactions. All branches are chosen, and all checks made, before anything is written.
//!
//! Large ranges are read afterwards, in slices, at the revision that they would have seen. Only a range between two
//! writes has no such revision, and is read at once.

use bytes::Bytes;
use prost::Message;

use super::{State, compare, puts, range_collector::RangeCollector};
use crate::{
    core::{auth::Principal, failure::Failure, store::Store},
    pb::etcdserverpb::{self as pb, request_op::Request, response_op::Response},
};

/// The chosen branch of a transaction, and those of its nested transactions, in order.
struct Path {
    succeeded: bool,
    nested: Vec<Path>,
}

/// A transaction that is done, and whose response may still lack ranges.
#[derive(Debug, Default)]
pub(crate) struct TxnJob {
    /// Missing ranges are operations without a response.
    response: pb::TxnResponse,
    ranges: Vec<RangeCollector>,
    /// How many of them are complete.
    done: usize,
}

/// How far a transaction has run.
#[derive(Default)]
struct Run {
    /// Changes so far.
    sub: u32,
    writes_left: usize,
    ranges: Vec<RangeCollector>,
}

// === impl TxnJob ===

impl TxnJob {
    pub(crate) fn step(&mut self, store: &Store) {
        if let Some(range) = self.ranges.get_mut(self.done) {
            self.done += usize::from(range.step(store));
        }
    }

    pub(crate) fn reads_before(&self, revision: i64) -> bool {
        self.ranges[self.done..].iter().any(|range| range.revision() < revision)
    }

    /// The response; or the job, if ranges are missing.
    pub(crate) fn finish(mut self) -> Result<Bytes, Box<Self>> {
        if self.done < self.ranges.len() {
            return Err(Box::new(self));
        }
        fill(&mut self.response, &mut self.ranges.into_iter());
        Ok(self.response.encode_to_vec().into())
    }
}

fn fill(response: &mut pb::TxnResponse, ranges: &mut impl Iterator<Item = RangeCollector>) {
    for op in &mut response.responses {
        match &mut op.response {
            Some(Response::ResponseTxn(nested)) => fill(nested, ranges),
            Some(_) => {}
            None => op.response = ranges.next().map(|range| Response::ResponseRange(range.finish())),
        }
    }
}

// === impl State ===

impl State {
    /// [`apply`](Self::apply) for a transaction whose response is wanted.
    pub(crate) fn apply_txn(
        &mut self,
        term: u64,
        principal: &Principal,
        txn: &pb::TxnRequest,
    ) -> Result<TxnJob, Failure> {
        self.check_not_corrupt()?;
        self.permit_txn(principal, txn)?;
        if puts(txn) {
            self.check_space()?;
        }
        self.execute(term, txn, &self.path(txn))
    }

    /// The response, if the transaction would write nothing now; `None` if it would write.
    pub(crate) fn read_txn(&mut self, txn: &pb::TxnRequest, term: u64) -> Option<Result<TxnJob, Failure>> {
        let path = self.path(txn);
        (writes(txn, &path) == 0).then(|| self.execute(term, txn, &path))
    }

    /// Whether the transaction would write nothing now.
    pub(crate) fn would_only_read(&self, txn: &pb::TxnRequest) -> bool {
        writes(txn, &self.path(txn)) == 0
    }

    fn execute(&mut self, term: u64, txn: &pb::TxnRequest, path: &Path) -> Result<TxnJob, Failure> {
        self.check_branch(txn, path)?;
        let mut run = Run { writes_left: writes(txn, path), ..Run::default() };
        let response = self.run(txn, path, &mut run)?;
        self.commit(run.sub);
        let response = pb::TxnResponse { header: Some(self.header(term).message()), ..response };
        Ok(TxnJob { response, ranges: run.ranges, done: 0 })
    }

    fn path(&self, txn: &pb::TxnRequest) -> Path {
        let revision = self.store.revision();
        let succeeded = txn.compare.iter().all(|compare| compare::holds(&self.store, revision, compare));
        let nested = branch(txn, succeeded).iter().filter_map(|op| match &op.request {
            Some(Request::RequestTxn(txn)) => Some(self.path(txn)),
            _ => None,
        });
        Path { succeeded, nested: nested.collect() }
    }

    fn check_branch(&self, txn: &pb::TxnRequest, path: &Path) -> Result<(), Failure> {
        let mut nested = path.nested.iter();
        for op in branch(txn, path.succeeded) {
            match &op.request {
                Some(Request::RequestPut(put)) => {
                    self.check_ignored(put, self.store.revision())?;
                    self.check_lease(put)?;
                }
                Some(Request::RequestRange(range)) => {
                    if range.revision != 0 {
                        self.store.reads_at(range.revision, self.store.revision())?;
                        // In a plain range a negative revision means the current one; in a transaction etcd treats it
                        // as an old revision.
                        if range.revision < self.store.compacted() {
                            return Err(Failure::Compacted);
                        }
                    }
                }
                Some(Request::RequestTxn(txn)) => {
                    let path = nested.next().expect("a path has one for each transaction in it");
                    self.check_branch(txn, path)?;
                }
                Some(Request::RequestDeleteRange(_)) | None => {}
            }
        }
        Ok(())
    }

    fn run(&mut self, txn: &pb::TxnRequest, path: &Path, run: &mut Run) -> Result<pb::TxnResponse, Failure> {
        let mut nested = path.nested.iter();
        let mut responses = Vec::new();
        for op in branch(txn, path.succeeded) {
            let response = match &op.request {
                Some(Request::RequestRange(range)) => {
                    let mut range = RangeCollector::new(&self.store, range.clone(), self.written(run.sub))?;
                    let can_wait = run.writes_left == 0 || range.revision() <= self.store.revision();
                    if can_wait && range.is_large(&self.store) {
                        run.ranges.push(range);
                        responses.push(pb::ResponseOp { response: None });
                        continue;
                    }
                    while !range.step(&self.store) {}
                    Response::ResponseRange(range.finish())
                }
                Some(Request::RequestPut(put)) => {
                    run.writes_left -= 1;
                    let response = self.put_in(put, &mut run.sub);
                    Response::ResponsePut(pb::PutResponse { header: self.nested_header(run.sub), ..response })
                }
                Some(Request::RequestDeleteRange(delete)) => {
                    run.writes_left -= 1;
                    let response = self.delete_in(delete, &mut run.sub);
                    Response::ResponseDeleteRange(pb::DeleteRangeResponse {
                        header: self.nested_header(run.sub),
                        ..response
                    })
                }
                Some(Request::RequestTxn(txn)) => {
                    let path = nested.next().expect("a path has one for each transaction in it");
                    let response = self.run(txn, path, run)?;
                    Response::ResponseTxn(pb::TxnResponse { header: Some(pb::ResponseHeader::default()), ..response })
                }
                None => continue,
            };
            responses.push(pb::ResponseOp { response: Some(response) });
        }
        Ok(pb::TxnResponse { header: None, succeeded: path.succeeded, responses })
    }

    /// The current revision within the transaction: the next one, once it has written something.
    fn written(&self, sub: u32) -> i64 {
        self.store.revision() + i64::from(sub > 0)
    }

    fn nested_header(&self, sub: u32) -> Option<pb::ResponseHeader> {
        Some(pb::ResponseHeader { revision: self.written(sub), ..Default::default() })
    }
}

fn branch(txn: &pb::TxnRequest, succeeded: bool) -> &[pb::RequestOp] {
    if succeeded { &txn.success } else { &txn.failure }
}

/// Puts and deletes in the chosen branches.
fn writes(txn: &pb::TxnRequest, path: &Path) -> usize {
    let mut nested = path.nested.iter();
    let each = branch(txn, path.succeeded).iter().map(|op| match &op.request {
        Some(Request::RequestRange(_)) | None => 0,
        Some(Request::RequestTxn(txn)) => nested.next().map_or(0, |path| writes(txn, path)),
        Some(Request::RequestPut(_) | Request::RequestDeleteRange(_)) => 1,
    });
    each.sum()
}
