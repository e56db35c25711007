//! Gives the rows that need Envoy the port of a listener.
//!
//! Peers of one set that may send the same to the same ports share a listener. An open connection cannot move to another one, so a
//! row keeps its port as long as it can: when the rules of all rows of a listener change alike, the listener changes, and
//! listeners that become equal are not merged. Only rows that come to differ from the others of their listener get another.
//!
//! Envoy has a change before the kernel has. So a listener gets other rules only if they are meant for all that reach it until then.

mod room;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::sync::Arc;

use model::{Direction, NumericIdentity, PortPrefix};
use tables::{NamespaceLimit, PolicyKey, PolicyListener, PolicyMapRow, PolicyVerdict, ProxyPolicy};

use self::room::{Room, Share};
use crate::RowOp;

/// What the rows of one listener have in common.
type Content = (NumericIdentity, Direction, PortPrefix, Arc<ProxyPolicy>);

/// The listeners of a node, and the rows that use them.
pub struct Listeners {
    /// Even ports are for ingress and odd ones for egress, so the options of a port's socket never change.
    range: Range<u16>,
    /// Ports are taken in turn, so that a listener has long ended when its port is used again.
    next: u16,
    by_port: BTreeMap<u16, InUse>,
    /// The listener that new rows join.
    by_content: HashMap<Content, u16>,
    ports: BTreeMap<PolicyKey, u16>,
    /// The ports in the kernel's rows, which an earlier agent has written.
    restored: BTreeMap<PolicyKey, u16>,
    reserved: BTreeSet<u16>,
    room: Room,
    /// Rows that deny their packets for lack of a listener, as they should be.
    refused: BTreeMap<Lack, BTreeMap<PolicyKey, PolicyMapRow>>,
    /// Refused rows that may fit now.
    retries: Vec<RowOp>,
}

/// Why rows have no listener.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lack {
    /// No port is free.
    Port,
    /// The listeners for the pods of this namespace have reached its limit.
    Room(Arc<str>),
}

struct InUse {
    content: Content,
    rows: usize,
    /// It counts while there are rows.
    share: Share,
}

/// What follows from some changes of rows.
#[derive(Debug, Default, PartialEq)]
pub struct ListenerChanges {
    /// Listeners that are new or have other rules.
    pub upserts: Vec<PolicyListener>,
    /// The ports of those that no row needs any more.
    pub deletes: Vec<u16>,
}

impl Listeners {
    /// Starts without listeners. Rows get their `restored` ports again.
    pub fn new(range: Range<u16>, restored: BTreeMap<PolicyKey, u16>, limit: NamespaceLimit) -> Self {
        let reserved: BTreeSet<u16> = restored.values().copied().collect();
        let next = reserved.last().map_or(range.start, |last| last.saturating_add(1));
        let (by_port, by_content, ports, refused, retries) = Default::default();
        Self { range, next, by_port, by_content, ports, restored, reserved, room: Room::new(limit), refused, retries }
    }

    /// All rows are known, so those of the earlier agent that have not come again never will.
    pub fn forget_restored(&mut self) {
        (self.restored, self.reserved) = Default::default();
    }

    /// How many rows are refused, by reason.
    pub fn refusals(&self) -> impl Iterator<Item = (&Lack, usize)> {
        self.refused.iter().map(|(lack, rows)| (lack, rows.len()))
    }

    /// What each namespace may take.
    pub fn limit(&self) -> NamespaceLimit {
        self.room.limit
    }

    /// The namespaces that have more than a limit that is only reported.
    pub fn beyond_limit(&self) -> impl Iterator<Item = &Arc<str>> {
        self.room.exceeded()
    }

    /// Refused rows for which the last call of [`assign`](Self::assign) may have made room. They must come first in the next.
    /// The same call cannot take them: the kernel leads others to a port that it has freed until its rows are written.
    pub fn take_retries(&mut self) -> Vec<RowOp> {
        std::mem::take(&mut self.retries)
    }

    /// Whether [`take_retries`](Self::take_retries) has any.
    pub fn has_retries(&self) -> bool {
        !self.retries.is_empty()
    }

