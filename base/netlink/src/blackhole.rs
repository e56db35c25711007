//! Links that silently drop everything they would send: the kernel's `blackhole` queueing discipline.

use netlink_packet_core::{NLM_F_CREATE, NLM_F_EXCL};
use netlink_packet_route::RouteNetlinkMessage;
use netlink_packet_route::tc::{TcAttribute, TcHandle, TcMessage};

use crate::{Netlink, Result};

/// The discipline's name in the kernel.
const BLACKHOLE: &str = "blackhole";

impl Netlink {
    /// Drops whatever the link would send from now on. Neither end notices.
    ///
    /// # Errors
    /// When there is no such link, or it drops everything already (`is_exists`).
    pub fn add_blackhole(&mut self, index: u32) -> Result<()> {
        let mut message = at_root(index);
        message.attributes.push(TcAttribute::Kind(BLACKHOLE.to_owned()));
        let flags = NLM_F_CREATE | NLM_F_EXCL;
        let message = RouteNetlinkMessage::NewQueueDiscipline(message);
        self.execute("add a blackhole to link", &index.to_string(), message, flags)
    }

    /// Lets the link send again.
    ///
    /// # Errors
    /// When there is no such link, or it has only the discipline that every link has (`is_not_found`).
    pub fn delete_blackhole(&mut self, index: u32) -> Result<()> {
        let message = RouteNetlinkMessage::DelQueueDiscipline(at_root(index));
        self.execute("remove the blackhole of link", &index.to_string(), message, 0)
    }

    /// How many packets the link's blackhole has dropped; `None` when it has none.
    ///
    /// # Errors
    /// When the kernel does not list its queueing disciplines.
    pub fn blackhole_drops(&mut self, index: u32) -> Result<Option<u32>> {
        let request = RouteNetlinkMessage::GetQueueDiscipline(at_root(index));
        let rows = self.dump("list queueing disciplines", request)?;
        Ok(rows.into_iter().find_map(|row| {
            let RouteNetlinkMessage::NewQueueDiscipline(row) = row else { return None };
            let is_ours = row.header.index == at_root(index).header.index
                && row.attributes.contains(&TcAttribute::Kind(BLACKHOLE.to_owned()));
            let drops = row.attributes.iter().find_map(|attribute| match attribute {
                TcAttribute::Stats(stats) => Some(stats.drops),
                _ => None,
            });
            is_ours.then(|| drops.unwrap_or_default())
        }))
    }
}

/// A message about the discipline that all of a link's packets pass.
fn at_root(index: u32) -> TcMessage {
    let mut message = TcMessage::with_index(index.cast_signed());
    message.header.parent = TcHandle::ROOT;
    message
}
