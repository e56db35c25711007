//! An HTTP request that policy is asked about, and the form in which Envoy judges it.

use std::fmt;

/// The headers whose lines Envoy makes into one as it reads them, beside its own `x-envoy-*`. It lists them when it starts.
const KEPT_AS_ONE: &str = "accept accept-encoding access-control-request-headers access-control-request-method \
    access-control-request-private-network authentication authorization cache-control cdn-loop content-encoding content-type \
    grpc-accept-encoding grpc-timeout if-match if-modified-since if-none-match if-range if-unmodified-since origin pragma proxy-status \
    referer user-agent via x-client-trace-id x-forwarded-client-cert x-forwarded-for x-forwarded-host x-forwarded-port \
    x-forwarded-proto x-request-id";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HttpRequest {
    pub method: String,
    /// With its query.
    pub path: String,
    /// Over TLS it is the server name, too.
    pub host: String,
    pub headers: Vec<(String, String)>,
}

impl HttpRequest {
    /// The path without dot segments and repeated slashes, so that no other spelling gets past a rule. Escaped slashes count as
    /// slashes: Envoy redirects the client there. The query stays as it is.
    pub fn normal_path(&self) -> String {
        let (path, query) = self.path.split_at(self.path.find('?').unwrap_or(self.path.len()));
        let path = with_usual_escapes(path);
        let (mut segments, mut is_folder) = (Vec::new(), false);
        for segment in path.split('/').skip(1) {
            // Some servers ignore what follows a semicolon.
            let dots = segment.split(';').next().filter(|dots| matches!(*dots, "." | "..")).unwrap_or(segment);
            is_folder = matches!(dots, "" | "." | "..");
            match dots {
                "." => {}
                ".." => drop(segments.pop()),
                _ => segments.push(segment),
            }
        }
        // Envoy leaves two slashes of a path that has nothing else.
        let ends_in_dots = is_folder && !path.ends_with('/');
        if segments.len() + usize::from(ends_in_dots) > 1 && segments.iter().all(|segment| segment.is_empty()) {
            return format!("//{query}");
        }
        let segments = segments.into_iter().filter(|segment| !segment.is_empty());
        let path: String = segments.map(|segment| format!("/{segment}")).collect();
        format!("{path}{}{query}", if is_folder || path.is_empty() { "/" } else { "" })
    }

    /// Whether Envoy would pass a segment such as `%2e%2e;` on as `..;`. For an escaped slash it redirects, and so looks twice.
    pub(crate) fn hides_dot_segment(&self) -> bool {
        let path = self.path.split('?').next().unwrap_or_default().to_lowercase();
        let hides = |segment: &str| {
            let dots = segment.split_once(';').map_or("", |(dots, _)| dots);
            dots.contains('%') && matches!(&*dots.replace("%2e", "."), "." | "..")
        };
        !path.contains("%2f") && !path.contains("%5c") && path.split(['/', '\\']).any(hides)
    }

    /// The values of all headers with this name, as one list.
    pub fn header(&self, name: &str) -> Option<String> {
        if name.eq_ignore_ascii_case("host") {
            return Some(self.host.clone());
        }
        let values = self.headers.iter().filter(|(other, _)| other.eq_ignore_ascii_case(name));
        let is_kept_as_one = KEPT_AS_ONE.split(' ').any(|known| known.eq_ignore_ascii_case(name));
        // Empty first lines of those reach neither the rules nor the server.
        let append =
            |list: String, value| if list.is_empty() && is_kept_as_one { value } else { format!("{list},{value}") };
        values.map(|(_, value)| value.clone()).reduce(append)
    }
}

/// Escapes neither slashes nor letters, digits and `-._~`, and escapes what a URL must not have.
fn with_usual_escapes(mut path: &str) -> String {
    let mut usual = String::new();
    while let Some(first) = path.chars().next() {
        let digits =
            path.get(1..3).filter(|digits| first == '%' && digits.bytes().all(|byte| byte.is_ascii_hexdigit()));
        let escaped = digits.and_then(|digits| u8::from_str_radix(digits, 16).ok()).map(char::from);
        let plain = escaped.filter(|it| it.is_ascii_alphanumeric() || "-._~/\\".contains(*it));
        match plain.unwrap_or(first) {
            '\\' => usual.push('/'),
            other if "\"<>^`{|}".contains(other) => usual.push_str(&format!("%{:02X}", other as u8)),
            other => usual.push(other),
        }
        path = &path[if plain.is_some() { 3 } else { first.len_utf8() }..];
    }
    usual
}

impl fmt::Display for HttpRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.method, self.path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_first_line_counts_only_where_the_server_gets_it() {
        for (name, judged) in [("Authorization", "a"), ("X-Tenant", ",a")] {
            let headers = ["", "a"].map(|value| (name.to_owned(), value.to_owned())).into();
            assert_eq!(HttpRequest { headers, ..HttpRequest::default() }.header(name).unwrap(), judged);
        }
    }

    #[test]
    fn other_spellings_of_a_path_become_one() {
        for (sent, judged) in [
            ("/", "/"),
            ("/public/../admin", "/admin"),
            ("/public/%2e%2E/admin/.", "/admin/"),
            ("//a///b/?x=/../", "/a/b/?x=/../"),
            ("/public%2F..%5cadmin", "/admin"),
            ("/a//../b", "/a/b"),
            ("/../..", "/"),
            ("/a/..;x=1/%61%20{id}%", "/a%20%7Bid%7D%"),
        ] {
            assert_eq!(HttpRequest { path: sent.to_owned(), ..HttpRequest::default() }.normal_path(), judged, "{sent}");
        }
    }
}