    /// Fills in the ports of these rows. `is_free` says whether no other program listens at a port, and `namespace_of` whose
    /// pods have an identity.
    pub fn assign(
        &mut self,
        ops: &mut [RowOp],
        is_free: impl Fn(u16) -> bool,
        namespace_of: impl Fn(NumericIdentity) -> Option<Arc<str>>,
    ) -> ListenerChanges {
        // All rows leave their listeners first. One that is left empty can take other rules.
        let (mut left, mut waiting) = (BTreeMap::new(), BTreeMap::new());
        let mut with_new_denials = BTreeSet::new();
        for op in ops {
            if let RowOp::Upsert(PolicyMapRow { key, verdict: PolicyVerdict::Deny, .. }) = op {
                with_new_denials.insert((key.set, key.direction));
            }
            let (key, row) = match op {
                RowOp::Upsert(row) => (row.key, row.proxy.clone().map(|policy| (policy, row))),
                RowOp::Delete(key) => (*key, None),
            };
            if let Some(port) = self.ports.remove(&key) {
                self.leave(port);
                left.insert(key, port);
            }
            self.refused.values_mut().for_each(|rows| drop(rows.remove(&key)));
            waiting.remove(&key);
            waiting.extend(row.map(|(policy, row)| (key, ((key.set, key.direction, key.port, policy), row))));
        }
        let before = |this: &Self, key: &PolicyKey| left.get(key).or(this.restored.get(key)).copied();
        let (mut wanted, mut divided) = (BTreeMap::new(), BTreeSet::new());
        for key in left.keys().chain(waiting.keys()) {
            let (Some(port), content) = (before(self, key), waiting.get(key).map(|(content, _)| content)) else {
                continue;
            };
            let may_lose_peers = left.contains_key(key) && with_new_denials.contains(&(key.set, key.direction));
            if *wanted.entry(port).or_insert(content) != content || may_lose_peers {
                divided.insert(port);
            }
        }
        // What does not change takes its room again first.
        let mut waiting: Vec<_> = waiting.into_values().collect();
        waiting.sort_by_cached_key(|(content, row)| {
            let listener = before(self, &row.key).and_then(|port| self.by_port.get(&port));
            listener.is_none_or(|listener| listener.content != *content)
        });
        let (mut changes, mut homeless) = (ListenerChanges::default(), Vec::new());
        for (content, row) in waiting {
            let may_take = |port: &u16| match self.by_port.get(port) {
                Some(listener) if listener.content == content => true,
                listener => !divided.contains(port) && listener.is_none_or(|it| it.rows == 0),
            };
            match before(self, &row.key).filter(may_take) {
                Some(port) => self.join(port, content, row, &namespace_of, &mut changes),
                None => homeless.push((content, row)),
            }
        }
        let mut is_full = [false; 2];
        for (content, row) in homeless {
            let is_full = &mut is_full[usize::from(row.key.direction == Direction::Egress)];
            let known = self.by_content.get(&content).copied();
            // Before it takes a port, or refused rows would soon have gone round all of them.
            if known.is_none()
                && let Some(lack) = self.room.lack(&Share::of(&content, &namespace_of))
            {
                self.refuse(row, lack);
                continue;
            }
            match known.or_else(|| if *is_full { None } else { self.free_port(&row.key, &is_free) }) {
                Some(port) => self.join(port, content, row, &namespace_of, &mut changes),
                None => {
                    *is_full = true;
                    self.refuse(row, Lack::Port);
                }
            }
        }
        for port in left.into_values() {
            if self.by_port.get(&port).is_some_and(|listener| listener.rows == 0) {
                self.remove(port);
                changes.deletes.push(port);
            }
        }
        self.plan_retries(!changes.deletes.is_empty());
        changes
    }

    fn leave(&mut self, port: u16) {
        let Some(listener) = self.by_port.get_mut(&port) else { return };
        listener.rows -= 1;
        if listener.rows == 0 {
            self.room.give_back(&listener.share);
        }
    }

