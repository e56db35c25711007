//! Decodes the kernel's answers: datagrams of messages.

use crate::{Error, Result, unreadable};
use netlink_packet_core::{
    NLM_F_DUMP, NLM_F_DUMP_INTR, NetlinkBuffer, NetlinkDeserializable, NetlinkMessage, NetlinkPayload,
};
use std::io;

/// Bytes before each message.
const HEADER: usize = 16;
/// Types below it are netlink's own: errors, and the end of a listing.
const FIRST_OBJECT: u16 = 16;

/// What must be known of a request to read its answers.
pub(crate) struct Request<'a> {
    pub(crate) operation: &'static str,
    pub(crate) object: &'a str,
    pub(crate) sequence: u32,
    pub(crate) flags: u16,
    /// What was read so far is one version of the table.
    pub(crate) consistent: bool,
}

impl Request<'_> {
    /// Passes on the messages of a datagram; true after the last one. In a listing, messages that cannot be decoded are
    /// left out; a single object that was asked for must be decodable.
    pub(crate) fn read<M: NetlinkDeserializable>(&mut self, datagram: &[u8], each: &mut impl FnMut(M)) -> Result<bool> {
        let unreadable = |source| Error::Answer { operation: self.operation, object: self.object.to_owned(), source };
        let is_list = self.flags & NLM_F_DUMP == NLM_F_DUMP;
        let mut rest = datagram;
        while rest.len() >= HEADER {
            let message = NetlinkBuffer::new_checked(rest).map_err(unreadable)?;
            let length = (message.length() as usize).next_multiple_of(4);
            let (sequence, flags, kind) = (message.sequence_number(), message.flags(), message.message_type());
            let decoded = NetlinkMessage::<M>::deserialize(rest);
            let payload = message.payload();
            rest = rest.get(length..).unwrap_or_default();
            if sequence != self.sequence {
                continue;
            }
            self.consistent &= flags & NLM_F_DUMP_INTR == 0;
            match decoded.map(|answer| answer.payload) {
                Ok(NetlinkPayload::InnerMessage(row)) => each(row),
                Ok(NetlinkPayload::Done(_)) => return Ok(true),
                Ok(NetlinkPayload::Error(error)) => {
                    return match error.code {
                        None => Ok(true),
                        Some(_) => Err(self.failed(error.to_io())),
                    };
                }
                Ok(_) => {}
                Err(error) if is_list && kind >= FIRST_OBJECT => {
                    unreadable::leave_out(self.operation, kind, payload, &error);
                }
                Err(error) => return Err(unreadable(error)),
            }
        }
        Ok(false)
    }

    pub(crate) fn failed(&self, source: io::Error) -> Error {
        Error::Request { operation: self.operation, object: self.object.to_owned(), source }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A link with a name and an MTU of so many bytes; four are right.
    fn link(name: &str, mtu: &[u8]) -> Vec<u8> {
        let mut payload = vec![0; 16];
        for (kind, value) in [(3, name.as_bytes()), (4, mtu)] {
            payload.extend([value.len() as u8 + 4, 0, kind, 0]);
            payload.extend(value);
            payload.resize(payload.len().next_multiple_of(4), 0);
        }
        message(16, &payload)
    }

    fn message(kind: u8, payload: &[u8]) -> Vec<u8> {
        let mut bytes = (HEADER as u32 + payload.len() as u32).to_ne_bytes().to_vec();
        bytes.extend([kind, 0, 0, 0]);
        bytes.extend(5u32.to_ne_bytes());
        bytes.extend([0; 4]);
        bytes.extend(payload);
        bytes
    }

    fn read(flags: u16, datagram: &[u8]) -> Result<(usize, bool)> {
        let mut request = Request { operation: "list links", object: "", sequence: 5, flags, consistent: true };
        let mut rows = 0;
        let ended = request.read(datagram, &mut |_: netlink_packet_route::RouteNetlinkMessage| rows += 1)?;
        Ok((rows, ended))
    }

    #[test]
    fn what_cannot_be_decoded_is_left_out_of_a_listing_and_fails_a_look_up() {
        let datagram = [link("one0", &[0; 4]), link("odd0", &[0; 2]), link("two0", &[0; 4])].concat();
        assert_eq!(read(NLM_F_DUMP, &datagram).unwrap(), (2, false));
        assert!(read(0, &datagram).unwrap_err().to_string().contains("read the kernel's answer"));
        assert_eq!(read(NLM_F_DUMP, &[datagram, message(3, &[0; 4])].concat()).unwrap(), (2, true));
        // The end of a listing must be understood: without it we would wait for ever.
        assert!(read(NLM_F_DUMP, &message(2, &[])).is_err());
    }
}
