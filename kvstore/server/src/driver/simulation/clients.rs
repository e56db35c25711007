//! What clients and the administrator ask, each time of a member that is chosen by chance.

use std::collections::VecDeque;

use bytes::Bytes;
use prost::Message;
use rand::RngExt;

use super::{
    checks::{Call, History, Op},
    machine::member,
    world::{Event, Phase, Verdict, World},
};
use crate::{
    core::{
        Answer, Caller, Failure, LeaseCall, Proof, Request,
        auth::AuthWrite,
        members::{Action, Member, MemberChange, Members},
    },
    pb::{authpb::Permission, etcdserverpb as pb},
};

/// A step of the administrator, which is repeated until it is known to be done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Task {
    SetUp(usize),
    Add(u64),
    Promote(u64),
    Remove(u64),
    AddUser(u32),
    GrantUser(u32),
    DeleteUser(u32),
    /// These two end the run. Either may hang for good while the other works.
    LastWrite,
    LastRead,
}

#[derive(Debug)]
pub(super) struct Clients {
    /// Two administrators, for members and for users: their tasks, and whether the first is under way.
    tasks: [(VecDeque<Task>, bool); 2],
    planned_members: u64,
    removals: Vec<u64>,
    user: u32,
    leases: i64,
    is_finishing: bool,
}

const SET_UP_STEPS: usize = 6;

pub(super) fn root() -> Caller {
    user("root")
}

fn user(name: &str) -> Caller {
    Caller::User { name: name.into(), proof: Proof::Certificate }
}

impl Default for Clients {
    fn default() -> Self {
        let tasks = [(VecDeque::new(), false), ((0..SET_UP_STEPS).map(Task::SetUp).collect(), false)];
        Self { tasks, planned_members: 0, removals: Vec::new(), user: 0, leases: 0, is_finishing: false }
    }
}

impl Clients {
    pub(super) fn is_set_up(&self) -> bool {
        !matches!(self.tasks[1].0.front(), Some(Task::SetUp(_)))
    }

    pub(super) fn is_membership_stable(&self) -> bool {
        self.tasks[0].0.is_empty()
    }

    pub(super) fn may_be_removed(&self, id: u64) -> bool {
        self.removals.contains(&id)
    }

    pub(super) fn is_done(&self, history: &History) -> bool {
        self.is_finishing && self.tasks.iter().all(|(tasks, _)| tasks.is_empty()) && history.is_quiet()
    }
}

impl World {
    pub(super) fn plan_new_member(&mut self) {
        self.clients.planned_members = self.clients.planned_members.max(self.machines.len() as u64) + 1;
        let id = self.clients.planned_members;
        self.clients.tasks[0].0.extend([Task::Add(id), Task::Promote(id)]);
    }

    pub(super) fn plan_removal(&mut self, at: usize) {
        self.clients.removals.push(self.machines[at].id);
        self.clients.tasks[0].0.push_back(Task::Remove(self.machines[at].id));
    }

    pub(super) fn act_as_clients(&mut self) -> Verdict {
        let pause = if self.phase == Phase::Storm { self.random.random_range(1..100) } else { 100 };
        self.after(pause, Event::Client);
        if self.clients.is_set_up() && self.clients.tasks[1].0.is_empty() && !self.clients.is_finishing {
            let next = self.clients.user + 1;
            if self.phase == Phase::Calm {
                self.clients.is_finishing = true;
                self.clients.tasks[1].0.extend([Task::LastWrite, Task::LastRead]);
            } else if self.random.random_ratio(1, 20) {
                self.clients.user = next;
                self.clients.tasks[1].0.extend([
                    Task::AddUser(next),
                    Task::GrantUser(next),
                    Task::DeleteUser(next - 1),
                ]);
            }
        }
        for lane in 0..2 {
            if let (tasks, is_busy @ false) = &mut self.clients.tasks[lane]
                && let Some(&task) = tasks.front()
            {
                *is_busy = true;
                self.ask(Op::Task(task))?;
            }
        }
        let op = match self.phase {
            Phase::Storm => self.choose(),
            // A disk that was full has left its alarm.
            Phase::Calm if !self.clients.tasks[1].0.is_empty() => Op::Disarm(self.any_member()),
            Phase::SetUp | Phase::Calm => return Ok(()),
        };
        self.ask(op)
    }

