//! Unary methods, and lease keep-alives, which are a stream of unary requests.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use tonic::{Request, Response, Status};

use super::{
    ClientContext, auth,
    client_context::ask_and_audit,
    cluster, concurrency,
    grpc_encoding::{decode, status},
    health, lease, maintenance,
};
use crate::{
    core::{Caller, Failure, LeaseCall, Request as Ask, auth::Privilege, members::Action},
    pb::etcdserverpb as pb,
};

type Answering<T> = Pin<Box<dyn Future<Output = Result<Response<T>, Status>> + Send>>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Method {
    Range,
    Put,
    DeleteRange,
    Txn,
    Compact,
    LeaseGrant,
    LeaseRevoke,
    LeaseTimeToLive,
    LeaseLeases,
    MemberList,
    Member(Action),
    Exchange,
    Alarm,
    Status,
    Defragment,
    Hash,
    HashKv,
    MoveLeader,
    Downgrade,
    Auth(auth::Method),
    Health,
    Concurrency(concurrency::Method),
}

/// A unary call, for tonic.
pub(super) struct UnaryService {
    pub(super) client: ClientContext,
    pub(super) caller: Caller,
    pub(super) method: Method,
}

// === impl Method ===

impl Method {
    /// What the audit log calls it.
    fn name(self) -> String {
        if matches!(self, Self::Member(_)) { "Members".to_owned() } else { format!("{self:?}") }
    }

    pub(super) fn find(path: &str) -> Option<Self> {
        let (service, method) = path.strip_prefix('/')?.split_once('/')?;
        Some(match (service.strip_prefix("etcdserverpb.").unwrap_or(service), method) {
            ("KV", "Range") => Self::Range,
            ("KV", "Put") => Self::Put,
            ("KV", "DeleteRange") => Self::DeleteRange,
            ("KV", "Txn") => Self::Txn,
            ("KV", "Compact") => Self::Compact,
            ("Lease", "LeaseGrant") => Self::LeaseGrant,
            ("Lease", "LeaseRevoke") => Self::LeaseRevoke,
            ("Lease", "LeaseTimeToLive") => Self::LeaseTimeToLive,
            ("Lease", "LeaseLeases") => Self::LeaseLeases,
            ("Cluster", "MemberList") => Self::MemberList,
            ("Cluster", "MemberAdd") => Self::Member(Action::Add),
            ("Cluster", "MemberRemove") => Self::Member(Action::Remove),
            ("Cluster", "MemberUpdate") => Self::Member(Action::Update),
            ("Cluster", "MemberPromote") => Self::Member(Action::Promote),
            ("causeway.v1.Witness", "Exchange") => Self::Exchange,
            ("Maintenance", "Alarm") => Self::Alarm,
            ("Maintenance", "Status") => Self::Status,
            ("Maintenance", "Defragment") => Self::Defragment,
            ("Maintenance", "Hash") => Self::Hash,
            ("Maintenance", "HashKV") => Self::HashKv,
            ("Maintenance", "MoveLeader") => Self::MoveLeader,
            ("Maintenance", "Downgrade") => Self::Downgrade,
            ("Auth", method) => Self::Auth(auth::Method::find(method)?),
            ("grpc.health.v1.Health", "Check") => Self::Health,
            _ => Self::Concurrency(concurrency::Method::find(service, method)?),
        })
    }
}

// === impl UnaryService ===

impl tower_service::Service<Request<Bytes>> for UnaryService {
    type Response = Response<Bytes>;
    type Error = Status;
    type Future = Answering<Bytes>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        let (client, caller, method) = (self.client.clone(), self.caller.clone(), self.method);
        Box::pin(async move {
            let answer = ask(&client, caller, method, request.into_inner()).await?;
            Ok(Response::new(answer))
        })
    }
}

pub(super) async fn ask(client: &ClientContext, caller: Caller, method: Method, raw: Bytes) -> Result<Bytes, Status> {
    // A lock or an election takes a lease for a client that has none.
    let is_about_leases = matches!(method, Method::LeaseGrant | Method::LeaseRevoke | Method::Concurrency(_));
    if is_about_leases && client.shared.clients.leases_need_root {
        Box::pin(ask_and_audit(client, caller.clone(), || method.name(), Ask::Header(Privilege::Root))).await?;
    }
    let ask = match method {
        Method::Range => Ask::Range(decode(&raw)?),
        Method::Put => Ask::Put(decode(&raw)?, raw),
        Method::DeleteRange => Ask::DeleteRange(decode(&raw)?, raw),
        Method::Txn => Ask::Txn(decode(&raw).map_err(too_deep)?, raw),
        Method::Compact => Ask::Compact(decode(&raw)?, raw),
        Method::LeaseGrant => lease::grant(&decode(&raw)?),
        Method::LeaseRevoke => Ask::LeaseRevoke(decode::<pb::LeaseRevokeRequest>(&raw)?.id, raw),
        Method::LeaseTimeToLive => Ask::Lease(LeaseCall::TimeToLive(decode(&raw)?)),
        Method::LeaseLeases => Ask::Lease(LeaseCall::List),
        Method::Alarm => Ask::Alarm(decode(&raw)?, raw),
        Method::HashKv => Ask::HashKv { revision: decode::<pb::HashKvRequest>(&raw)?.revision },
        Method::Hash => return Box::pin(maintenance::hash(client, caller)).await,
        Method::Status => Ask::Status,
        Method::Defragment => Ask::Header(Privilege::Root),
        Method::MoveLeader => Ask::MoveLeader(decode::<pb::MoveLeaderRequest>(&raw)?.target_id),
        Method::Member(action) => cluster::change(action, &raw)?,
        Method::Exchange => return Box::pin(cluster::exchange(client, caller, decode(&raw)?)).await,
        Method::Downgrade => return Box::pin(maintenance::downgrade(client, caller, decode(&raw)?)).await,
        Method::MemberList => Ask::Members { linearizable: decode::<pb::MemberListRequest>(&raw)?.linearizable },
        Method::Auth(method) => return Box::pin(auth::ask(client, caller, method, raw)).await,
        Method::Concurrency(method) => return Box::pin(concurrency::ask(client, caller, method, raw)).await,
        Method::Health => return health::check(client, &decode(&raw)?),
    };
    let answer = ask_and_audit(client, caller, || method.name(), ask).await?;
    Ok(if method == Method::Defragment { maintenance::defragment() } else { answer })
}

/// prost limits the nesting of messages, to about 48 transactions. etcd limits the number of operations instead, so the
/// client gets that error.
fn too_deep(malformed: Status) -> Status {
    if malformed.message().contains("recursion limit reached") { status(Failure::TooManyOps) } else { malformed }
}
