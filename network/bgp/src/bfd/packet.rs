//! The control packet.

const POLL: u8 = 0x20;
const FINAL: u8 = 0x10;
const AUTHENTICATED: u8 = 0x04;
const DEMAND: u8 = 0x02;
const MULTIPOINT: u8 = 0x01;
const LENGTH: usize = 24;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    AdminDown,
    Down,
    Init,
    Up,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Packet {
    pub(super) diagnostic: u8,
    pub(super) state: State,
    pub(super) is_poll: bool,
    pub(super) is_final: bool,
    pub(super) is_demand: bool,
    pub(super) multiplier: u8,
    pub(super) my_discriminator: u32,
    pub(super) your_discriminator: u32,
    pub(super) transmit_micros: u32,
    pub(super) receive_micros: u32,
}

impl State {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::AdminDown | Self::Down => "down",
            Self::Init => "init",
            Self::Up => "up",
        }
    }
}

impl Packet {
    pub(super) fn encode(&self) -> Vec<u8> {
        let flag = |is_set: bool, flag: u8| if is_set { flag } else { 0 };
        let flags = (self.state as u8) << 6
            | flag(self.is_poll, POLL)
            | flag(self.is_final, FINAL)
            | flag(self.is_demand, DEMAND);
        let words = [self.my_discriminator, self.your_discriminator, self.transmit_micros, self.receive_micros, 0];
        [1 << 5 | self.diagnostic, flags, self.multiplier, LENGTH as u8]
            .into_iter()
            .chain(words.into_iter().flat_map(u32::to_be_bytes))
            .collect()
    }

    /// `None` for what section 6.8.6 discards.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (&[[first, flags, multiplier, length], mine, yours, transmit, receive, _], _) =
            bytes.first_chunk::<LENGTH>()?.as_chunks()
        else {
            return None;
        };
        let packet = Self {
            diagnostic: first & 0x1f,
            state: [State::AdminDown, State::Down, State::Init, State::Up][usize::from(flags >> 6)],
            is_poll: flags & POLL != 0,
            is_final: flags & FINAL != 0,
            is_demand: flags & DEMAND != 0,
            multiplier,
            my_discriminator: u32::from_be_bytes(mine),
            your_discriminator: u32::from_be_bytes(yours),
            transmit_micros: u32::from_be_bytes(transmit),
            receive_micros: u32::from_be_bytes(receive),
        };
        let is_valid = first >> 5 == 1
            && (LENGTH..=bytes.len()).contains(&length.into())
            && flags & (AUTHENTICATED | MULTIPOINT) == 0
            && multiplier != 0
            && packet.my_discriminator != 0
            && (packet.your_discriminator != 0 || matches!(packet.state, State::AdminDown | State::Down));
        is_valid.then_some(packet)
    }
}