    /// `None`: the process ended first.
    pub(super) fn note_answer(&mut self, number: usize, answer: Option<Answer>) {
        let op = self.history.calls[number].op;
        let failure = answer.clone().map(Result::err);
        match (op, self.history.answer(number, self.now, answer)) {
            (Op::Task(task), _) => self.end_task(task, failure.unwrap_or(Some(Failure::Stopped))),
            (Op::Renew(_), true) => self.reach("lease renewed"),
            (Op::Get { user: Some(_), .. } | Op::Put { user: Some(_), .. }, _)
                if failure == Some(Some(Failure::PermissionDenied)) =>
            {
                self.reach("user refused");
            }
            (Op::Put { lease: 1.., .. }, _) if failure == Some(Some(Failure::LeaseNotFound)) => {
                self.reach("lease ended")
            }
            (_, true) => self.reach("call answered"),
            _ => {}
        }
    }

    fn end_task(&mut self, task: Task, failure: Option<Failure>) {
        use Failure::{
            MemberExists, MemberNotFound, MemberNotLearner, RoleAlreadyExists, UserAlreadyExists, UserNotFound,
        };
        let lane = usize::from(!matches!(task, Task::Add(_) | Task::Promote(_) | Task::Remove(_)));
        self.clients.tasks[lane].1 = false;
        match (task, failure) {
            (_, None) | (Task::SetUp(_) | Task::AddUser(_), Some(UserAlreadyExists | RoleAlreadyExists)) => {}
            (Task::DeleteUser(_), Some(UserNotFound)) | (Task::Add(_), Some(MemberExists)) => {}
            (Task::Promote(_), Some(MemberNotLearner)) | (Task::Remove(_), Some(MemberNotFound)) => {}
            _ => return,
        }
        self.clients.tasks[lane].0.pop_front();
        match task {
            Task::Add(id) => {
                self.add_machine(Members { is_joining: true, ..Members::new((1..=id).map(member).collect()) })
            }
            Task::DeleteUser(1..) => self.reach("user deleted"),
            Task::Promote(_) => self.reach("member promoted"),
            Task::Remove(id) => {
                self.machines[id as usize - 1].is_gone = true;
                self.reach("member removed");
            }
            _ => return,
        }
        self.tell(format!("{task:?} is done"));
    }

    fn any_member(&mut self) -> u64 {
        self.random.random_range(1..=self.machines.len() as u64)
    }

    fn choose(&mut self) -> Op {
        let (key, leases) = (self.random.random_range(0..4), self.clients.leases);
        let lease = (leases - self.random.random_range(0..3)).max(1);
        let user =
            self.random.random_ratio(1, 3).then(|| self.clients.user.saturating_sub(self.random.random_range(0..2)));
        match self.random.random_range(0..100) {
            0..25 => Op::Put { key, lease: 0, user },
            25..35 => Op::Swap { key, expected: self.history.modified(key, self.history.last()) },
            35..65 => Op::Get { key, user },
            65..67 => {
                self.clients.leases += 1;
                Op::Grant { lease: leases + 1, ttl_secs: self.random.random_range(2..8) }
            }
            67..75 => Op::Put { key: 100 + lease as u32, lease, user: None },
            75..85 => Op::Renew(if self.random.random_ratio(1, 4) { (lease - 2).max(1) } else { lease }),
            85..87 => Op::Compact(self.history.last() - self.random.random_range(0..10)),
            87 => Op::MoveLeader(self.any_member()),
            _ => Op::Disarm(self.any_member()),
        }
    }

    fn ask(&mut self, op: Op) -> Verdict {
        let (number, at) = (self.history.calls.len(), self.pick(false));
        self.history.calls.push(Call::new(op, self.machines[at].id, self.now));
        let caller = match op {
            Op::Put { user: Some(number), .. } | Op::Get { user: Some(number), .. } => user(&format!("u{number}")),
            _ => root(),
        };
        self.call(at, number, caller, request(op, number))
    }
}

