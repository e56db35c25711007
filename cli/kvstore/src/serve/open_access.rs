//! Warns at the start about URLs that give access without authentication.

use std::net::IpAddr;

use kvstore::Address;

/// The URLs that give everybody who can connect full access, as long as authentication is disabled. `certificates`:
/// clients over TLS need a certificate.
pub(super) fn open_urls(urls: &[String], certificates: bool) -> impl Iterator<Item = &str> {
    urls.iter().map(String::as_str).filter(move |url| {
        let Address::Tcp { host, .. } = Address::of(url) else { return false };
        let is_local = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.to_canonical().is_loopback());
        let is_asked = certificates && url.starts_with("https://");
        !is_local && !is_asked
    })
}

/// The warning about such a URL.
pub(super) fn warning(url: &str) -> String {
    let tls = url.replacen("http://", "https://", 1);
    format!(
        "anyone who can reach {url}, pods included, can read and write this store: start it with `causeway kvstore serve \
         --listen-client-urls={tls} --cert-file=FILE --key-file=FILE --trusted-ca-file=FILE`; `causeway up` makes such a store \
         and its certificates by itself"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strangers_get_in_where_they_reach_it_and_need_no_certificate() {
        let urls = ["http://127.0.0.1:1", "http://0.0.0.0:1", "https://192.0.2.1:1", "unix:///run/s", "http://[::1]:1"];
        let urls = urls.map(str::to_owned);
        assert_eq!(open_urls(&urls, true).collect::<Vec<_>>(), ["http://0.0.0.0:1"]);
        assert_eq!(open_urls(&urls, false).collect::<Vec<_>>(), ["http://0.0.0.0:1", "https://192.0.2.1:1"]);
        assert!(warning("http://192.0.2.1:1").contains("--listen-client-urls=https://192.0.2.1:1 --cert-file=FILE"));
    }
}
