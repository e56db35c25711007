//! Ethernet addresses.

use crate::Error;
use std::{
    fmt,
    hash::{BuildHasher, RandomState},
    str::FromStr,
};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Mac(pub [u8; 6]);

impl Mac {
    /// An address for a device that we make: locally administered, of one device, and like no other's.
    ///
    /// udev gives devices without one another address a moment after they appear (systemd's `MACAddressPolicy`), when others
    /// have learned the first.
    #[must_use]
    pub fn random() -> Self {
        // Keyed anew for each call from the system's random numbers.
        let [mut first, b, c, d, e, f, ..] = RandomState::new().hash_one(0).to_ne_bytes();
        first = (first | 0x02) & 0xfe;
        Self([first, b, c, d, e, f])
    }
}

impl fmt::Display for Mac {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [a, b, c, d, e, g] = self.0;
        write!(f, "{a:02x}:{b:02x}:{c:02x}:{d:02x}:{e:02x}:{g:02x}")
    }
}

impl FromStr for Mac {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let mut mac = [0; 6];
        let mut parts = text.split(':');
        for byte in &mut mac {
            *byte = parts
                .next()
                .and_then(|part| u8::from_str_radix(part, 16).ok())
                .ok_or_else(|| Error::Mac(text.to_owned()))?;
        }
        if parts.next().is_some() { Err(Error::Mac(text.to_owned())) } else { Ok(Self(mac)) }
    }
}

#[cfg(test)]
mod tests {
    use super::Mac;

    #[test]
    fn random_ones_are_local_and_differ() {
        let macs: std::collections::BTreeSet<Mac> = (0..1000).map(|_| Mac::random()).collect();
        assert_eq!(macs.len(), 1000);
        assert!(macs.iter().all(|mac| mac.0[0] & 3 == 2), "locally administered, and no group");
    }

    #[test]
    fn text_round_trips() {
        let mac: Mac = "02:00:0a:ff:10:9e".parse().unwrap();
        assert_eq!(mac.to_string(), "02:00:0a:ff:10:9e");
        for bad in ["", "02:00", "02:00:0a:ff:10:9e:01", "zz:00:0a:ff:10:9e"] {
            assert!(bad.parse::<Mac>().is_err(), "{bad}");
        }
    }
}
