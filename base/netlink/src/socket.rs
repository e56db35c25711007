//! Sends requests and reads their answers.

use crate::{Error, Result, answer::Request};
use libc::NETLINK_ROUTE;
use netlink_packet_core::{
    NLM_F_ACK, NLM_F_DUMP, NLM_F_REQUEST, NetlinkDeserializable, NetlinkHeader, NetlinkMessage, NetlinkPayload,
    NetlinkSerializable,
};
use netlink_packet_route::RouteNetlinkMessage;
use netlink_sys::{Socket, SocketAddr};

/// Times a dump is repeated when the table changed under it.
const DUMP_ATTEMPTS: usize = 5;

/// A socket in the network namespace of the thread that opened it.
pub struct Netlink {
    socket: Socket,
    sequence: u32,
}

impl Netlink {
    /// # Errors
    /// [`Error::Open`] when the kernel refuses a socket.
    pub fn open() -> Result<Self> {
        Self::open_protocol(NETLINK_ROUTE)
    }

    /// A socket of another protocol than that of routes, for [`Self::request`] alone.
    ///
    /// # Errors
    /// As above.
    pub fn open_protocol(protocol: i32) -> Result<Self> {
        let socket = Socket::new(protocol).map_err(Error::Open)?;
        socket.bind_auto().map_err(Error::Open)?;
        socket.connect(&SocketAddr::new(0, 0)).map_err(Error::Open)?;
        // Lets the kernel apply the filters of a dump request instead of ignoring them.
        let _ = socket.set_netlink_strict_chk(true);
        Ok(Self { socket, sequence: 0 })
    }

    /// Sends a message of the socket's protocol, and returns the answers.
    ///
    /// # Errors
    /// [`Error::Request`] when the kernel refuses.
    pub fn request<M>(&mut self, operation: &'static str, object: &str, message: M, flags: u16) -> Result<Vec<M>>
    where
        M: NetlinkSerializable + NetlinkDeserializable,
    {
        let mut answers = Vec::new();
        let flags = if flags & NLM_F_DUMP == NLM_F_DUMP { flags } else { flags | NLM_F_ACK };
        self.exchange(operation, object, message, flags, |answer| answers.push(answer))?;
        Ok(answers)
    }

    /// Sends a request that is answered by an acknowledgement only.
    pub(crate) fn execute(
        &mut self,
        operation: &'static str,
        object: &str,
        message: RouteNetlinkMessage,
        flags: u16,
    ) -> Result<()> {
        self.exchange(operation, object, message, NLM_F_ACK | flags, |_| {}).map(drop)
    }

    /// Sends a request for one object.
    pub(crate) fn get(
        &mut self,
        operation: &'static str,
        object: &str,
        message: RouteNetlinkMessage,
    ) -> Result<Option<RouteNetlinkMessage>> {
        let mut found = None;
        self.exchange(operation, object, message, NLM_F_ACK, |answer| found = Some(answer))?;
        Ok(found)
    }

    /// Reads a whole table, again when it changed meanwhile.
    pub(crate) fn dump(
        &mut self,
        operation: &'static str,
        message: RouteNetlinkMessage,
    ) -> Result<Vec<RouteNetlinkMessage>> {
        let mut rows = Vec::new();
        for _ in 0..DUMP_ATTEMPTS {
            rows.clear();
            if self.exchange(operation, "", message.clone(), NLM_F_DUMP, |row| rows.push(row))? {
                break;
            }
        }
        Ok(rows)
    }

    /// True when what was read is one consistent table.
    fn exchange<M: NetlinkSerializable + NetlinkDeserializable>(
        &mut self,
        operation: &'static str,
        object: &str,
        message: M,
        flags: u16,
        mut each: impl FnMut(M),
    ) -> Result<bool> {
        self.sequence = self.sequence.wrapping_add(1);
        let mut expected = Request { operation, object, sequence: self.sequence, flags, consistent: true };
        let mut request = NetlinkMessage::new(NetlinkHeader::default(), NetlinkPayload::InnerMessage(message));
        request.header.flags = NLM_F_REQUEST | flags;
        request.header.sequence_number = self.sequence;
        request.finalize();
        let mut buffer = vec![0; request.buffer_len()];
        request.serialize(&mut buffer);
        self.socket.send(&buffer, 0).map_err(|error| expected.failed(error))?;
        loop {
            let (datagram, _) = self.socket.recv_from_full().map_err(|error| expected.failed(error))?;
            if expected.read(&datagram, &mut each)? {
                return Ok(expected.consistent);
            }
        }
    }
}
