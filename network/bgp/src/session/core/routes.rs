//! The routes of an established session, both ways.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use ipnet::IpNet;
use model::bgp::Family;

use super::{Action, Agreement, Session, Side};
use crate::message::{Attributes, Encoder, Notification, Restart, Update};
use crate::peer::Afi;

/// How long a peer that has restarted may take to send its routes again.
const STALE: Duration = Duration::from_secs(360);

impl Session {
    /// Sends routes that have changed; those without attributes are withdrawn.
    pub(in crate::session) fn send_routes<'a>(
        &mut self,
        routes: impl Iterator<Item = (IpNet, Option<&'a Attributes>)>,
    ) {
        let Some((side, _, agreement)) = self.established() else { return };
        let mut alike = BTreeMap::<_, Vec<_>>::new();
        for (prefix, attributes) in routes {
            // New routes go first: one of them may cover a withdrawn one.
            alike.entry((attributes.is_none(), Afi::of(prefix.addr()), attributes)).or_default().push(prefix);
        }
        let mut bytes = Vec::new();
        for ((_, afi, attributes), prefixes) in alike {
            let Some(Some(next_hop)) = agreement.families.get(&afi) else { continue };
            let encoder = Encoder { afi, dialect: agreement.dialect, local_asn: self.peer.local_asn };
            match attributes {
                Some(attributes) => encoder.announce(*next_hop, attributes, &prefixes, &mut bytes),
                None => encoder.withdraw(&prefixes, &mut bytes),
            }
        }
        self.actions.extend((!bytes.is_empty()).then_some(Action::Send(side, bytes)));
    }

    /// Sends all routes of a family. The first time, it also says that they are all.
    pub(in crate::session) fn send_table<'a>(
        &mut self,
        afi: Afi,
        routes: impl Iterator<Item = (IpNet, &'a Attributes)>,
    ) {
        self.send_routes(routes.map(|(prefix, attributes)| (prefix, Some(attributes))));
        let Some((side, _, agreement)) = self.established() else { return };
        let encoder = Encoder { afi, dialect: agreement.dialect, local_asn: self.peer.local_asn };
        if self.agreement(side).is_some_and(|agreement| agreement.unsent.remove(&afi)) {
            self.actions.push_back(Action::Send(side, encoder.end_of_rib()));
        }
    }

    pub(super) fn begin_exchange(&mut self, now: Instant) {
        let Some((.., agreement)) = self.established() else { return };
        let was_forwarded =
            |afi: &Afi| agreement.restart.as_ref().is_some_and(|it| it.families.get(afi) == Some(&true));
        let lost: Vec<Afi> = Afi::ALL.into_iter().filter(|afi| !was_forwarded(afi)).collect();
        let tables: Vec<Action> = agreement.families.keys().copied().map(Action::SendTable).collect();
        self.actions.extend(tables);
        lost.into_iter().for_each(|afi| self.forget_stale(afi));
        self.stale_until = self.stale_until.map(|_| now + STALE);
    }

    /// With `restart`, the peer's routes stay for the time that it has asked for.
    pub(super) fn end_exchange(&mut self, now: Instant, restart: Option<Restart>) {
        for afi in Afi::ALL {
            // What is stale already does not outlast a second restart.
            self.forget_stale(afi);
            self.received.make_stale(afi);
            if !restart.as_ref().is_some_and(|restart| restart.families.contains_key(&afi)) {
                self.forget_stale(afi);
            }
        }
        self.stale_until = restart.map(|restart| now + Duration::from_secs(restart.secs.into()));
    }

    pub(super) fn handle_update(&mut self, now: Instant, side: Side, update: Update) {
        update.withdrawn.into_iter().for_each(|prefix| self.forget(prefix));
        for (prefix, path) in update.announced {
            let afi = Afi::of(prefix.addr());
            let limit = self.peer.families.get(&afi).copied().flatten();
            if !self.agreement(side).is_some_and(|agreement| agreement.families.contains_key(&afi)) {
                continue;
            }
            if path.as_path.contains(&self.peer.local_asn) {
                self.forget(prefix);
            } else if self.received.insert(prefix, limit.unwrap_or(Family::MAX_PREFIXES)) {
                self.actions.push_back(Action::Learn(prefix, Some(path)));
            } else if let Some(limit) = limit {
                let data = [&[0, afi as u8 + 1, 1][..], &limit.to_be_bytes()].concat();
                let why = format!(
                    "the peer has sent more than {limit} prefixes of {afi}: filter them there, or raise maxPrefixes"
                );
                return self.fail(now, side, &Notification::TOO_MANY_PREFIXES.with_data(&data), why);
            } else if let Some(agreement) = self.agreement(side) {
                agreement.has_overflowed = true;
            }
        }
        if let Some(afi) = update.end_of_rib {
            self.agreement(side).map(|agreement| agreement.awaited.remove(&afi));
            self.forget_stale(afi);
        }
    }

    pub(super) fn forget_stale(&mut self, afi: Afi) {
        self.actions.extend(self.received.take_stale(afi).map(|prefix| Action::Learn(prefix, None)));
    }

    fn forget(&mut self, prefix: IpNet) {
        self.actions.extend(self.received.remove(prefix).then_some(Action::Learn(prefix, None)));
    }

    fn agreement(&mut self, side: Side) -> Option<&mut Agreement> {
        self.connections[side as usize].as_mut()?.agreement.as_mut()
    }
}