/// A write's value is the number of its call.
fn request(op: Op, number: usize) -> Request {
    let text = |number: u32| Bytes::from(number.to_string());
    let put = |key, lease| pb::PutRequest { key: text(key), value: text(number as u32), lease, ..Default::default() };
    let change = |action, member| Request::ChangeMembers(Box::new(MemberChange::new(action, member)));
    match op {
        Op::Put { key, lease, .. } => with_bytes(Request::Put, put(key, lease)),
        Op::Task(Task::LastWrite) => with_bytes(Request::Put, put(99, 0)),
        Op::Task(Task::LastRead) => Request::Range(pb::RangeRequest { key: text(99), ..Default::default() }),
        Op::Swap { key, expected } => {
            let (target, target_union) =
                (pb::compare::CompareTarget::Mod as i32, Some(pb::compare::TargetUnion::ModRevision(expected)));
            let compare = vec![pb::Compare { key: text(key), target, target_union, ..Default::default() }];
            // If that revision is compacted, every member must refuse the put too.
            let old = pb::RangeRequest { key: text(key), revision: expected, ..Default::default() };
            let steps = [pb::request_op::Request::RequestPut(put(key, 0)), pb::request_op::Request::RequestRange(old)];
            let success =
                steps.into_iter().take(1 + number % 2).map(|step| pb::RequestOp { request: Some(step) }).collect();
            with_bytes(Request::Txn, pb::TxnRequest { compare, success, failure: Vec::new() })
        }
        Op::Get { key, .. } => Request::Range(pb::RangeRequest { key: text(key), ..Default::default() }),
        Op::Grant { lease: id, ttl_secs } => Request::LeaseGrant {
            id,
            ttl_secs,
            raw: pb::LeaseGrantRequest { id, ttl: ttl_secs }.encode_to_vec().into(),
        },
        Op::Renew(lease) => Request::Lease(LeaseCall::KeepAlive(lease)),
        Op::Compact(revision) => with_bytes(Request::Compact, pb::CompactionRequest { revision, physical: false }),
        Op::MoveLeader(id) => Request::MoveLeader(id),
        Op::Disarm(member_id) => with_bytes(Request::Alarm, pb::AlarmRequest { action: 2, member_id, alarm: 1 }),
        Op::Task(Task::Add(id)) => change(Action::Add, Member { is_learner: true, ..member(id) }),
        Op::Task(Task::Promote(id)) => change(Action::Promote, Member { id, ..Member::default() }),
        Op::Task(Task::Remove(id)) => change(Action::Remove, Member { id, ..Member::default() }),
        Op::Task(task) => change_of_users(task),
    }
}

fn change_of_users(task: Task) -> Request {
    fn change<M: Message + Clone>(kind: fn(M) -> AuthWrite, request: M) -> Request {
        Request::Auth(kind(request.clone()), request.encode_to_vec().into())
    }
    let options = Some(crate::pb::authpb::UserAddOptions { no_password: true });
    let add = |name| change(AuthWrite::UserAdd, pb::AuthUserAddRequest { name, options, ..Default::default() });
    let grant = |user, role: &str| {
        change(AuthWrite::UserGrantRole, pb::AuthUserGrantRoleRequest { user, role: role.to_owned() })
    };
    let role = |name: &str| change(AuthWrite::RoleAdd, pb::AuthRoleAddRequest { name: name.to_owned() });
    match task {
        Task::SetUp(0) => add("root".to_owned()),
        Task::SetUp(1) => role("root"),
        Task::SetUp(2) => grant("root".to_owned(), "root"),
        Task::SetUp(3) => role("writer"),
        Task::SetUp(4) => {
            let perm = Some(Permission { perm_type: 2, key: "0".into(), range_end: "9".into() });
            change(
                AuthWrite::RoleGrantPermission,
                pb::AuthRoleGrantPermissionRequest { name: "writer".to_owned(), perm },
            )
        }
        Task::AddUser(number) => add(format!("u{number}")),
        Task::GrantUser(number) => grant(format!("u{number}"), "writer"),
        Task::DeleteUser(number) => {
            change(AuthWrite::UserDelete, pb::AuthUserDeleteRequest { name: format!("u{number}") })
        }
        _ => Request::Auth(AuthWrite::Enable, Bytes::new()),
    }
}

fn with_bytes<M: Message>(kind: fn(M, Bytes) -> Request, request: M) -> Request {
    let bytes = request.encode_to_vec().into();
    kind(request, bytes)
}
