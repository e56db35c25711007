//! Limits the rate of a link's traffic, with the kernel's token bucket filter (`tbf`) or by departure times (`fq`).

use netlink_packet_core::{DefaultNla, NLM_F_CREATE, NLM_F_REPLACE};
use netlink_packet_route::RouteNetlinkMessage;
use netlink_packet_route::tc::{
    TcAction, TcActionAttribute, TcActionMirror, TcActionMirrorOption, TcActionOption, TcActionType, TcAttribute,
    TcFilterU32, TcFilterU32Option, TcHandle, TcMessage, TcMirror, TcMirrorActionType, TcOption, TcU32Key,
    TcU32Selector, TcU32SelectorFlags,
};

use crate::filter::{self, EVERY_PROTOCOL};
use crate::{FilterSide, Netlink, Result};

// From linux/pkt_sched.h.
const TCA_TBF_PARMS: u16 = 1;
const TCA_TBF_RATE64: u16 = 4;
const TCA_TBF_BURST: u16 = 6;
const TC_LINKLAYER_ETHERNET: u8 = 1;

const MQ: TcHandle = TcHandle { major: 0xca5e, minor: 0 };

/// A rate limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TokenBucket {
    pub bytes_per_second: u64,
    /// How much may be sent at once after a pause. As much may wait in the queue.
    pub burst_bytes: u32,
}

impl Netlink {
    /// Limits what a link sends.
    ///
    /// # Errors
    /// When there is no such link, or the kernel has no `sch_tbf`.
    pub fn limit_rate(&mut self, link: u32, bucket: TokenBucket) -> Result<()> {
        // struct tc_tbf_qopt: two rates of 12 bytes each, then the length of the queue.
        let mut parameters = vec![0; 36];
        parameters[1] = TC_LINKLAYER_ETHERNET;
        parameters[8..12].copy_from_slice(&u32::try_from(bucket.bytes_per_second).unwrap_or(u32::MAX).to_ne_bytes());
        parameters[24..28].copy_from_slice(&bucket.burst_bytes.to_ne_bytes());
        let options = [
            (TCA_TBF_PARMS, parameters),
            (TCA_TBF_RATE64, bucket.bytes_per_second.to_ne_bytes().into()),
            (TCA_TBF_BURST, bucket.burst_bytes.to_ne_bytes().into()),
        ];
        let options = options.map(|(kind, value)| TcOption::Other(DefaultNla::new(kind, value)));
        let mut message = TcMessage::with_index(link.cast_signed());
        message.header.parent = TcHandle::ROOT;
        message.attributes = vec![TcAttribute::Kind("tbf".to_owned()), TcAttribute::Options(options.into())];
        let message = RouteNetlinkMessage::NewQueueDiscipline(message);
        self.execute("add queueing discipline tbf to link", &link.to_string(), message, NLM_F_CREATE | NLM_F_REPLACE)
    }

    /// Makes a link keep each packet until its departure time. One with several transmit queues keeps them apart.
    ///
    /// # Errors
    /// When there is no such link, or the kernel has no `sch_fq`.
    pub fn ensure_fq(&mut self, link: u32) -> Result<()> {
        let root = self.queues(link)?.into_iter().find(|(parent, ..)| *parent == TcHandle::ROOT);
        // The children of the kernel's own `mq` cannot be addressed, because it has no handle.
        let handle = match root {
            Some((_, _, kind)) if kind == "fq" => return Ok(()),
            Some((_, handle, kind)) if kind == "mq" && handle.major != 0 => handle,
            Some((_, _, kind)) if kind == "mq" => self.set_queue(link, TcHandle::ROOT, MQ, "mq").map(|()| MQ)?,
            _ => return self.set_queue(link, TcHandle::ROOT, TcHandle::UNSPEC, "fq"),
        };
        let mut children =
            self.queues(link)?.into_iter().filter(|(parent, _, kind)| parent.major == handle.major && kind != "fq");
        children.try_for_each(|(parent, ..)| self.set_queue(link, parent, TcHandle::UNSPEC, "fq"))
    }

    /// Parent, handle and kind of each queueing discipline of a link.
    fn queues(&mut self, link: u32) -> Result<Vec<(TcHandle, TcHandle, String)>> {
        let read = |row| {
            let RouteNetlinkMessage::NewQueueDiscipline(TcMessage { header, attributes, .. }) = row else {
                return None;
            };
            let kind = attributes
                .into_iter()
                .find_map(|it| if let TcAttribute::Kind(kind) = it { Some(kind) } else { None })?;
            (header.index == link.cast_signed()).then_some((header.parent, header.handle, kind))
        };
        let rows =
            self.dump("list queueing disciplines", RouteNetlinkMessage::GetQueueDiscipline(TcMessage::default()))?;
        Ok(rows.into_iter().filter_map(read).collect())
    }

    fn set_queue(&mut self, link: u32, parent: TcHandle, handle: TcHandle, kind: &str) -> Result<()> {
        let mut message = TcMessage::with_index(link.cast_signed());
        (message.header.parent, message.header.handle) = (parent, handle);
        message.attributes.push(TcAttribute::Kind(kind.to_owned()));
        let (name, message) = (format!("{kind} to link {link}"), RouteNetlinkMessage::NewQueueDiscipline(message));
        self.execute("add queueing discipline", &name, message, NLM_F_CREATE | NLM_F_REPLACE)
    }

    /// Passes everything that a link receives through the queue of an `ifb` device. Only what is sent can be queued.
    ///
    /// # Errors
    /// When there is no such link, or the kernel has no `cls_u32` or `act_mirred`.
    pub fn redirect_ingress(&mut self, link: u32, ifb: u32) -> Result<()> {
        let clsact = RouteNetlinkMessage::NewQueueDiscipline(filter::clsact(link));
        self.execute("add queueing discipline clsact to link", &link.to_string(), clsact, NLM_F_CREATE)?;
        let mut everything = TcU32Selector::default();
        (everything.flags, everything.nkeys, everything.keys) =
            (TcU32SelectorFlags::Terminal, 1, vec![TcU32Key::default()]);
        let mut redirect = TcMirror::default();
        redirect.generic.action = TcActionType::Stolen;
        (redirect.eaction, redirect.ifindex) = (TcMirrorActionType::EgressRedir, ifb);
        let mut action = TcAction::default();
        action.attributes = vec![
            TcActionAttribute::Kind(TcActionMirror::KIND.to_owned()),
            TcActionAttribute::Options(vec![TcActionOption::Mirror(TcActionMirrorOption::Parms(redirect))]),
        ];
        let options = [TcFilterU32Option::Selector(everything), TcFilterU32Option::Action(vec![action])];
        let mut message = TcMessage::with_index(link.cast_signed());
        (message.header.parent, message.header.info) = (filter::parent(FilterSide::Ingress), EVERY_PROTOCOL);
        message.attributes = vec![
            TcAttribute::Kind(TcFilterU32::KIND.to_owned()),
            TcAttribute::Options(options.map(TcOption::U32).into()),
        ];
        let message = RouteNetlinkMessage::NewTrafficFilter(message);
        self.execute("add a u32 filter with action mirred to link", &link.to_string(), message, NLM_F_CREATE)
    }
}
