//! Protects the HTTP pages and the gateway from web pages of others: checks the host name and the origin of a request.
//!
//! A web page can make a browser send requests to any address that its machine reaches. `--host-whitelist` stops pages
//! that make their own host name resolve to this server (DNS rebinding). For all others the browser sends the page's
//! origin, which is checked against `--cors`.

use http::{
    HeaderMap, HeaderValue, Request,
    header::{ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN, HOST, ORIGIN},
};
use tonic::Status;

fn allows(list: &[String], one: &str) -> bool {
    list.iter().any(|allowed| allowed == "*" || allowed == one)
}

/// The host and port that the client addresses.
fn called<B>(request: &Request<B>) -> &str {
    let host = request.headers().get(HOST).and_then(|host| host.to_str().ok());
    request.uri().authority().map(http::uri::Authority::as_str).or(host).unwrap_or_default()
}

/// Removes the port as Go does. A value without a port is unchanged.
fn without_port(called: &str) -> &str {
    match called.rsplit_once(':') {
        Some((host, _)) if host.starts_with('[') && host.ends_with(']') => &host[1..host.len() - 1],
        Some((host, _)) if !host.contains([':', '[', ']']) => host,
        _ => called,
    }
}

/// # Errors
/// The host name, if it is not in the list. An empty list allows all.
pub(in crate::edge) fn is_host_allowed<'a, B>(whitelist: &[String], request: &'a Request<B>) -> Result<(), &'a str> {
    let host = without_port(called(request));
    if whitelist.is_empty() || allows(whitelist, host) { Ok(()) } else { Err(host) }
}

/// The origin to allow in the response; `None` if the request comes from no page, or from a page of this server.
///
/// # Errors
/// When the page's origin is not allowed.
pub(super) fn origin<B>(cors: &[String], request: &Request<B>) -> Result<Option<HeaderValue>, Status> {
    let Some(origin) = request.headers().get(ORIGIN) else { return Ok(None) };
    let text = origin.to_str().unwrap_or_default();
    if allows(cors, text) {
        return Ok(Some(origin.clone()));
    }
    if text.split_once("://").is_some_and(|(_, host)| host == called(request)) {
        return Ok(None);
    }
    Err(Status::permission_denied(format!(
        "web pages of {text:?} must not use this store: to allow them, start it with --cors={text}"
    )))
}

pub(super) fn allow(headers: &mut HeaderMap, origin: HeaderValue) {
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.insert(ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static("POST, GET, OPTIONS, PUT, DELETE"));
    headers.insert(ACCESS_CONTROL_ALLOW_HEADERS, HeaderValue::from_static("accept, content-type, authorization"));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(headers: &[(&'static str, &str)]) -> Request<()> {
        let request = headers.iter().fold(Request::builder(), |request, (name, value)| request.header(*name, *value));
        request.body(()).unwrap()
    }

    #[test]
    fn hosts_are_compared_without_their_port() {
        let list = ["store.example".to_owned(), "::1".to_owned()];
        for (host, welcome) in [
            ("store.example", true),
            ("store.example:2379", true),
            ("[::1]:2379", true),
            ("store.example:2379:1", false),
            ("attacker.example", false),
            ("", false),
        ] {
            assert_eq!(is_host_allowed(&list, &request(&[("host", host)])).is_ok(), welcome, "{host}");
            assert!(is_host_allowed(&[], &request(&[("host", host)])).is_ok());
            assert!(is_host_allowed(&["*".to_owned()], &request(&[("host", host)])).is_ok());
        }
    }

    #[test]
    fn pages_of_others_are_refused_unless_they_are_listed() {
        let asks = |cors: &[&str], origin: &str| {
            let cors: Vec<String> = cors.iter().map(|one| (*one).to_owned()).collect();
            origin_of(&cors, origin)
        };
        assert_eq!(asks(&[], "http://127.0.0.1:2379"), Ok(false));
        assert!(asks(&[], "http://other.example").is_err_and(|text| text.contains("--cors=http://other.example")));
        assert!(asks(&["http://ui.example"], "null").is_err());
        assert_eq!(asks(&["http://ui.example"], "http://ui.example"), Ok(true));
        assert_eq!(asks(&["*"], "http://other.example"), Ok(true));
        assert!(origin(&[], &request(&[("host", "x")])).is_ok_and(|origin| origin.is_none()), "no page");
    }

    fn origin_of(cors: &[String], from: &str) -> Result<bool, String> {
        let request = request(&[("host", "127.0.0.1:2379"), ("origin", from)]);
        origin(cors, &request).map(|origin| origin.is_some()).map_err(|status| status.message().to_owned())
    }
}