    /// The first row of a listener needs room for it.
    fn join(
        &mut self,
        port: u16,
        content: Content,
        row: &mut PolicyMapRow,
        namespace_of: impl Fn(NumericIdentity) -> Option<Arc<str>>,
        changes: &mut ListenerChanges,
    ) {
        if let Some(listener) = self.by_port.get_mut(&port).filter(|listener| listener.rows > 0) {
            listener.rows += 1;
        } else {
            let share = Share::of(&content, namespace_of);
            if let Some(lack) = self.room.lack(&share) {
                return self.refuse(row, lack);
            }
            self.room.take(&share);
            if self.by_port.get(&port).is_none_or(|listener| listener.content != content) {
                self.remove(port);
                let (set, direction, ports, policy) = content.clone();
                changes.upserts.push(PolicyListener {
                    port,
                    set,
                    namespace: share.namespace.clone(),
                    direction,
                    ports,
                    policy,
                });
                self.by_content.insert(content.clone(), port);
            }
            self.by_port.insert(port, InUse { content, rows: 1, share });
        }
        self.ports.insert(row.key, port);
        self.restored.remove(&row.key);
        row.proxy_port = port;
    }

    fn refuse(&mut self, row: &mut PolicyMapRow, lack: Lack) {
        self.refused.entry(lack).or_default().insert(row.key, row.clone());
        row.verdict = PolicyVerdict::Deny;
        row.proxy = None;
    }

    fn plan_retries(&mut self, has_freed_port: bool) {
        let freed = std::mem::take(&mut self.room.freed);
        self.refused.retain(|_, rows| !rows.is_empty());
        let may_fit = self.refused.iter().filter(|(lack, _)| match lack {
            Lack::Port => has_freed_port,
            Lack::Room(namespace) => freed.contains(namespace),
        });
        self.retries = may_fit.flat_map(|(_, rows)| rows.values().cloned().map(RowOp::Upsert)).collect();
    }

    fn remove(&mut self, port: u16) {
        if let Some(InUse { content, .. }) = self.by_port.remove(&port)
            && self.by_content.get(&content) == Some(&port)
        {
            self.by_content.remove(&content);
        }
    }

    /// A listener refuses connections to its own port, so that should not be one of the servers' ports.
    fn free_port(&mut self, key: &PolicyKey, is_free: impl Fn(u16) -> bool) -> Option<u16> {
        let ports = (self.next..self.range.end).chain(self.range.start..self.next.min(self.range.end));
        let parity = u16::from(key.direction == Direction::Egress);
        let unused = ports
            .filter(|port| port % 2 == parity && !self.by_port.contains_key(port) && !self.reserved.contains(port));
        let apart = unused.clone().filter(|port| !(key.port.first()..=key.port.last()).contains(port));
        let port = apart.chain(unused).find(|port| is_free(*port))?;
        self.next = port + 1;
        Some(port)
    }
}

#[cfg(test)]
mod tests {
    use model::{HttpRule, PortProto, Protocol, ProxyRules};

    use super::*;

    /// Room for eight small listeners.
    const LIMIT: NamespaceLimit = NamespaceLimit { mebibytes: 1, is_enforced: true };

    /// Peers from 100 on are those of another namespace.
    fn key(peer: u32) -> PolicyKey {
        let (set, remote) = (NumericIdentity::new(1000 + peer / 100), NumericIdentity::new(peer));
        PolicyKey { set, direction: Direction::Ingress, remote, port: PortProto::new(10_000, Protocol::Tcp).into() }
    }

    /// Gives peers a rule for a path, or none for an empty one. Returns their ports, and the ports of the changed and the
    /// deleted listeners.
    fn change(listeners: &mut Listeners, peers: &[(u32, &str)]) -> [Vec<u16>; 3] {
        let op = |&(peer, path): &(u32, &str)| {
            let http = vec![HttpRule { path: path.parse().ok(), ..HttpRule::default() }];
            let rules = vec![Arc::new(ProxyRules { http, ..ProxyRules::default() })];
            let proxy = Some(Arc::new(ProxyPolicy { is_open: false, rules }));
            let row = PolicyMapRow { proxy, ..PolicyMapRow::new(key(peer), PolicyVerdict::Http) };
            if path.is_empty() { RowOp::Delete(row.key) } else { RowOp::Upsert(row) }
        };
        let mut ops: Vec<_> = listeners.take_retries().into_iter().chain(peers.iter().map(op)).collect();
        let changes = listeners.assign(&mut ops, |port| port != 10_004, |set| Some(set.to_string().into()));
        let ports = ops.iter().filter_map(|op| if let RowOp::Upsert(row) = op { Some(row.proxy_port) } else { None });
        [ports.collect(), changes.upserts.iter().map(|listener| listener.port).collect(), changes.deletes]
    }

