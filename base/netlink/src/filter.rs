//! eBPF filters of the clsact queueing discipline, as `tc filter replace ... bpf direct-action` makes them.
//!
//! There are no shared blocks, chains or offloads here, and no classic BPF.

use crate::{Netlink, Result, error::or_absent};
use netlink_packet_core::NLM_F_CREATE;
use netlink_packet_route::{
    RouteNetlinkMessage,
    tc::{TcAttribute, TcBpfFlags, TcFilterBpf, TcFilterBpfOption, TcHandle, TcMessage, TcOption},
};
use std::os::fd::{AsRawFd, BorrowedFd};

const CLSACT: &str = "clsact";
/// `ETH_P_ALL` in network byte order: the lower half of a filter's `tcm_info`.
pub(crate) const EVERY_PROTOCOL: u32 = 0x0003_u16.to_be() as u32;

/// The side of an interface that a filter sees.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FilterSide {
    Ingress,
    Egress,
}

/// An eBPF filter. Priority and handle are its place: on one side of an interface at most one filter has both.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Filter {
    pub priority: u16,
    pub handle: u16,
    pub name: String,
}

impl Netlink {
    /// Runs `program` on one side of a link. A filter at the same place is replaced, and every packet meets the old
    /// program or the new one. Makes the clsact queueing discipline if it is not there.
    ///
    /// # Errors
    /// [`crate::Error::Request`] when the kernel refuses: among others when the link has an `ingress` queueing
    /// discipline, which takes the place of `clsact`.
    pub fn replace_filter(
        &mut self,
        link: u32,
        side: FilterSide,
        filter: &Filter,
        program: BorrowedFd<'_>,
    ) -> Result<()> {
        let clsact = RouteNetlinkMessage::NewQueueDiscipline(clsact(link));
        let operation = "add queueing discipline clsact, which excludes an `ingress` one, to link";
        // Without NLM_F_EXCL an existing clsact is as wanted, and another kind is refused.
        self.execute(operation, &link.to_string(), clsact, NLM_F_CREATE)?;
        let mut message = place(link, side, filter);
        message.attributes.push(TcAttribute::Options(vec![
            TcOption::Bpf(TcFilterBpfOption::ProgFd(program.as_raw_fd().cast_unsigned())),
            TcOption::Bpf(TcFilterBpfOption::ProgName(filter.name.clone())),
            TcOption::Bpf(TcFilterBpfOption::Flags(TcBpfFlags::DirectAction)),
        ]));
        let message = RouteNetlinkMessage::NewTrafficFilter(message);
        self.execute("replace filter of link", &link.to_string(), message, NLM_F_CREATE)
    }

    /// The eBPF filters on one side of a link; none where it has no clsact queueing discipline.
    ///
    /// # Errors
    /// As above.
    pub fn filters(&mut self, link: u32, side: FilterSide) -> Result<Vec<Filter>> {
        Ok(self.filter_rows(link, side)?.into_iter().filter_map(as_filter).collect())
    }

    /// Whether either side of a link has a filter of any kind.
    ///
    /// # Errors
    /// As above.
    pub fn has_filters(&mut self, link: u32) -> Result<bool> {
        Ok(!self.filter_rows(link, FilterSide::Ingress)?.is_empty()
            || !self.filter_rows(link, FilterSide::Egress)?.is_empty())
    }

    /// True when it was there.
    ///
    /// # Errors
    /// As above.
    pub fn delete_filter_if_exists(&mut self, link: u32, side: FilterSide, filter: &Filter) -> Result<bool> {
        let message = RouteNetlinkMessage::DelTrafficFilter(place(link, side, filter));
        or_absent(self.execute("delete filter of link", &link.to_string(), message, 0))
    }

    /// Removes the clsact queueing discipline with every filter in it. True when it was there.
    ///
    /// # Errors
    /// As above.
    pub fn delete_clsact_if_exists(&mut self, link: u32) -> Result<bool> {
        let message = RouteNetlinkMessage::DelQueueDiscipline(clsact(link));
        or_absent(self.execute("delete queueing discipline clsact of link", &link.to_string(), message, 0))
    }

    fn filter_rows(&mut self, link: u32, side: FilterSide) -> Result<Vec<RouteNetlinkMessage>> {
        let mut message = TcMessage::with_index(link.cast_signed());
        message.header.parent = parent(side);
        self.dump("list filters", RouteNetlinkMessage::GetTrafficFilter(message))
    }
}

pub(crate) fn clsact(link: u32) -> TcMessage {
    let mut message = TcMessage::with_index(link.cast_signed());
    message.header.parent = TcHandle::CLSACT;
    message.header.handle = TcHandle { major: TcHandle::CLSACT.major, minor: 0 };
    message.attributes.push(TcAttribute::Kind(CLSACT.to_owned()));
    message
}

pub(crate) fn parent(side: FilterSide) -> TcHandle {
    let minor = match side {
        FilterSide::Ingress => TcHandle::MIN_INGRESS,
        FilterSide::Egress => TcHandle::MIN_EGRESS,
    };
    TcHandle { major: TcHandle::CLSACT.major, minor }
}

fn place(link: u32, side: FilterSide, filter: &Filter) -> TcMessage {
    let mut message = TcMessage::with_index(link.cast_signed());
    message.header.parent = parent(side);
    message.header.handle = TcHandle { major: 0, minor: filter.handle };
    message.header.info = u32::from(filter.priority) << 16 | EVERY_PROTOCOL;
    message.attributes.push(TcAttribute::Kind(TcFilterBpf::KIND.to_owned()));
    message
}

/// `None` for filters of other kinds, and for the row without a handle with which the kernel announces a priority.
fn as_filter(row: RouteNetlinkMessage) -> Option<Filter> {
    let RouteNetlinkMessage::NewTrafficFilter(row) = row else { return None };
    let handle = row.header.handle;
    if handle.major != 0 || handle.minor == 0 {
        return None;
    }
    let priority = (row.header.info >> 16) as u16;
    let options = row.attributes.into_iter().find_map(|attribute| match attribute {
        TcAttribute::Options(options) => Some(options),
        _ => None,
    })?;
    let name = options.into_iter().find_map(|option| match option {
        TcOption::Bpf(TcFilterBpfOption::ProgName(name)) => Some(name),
        _ => None,
    })?;
    Some(Filter { priority, handle: handle.minor, name })
}
