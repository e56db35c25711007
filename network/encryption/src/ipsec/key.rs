//! A key as Cilium's Secret has it, and the key of one direction between two nodes.

use std::net::IpAddr;

use anyhow::{Context, Result, bail, ensure};
use data_encoding::HEXLOWER_PERMISSIVE as HEX;
use ring::digest::{SHA256, SHA512, digest};

const FORM: &str = "a key is `ID+ rfc4106(gcm(aes)) HEX 128`, or `ID+ AUTHENTICATION HEX CIPHER HEX`";

/// It has no `Debug`, and no error quotes it.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Key {
    /// From 1 to 15. It is the SPI.
    pub(super) id: u8,
    pub(super) algorithms: Algorithms,
}

#[derive(Clone, PartialEq, Eq)]
pub(super) enum Algorithms {
    Aead { cipher: Secret, icv_bits: u32 },
    Separate { authentication: Secret, cipher: Secret },
}

#[derive(Clone, PartialEq, Eq)]
pub(super) struct Secret {
    /// The kernel's name of the algorithm.
    pub(super) name: String,
    pub(super) bytes: Vec<u8>,
}

impl Key {
    pub(super) fn parse(line: &str) -> Result<Self> {
        let words: Vec<&str> = line.split_whitespace().take(6).collect();
        let (id, rest) = words.split_first().context(FORM)?;
        let id = id.strip_suffix('+').unwrap_or(id).parse().ok().filter(|id| (1..=15).contains(id));
        let id = id.with_context(|| format!("its id is not from 1 to 15; {FORM}"))?;
        let algorithms = match *rest {
            [name, secret, icv] => {
                let icv_bits = icv.parse().ok().filter(|bits| [96, 128, 256].contains(bits));
                let cipher = Secret::parse(name, secret)?;
                ensure!(name.starts_with("rfc"), "its algorithm is none that also authenticates; {FORM}");
                let len = cipher.bytes.len();
                ensure!(
                    !name.contains("gcm") || [20, 28, 36].contains(&len),
                    "its secret has {len} bytes, but GCM needs 20, 28 or 36"
                );
                Algorithms::Aead { cipher, icv_bits: icv_bits.context("its last word is not 96, 128 or 256")? }
            }
            [first, first_secret, second, second_secret] => Algorithms::Separate {
                authentication: Secret::parse(first, first_secret)?,
                cipher: Secret::parse(second, second_secret)?,
            },
            _ => bail!(FORM),
        };
        Ok(Self { id, algorithms })
    }

    pub(super) fn to_line(&self) -> String {
        let text = |secret: &Secret| format!("{} {}", secret.name, HEX.encode(&secret.bytes));
        match &self.algorithms {
            Algorithms::Aead { cipher, icv_bits } => format!("{}+ {} {icv_bits}", self.id, text(cipher)),
            Algorithms::Separate { authentication, cipher } => {
                format!("{}+ {} {}", self.id, text(authentication), text(cipher))
            }
        }
    }

    /// Tells secrets apart, and may be published.
    pub(super) fn fingerprint(&self) -> String {
        let secrets = match &self.algorithms {
            Algorithms::Aead { cipher, .. } => cipher.bytes.clone(),
            Algorithms::Separate { authentication, cipher } => [&authentication.bytes[..], &cipher.bytes].concat(),
        };
        HEX.encode(&digest(&SHA256, &[b"causeway fingerprint", &secrets[..]].concat()).as_ref()[..8])
    }

    pub(super) fn algorithm(&self) -> &str {
        let (Algorithms::Aead { cipher, .. } | Algorithms::Separate { cipher, .. }) = &self.algorithms;
        &cipher.name
    }

