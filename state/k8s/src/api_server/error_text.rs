//! The text of an error of the client library, with its causes.

use std::error::Error;

/// The text of an error. For an answer of the API server this is its message.
pub(super) fn of(error: &kube::Error) -> String {
    if let kube::Error::Api(status) = error {
        return status.message.clone();
    }
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        let next = cause.to_string();
        // Most errors repeat their cause.
        if !text.contains(&next) {
            text = format!("{text}: {next}");
        }
        source = cause.source();
    }
    text
}