    #[test]
    fn a_row_keeps_its_listener_unless_it_comes_to_differ_from_the_others() {
        let mut all = Listeners::new(10_000..20_000, BTreeMap::new(), LIMIT);
        assert_eq!(change(&mut all, &[(1, "/a"), (2, "/a")]), [vec![10_002; 2], vec![10_002], vec![]]);
        assert_eq!(change(&mut all, &[(3, "/a")]), [vec![10_002], vec![], vec![]]);
        assert_eq!(change(&mut all, &[(1, "/b"), (2, "/b"), (3, "/b")]), [vec![10_002; 3], vec![10_002], vec![]]);
        assert_eq!(
            change(&mut all, &[(1, "/c"), (2, "/b"), (3, "/b")]),
            [vec![10_006, 10_002, 10_002], vec![10_006], vec![]]
        );
        assert_eq!(change(&mut all, &[(1, "/b")]), [vec![10_006], vec![10_006], vec![]], "equal ones are not merged");
        assert_eq!(change(&mut all, &[(1, ""), (2, "")]), [vec![], vec![], vec![10_006]]);
    }

    #[test]
    fn a_peer_that_leaves_a_listener_never_meets_the_new_rules_of_another() {
        for second in ["/b", ""] {
            let mut all = Listeners::new(10_006..20_000, BTreeMap::new(), LIMIT);
            change(&mut all, &[(1, "/a"), (2, "/a")]);
            let [ports, changed, deleted] = change(&mut all, &[(1, "/admin"), (2, second)]);
            assert_eq!((ports[0], changed[0], deleted), (10_008, 10_008, vec![10_006]));
        }
        let mut all = Listeners::new(10_006..20_000, [(key(1), 10_006), (key(2), 10_006)].into(), LIMIT);
        assert_eq!(change(&mut all, &[(1, "/admin"), (2, "/a")])[1], [10_008, 10_010]);
    }

    #[test]
    fn rows_get_the_ports_that_the_kernel_has() {
        let mut all =
            Listeners::new(10_000..10_010, [(key(1), 10_008), (key(2), 10_008), (key(3), 10_002)].into(), LIMIT);
        assert_eq!(change(&mut all, &[(1, "/a"), (4, "/d")])[0], [10_008, 10_006]);
        assert_eq!(change(&mut all, &[(2, "/a"), (3, "/c")]), [vec![10_008, 10_002], vec![10_002], vec![]]);
    }

    #[test]
    fn a_row_without_a_free_port_denies_until_there_is_one() {
        let mut all = Listeners::new(10_002..10_006, BTreeMap::new(), LIMIT);
        assert_eq!(change(&mut all, &[(1, "/a"), (2, "/b"), (3, "/c")])[0], [10_002, 0, 0]);
        assert!(all.refusals().eq([(&Lack::Port, 2)]));
        assert_eq!(change(&mut all, &[(1, ""), (2, "")]), [vec![], vec![], vec![10_002]]);
        assert_eq!(change(&mut all, &[])[0], [10_002]);
        assert_eq!(all.refusals().count(), 0);
    }

    #[test]
    fn a_full_namespace_keeps_what_it_has_and_takes_nothing_from_others() {
        let paths: Vec<_> = (2..=9).map(|peer| (peer, format!("/{peer}"))).collect();
        let eight: Vec<_> = paths.iter().map(|(peer, path)| (*peer, path.as_str())).collect();
        let mut all = Listeners::new(10_006..20_000, BTreeMap::new(), LIMIT);
        let had = change(&mut all, &eight)[0].clone();
        let [ports, ..] = change(&mut all, &[&[(1, "/new"), (100, "/other")], &eight[..]].concat());
        assert!(ports[0] == 0 && ports[1] != 0 && ports[2..] == had, "{ports:?}");
        assert!(all.refusals().eq([(&Lack::Room("1000".into()), 1)]));

        change(&mut all, &[(2, "")]);
        assert_ne!(change(&mut all, &[])[0].last(), Some(&0));
        assert_eq!(all.refusals().count(), 0);
        assert!(all.take_retries().is_empty());

        let mut older = Listeners::new(10_006..20_000, BTreeMap::new(), NamespaceLimit { is_enforced: false, ..LIMIT });
        assert!(!change(&mut older, &[&[(1, "/new")], &eight[..]].concat())[0].contains(&0));
        assert_eq!(older.beyond_limit().count(), 1);
    }
}