    /// `boots` are the boot IDs of the sender and of the receiver, so that a node that has lost its counters has new keys.
    pub(super) fn derive(&self, source: IpAddr, destination: IpAddr, boots: [&[u8]; 2]) -> Self {
        let octets = |ip| match ip {
            IpAddr::V4(ip) => ip.octets().to_vec(),
            IpAddr::V6(ip) => ip.octets().to_vec(),
        };
        let derive = |Secret { name, bytes }: &Secret| {
            let input = [bytes, &octets(source)[..], &octets(destination), boots[0], boots[1]].concat();
            let hash = digest(if bytes.len() <= 32 { &SHA256 } else { &SHA512 }, &input);
            Secret { name: name.clone(), bytes: hash.as_ref()[..bytes.len()].to_vec() }
        };
        let algorithms = match &self.algorithms {
            Algorithms::Aead { cipher, icv_bits } => Algorithms::Aead { cipher: derive(cipher), icv_bits: *icv_bits },
            Algorithms::Separate { authentication, cipher } => {
                Algorithms::Separate { authentication: derive(authentication), cipher: derive(cipher) }
            }
        };
        Self { id: self.id, algorithms }
    }
}

impl Secret {
    fn parse(name: &str, text: &str) -> Result<Self> {
        let is_name = name.len() < 64
            && name.contains('(')
            && name.bytes().all(|c| c.is_ascii_alphanumeric() || b"(),_-".contains(&c));
        ensure!(is_name, "it has no algorithm such as cbc(aes) where one belongs; {FORM}");
        ensure!(!name.contains("null"), "its algorithm protects nothing");
        let bytes = HEX
            .decode(text.strip_prefix("0x").unwrap_or(text).as_bytes())
            .ok()
            .context("its secret is not hexadecimal")?;
        ensure!((16..=64).contains(&bytes.len()), "its secret has {} bytes, but must have 16 to 64", bytes.len());
        Ok(Self { name: name.to_owned(), bytes })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "000102030405060708090a0b0c0d0e0f10111213";

    /// The expected bytes are those of `sha256sum` for the secret, both addresses and both boot IDs.
    #[test]
    fn a_direction_has_the_key_that_cilium_derives() {
        let key = Key::parse(&format!("3+ rfc4106(gcm(aes)) 0x{SECRET} 128\r")).unwrap();
        let derived = key.derive([192, 0, 2, 1].into(), [192, 0, 2, 2].into(), [&[b'a'; 36], &[b'b'; 36]]);
        assert_eq!(derived.to_line(), "3+ rfc4106(gcm(aes)) be405a6d95b3b6da5053cae225f548916232460a 128");
    }

    #[test]
    fn a_mistake_is_named_without_the_secret() {
        for (line, part) in [
            ("16 rfc4106(gcm(aes)) S 128", "from 1 to 15"),
            ("rfc4106(gcm(aes)) S 128", "from 1 to 15"),
            ("3 rfc4106(gcm(aes)) S00 128", "21 bytes"),
            ("3 rfc4106(gcm(aes)) Sx 128", "hexadecimal"),
            ("3 rfc4106(gcm(aes)) S 64", "96, 128 or 256"),
            ("3 S rfc4106(gcm(aes)) 128", "no algorithm"),
            ("3 hmac(sha256) S ecb(cipher_null) S", "protects nothing"),
            ("3 rfc4106(gcm(aes)) S", "a key is"),
        ] {
            let error = Key::parse(&line.replace('S', SECRET)).err().unwrap().to_string();
            assert!(error.contains(part) && !error.contains(SECRET), "{line}: {error}");
        }
    }

    proptest::proptest! {
        #![proptest_config(proptest::test_runner::Config { rng_seed: proptest::test_runner::RngSeed::Fixed(43), failure_persistence: None, ..Default::default() })]

        #[test]
        fn what_is_read_can_be_saved(line in r"[0-9]{1,2}\+? (rfc4106\(gcm\(aes\)\)|hmac\(sha1\)|.{0,9}) [0-9a-fA-F]{39,41} (128|cbc\(aes\) [0-9a-f]{32}|.{0,9})") {
            if let Ok(key) = Key::parse(&line) {
                assert!(Key::parse(&key.to_line()).unwrap() == key);
            }
        }
    }
}
