//! Removes parts of requests before they are recorded.

use model::HttpEvent;

/// What Cilium writes in place of a header's value.
const REDACTED: &str = "HUBBLE_REDACTED";

/// What flows hide of HTTP requests.
#[derive(Debug, Clone, clap::Args)]
pub struct Redaction {
    /// Hide parts of HTTP requests in flows: the values of headers, and what the options below name
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub hubble_redact_enabled: bool,
    /// With that, hide the queries of URLs
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub hubble_redact_http_urlquery: bool,
    /// With that, show the values of these headers
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    pub hubble_redact_http_headers_allow: Vec<String>,
    /// With that, hide the values of these headers; if none are allowed by name, only these
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    pub hubble_redact_http_headers_deny: Vec<String>,
}

impl Redaction {
    pub(crate) fn apply(&self, event: &mut HttpEvent) {
        if self.hubble_redact_http_urlquery {
            event.url.truncate(event.url.find('?').unwrap_or(event.url.len()));
        }
        for (name, value) in &mut event.headers {
            // A ConfigMap of Cilium separates them by blanks.
            let names =
                |list: &[String]| list.iter().flat_map(|it| it.split(' ')).any(|it| it.eq_ignore_ascii_case(name));
            let (allowed, denied) = (&self.hubble_redact_http_headers_allow, &self.hubble_redact_http_headers_deny);
            if names(denied) || !(names(allowed) || (allowed.is_empty() && !denied.is_empty())) {
                REDACTED.clone_into(value);
            }
        }
    }
}
