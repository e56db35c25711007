//! Parses option values in the notations that people use, and in those of Go's flag libraries, for which the flags and
//! ConfigMaps of other programs are written.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::path::Path;

use crate::config_file;

/// Parses a boolean in Go's spellings (`true`, `t`, `1`) or those of YAML 1.1 (`yes`, `on`).
pub fn truth(text: &str) -> Option<bool> {
    match text.trim().to_lowercase().as_str() {
        "true" | "t" | "1" | "yes" | "on" => Some(true),
        "false" | "f" | "0" | "no" | "off" => Some(false),
        _ => None,
    }
}

/// Converts an integer to plain decimal digits. Accepts `0x10`, `0o20`, `0b10000`, `1_000`, `+16` and `16.0`. Leading
/// zeros are ignored: `010` is ten.
pub(crate) fn number(text: &str) -> Option<String> {
    let text = text.trim();
    let (sign, digits) = match text.strip_prefix('-') {
        Some(rest) => ("-", rest),
        None => ("", text.strip_prefix('+').unwrap_or(text)),
    };
    let digits = match digits.split_once('.') {
        Some((whole, zeros)) if !zeros.is_empty() && zeros.bytes().all(|digit| digit == b'0') => whole,
        Some(_) => return None,
        None => digits,
    };
    let lower = digits.to_lowercase();
    let (radix, digits) = match lower.get(..2) {
        Some("0x") => (16, &lower[2..]),
        Some("0o") => (8, &lower[2..]),
        Some("0b") => (2, &lower[2..]),
        _ => (10, &lower[..]),
    };
    // Underscores are allowed only between digits, as in source code.
    if digits.starts_with('+')
        || digits.ends_with('_')
        || digits.contains("__")
        || (radix == 10 && digits.starts_with('_'))
    {
        return None;
    }
    Some(format!("{sign}{}", u64::from_str_radix(&digits.replace('_', ""), radix).ok()?))
}

/// Converts a list that is separated by commas, blanks or both to one that is separated by commas.
pub(crate) fn list(text: &str) -> String {
    let parts = text.split(|c: char| c == ',' || c.is_whitespace()).filter(|part| !part.is_empty());
    parts.collect::<Vec<_>>().join(",")
}

/// Converts a JSON object to `key=value,key=value`. Other text is returned trimmed.
pub fn pairs(text: &str) -> String {
    if !text.trim_start().starts_with('{') {
        return text.trim().to_owned();
    }
    // Every JSON text is valid YAML.
    let Ok(settings) = config_file::parse(text) else { return text.to_owned() };
    settings.iter().map(|setting| format!("{}={}", setting.name, setting.value)).collect::<Vec<_>>().join(",")
}

/// Parses a listen address: an IP address or host name with a port, or only a port (`:9962`) to listen on all
/// addresses.
///
/// # Errors
///
/// A message with examples of valid addresses.
pub fn listen_address(text: &str) -> Result<SocketAddr, String> {
    if let Some(port) = text.strip_prefix(':').and_then(|port| port.parse().ok()) {
        // Without IPv6 support in the kernel, this file is missing and `[::]`, which otherwise covers both families,
        // cannot be bound.
        return Ok(match Path::new("/proc/net/if_inet6").exists() {
            true => (Ipv6Addr::UNSPECIFIED, port).into(),
            false => (Ipv4Addr::UNSPECIFIED, port).into(),
        });
    }
    let wrong = || format!("{text:?} is not an address such as 127.0.0.1:9889 or :9889");
    if let Ok(address) = text.parse() {
        return Ok(address);
    }
    text.to_socket_addrs().map_err(|_| wrong())?.next().ok_or_else(wrong)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_gos() {
        for (text, expected) in [
            ("0x10", Some("16")),
            ("0XfF", Some("255")),
            ("0o20", Some("16")),
            ("0b101", Some("5")),
            ("1_000", Some("1000")),
            ("+7", Some("7")),
            ("-7", Some("-7")),
            ("16384.0", Some("16384")),
            ("010", Some("10")),
            (" 5 ", Some("5")),
            ("5.5", None),
            ("5.", None),
            ("1__0", None),
            ("_1", None),
            ("++1", None),
            ("0x", None),
            ("1e3", None),
            ("five", None),
            ("", None),
        ] {
            assert_eq!(number(text).as_deref(), expected, "{text:?}");
        }
    }

    #[test]
    fn lists_and_pairs_are_read_in_every_form() {
        assert_eq!(list("10.0.0.0/8 10.1.0.0/16\n10.2.0.0/16"), "10.0.0.0/8,10.1.0.0/16,10.2.0.0/16");
        assert_eq!(list("a, b,\r\nc"), "a,b,c");
        assert_eq!(
            pairs("{\"etcd.config\": \"/etc/x.yaml\", \"etcd.qps\":\"100\"}"),
            "etcd.config=/etc/x.yaml,etcd.qps=100"
        );
        assert_eq!(pairs("{}"), "");
        assert_eq!(pairs("a=b,c=d e\n"), "a=b,c=d e");
        assert_eq!(pairs("{\"a\": "), "{\"a\": ");
    }

    #[test]
    fn a_port_alone_is_every_address() {
        assert_eq!(listen_address(":9963").unwrap().port(), 9963);
        assert!(listen_address(":9963").unwrap().ip().is_unspecified());
        assert!(listen_address("localhost:9234").unwrap().ip().is_loopback());
        assert_eq!(listen_address("[::1]:80"), Ok("[::1]:80".parse().unwrap()));
        for bad in ["9963", "", ":x", "127.0.0.1"] {
            assert!(listen_address(bad).is_err(), "{bad}");
        }
    }
}
