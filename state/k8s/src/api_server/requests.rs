//! Reads and writes single objects, by their path: `/api/v1/nodes/n1`.

use std::time::Duration;

use http::{Method, Request, header};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::connection::Connection;
use super::error_text;

/// Timeout of a request. The API server waits up to 30 s for an admission webhook, and its answer then names the webhook.
const TIMEOUT: Duration = Duration::from_secs(40);

const JSON: &str = "application/json";

/// Why a request has failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// There is no such object, or no such kind.
    #[error("{0}")]
    NotFound(String),
    /// The object exists already, or was changed since it was read.
    #[error("{0}")]
    Conflict(String),
    /// The API server no longer has the revision that was asked for.
    #[error("{0}")]
    Expired(String),
    /// The API server is overloaded, or fails for a reason of its own, such as the loss of its etcd.
    #[error("{0}")]
    Unavailable(String),
    /// The API server has answered with another error.
    #[error("{0}")]
    Refused(String),
    /// The connection has failed.
    #[error("{0}")]
    Unreachable(String),
    /// There was no answer in time.
    #[error("the Kubernetes API server has not answered within {} s", TIMEOUT.as_secs())]
    Timeout,
}

impl RequestError {
    /// Whether the same request may succeed a moment later.
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::Unavailable(_) | Self::Unreachable(_) | Self::Timeout)
    }
}

impl From<kube::Error> for RequestError {
    fn from(error: kube::Error) -> Self {
        let text = error_text::of(&error);
        match error {
            kube::Error::Api(status) if status.code == 404 => Self::NotFound(text),
            kube::Error::Api(status) if status.code == 409 => Self::Conflict(text),
            kube::Error::Api(status) if status.code == 410 => Self::Expired(text),
            kube::Error::Api(status) if status.code == 429 || status.code >= 500 => Self::Unavailable(text),
            kube::Error::Api(_) => Self::Refused(text),
            _ => Self::Unreachable(text),
        }
    }
}

// === impl Connection ===

impl Connection {
    /// Reads an object; `None` if there is none.
    pub async fn get(&self, path: &str) -> Result<Option<Value>, RequestError> {
        match self.send(Method::GET, path, JSON, None).await {
            Err(RequestError::NotFound(_)) => Ok(None),
            answer => answer.map(Some),
        }
    }

    /// Creates the object that will have this path.
    pub async fn create(&self, path: &str, object: &Value) -> Result<Value, RequestError> {
        let collection = path.rsplit_once('/').map_or(path, |(collection, _)| collection);
        self.send(Method::POST, collection, JSON, Some(object)).await
    }

    /// Replaces an object, if it still has the `resourceVersion` of `object`.
    pub async fn replace(&self, path: &str, object: &Value) -> Result<Value, RequestError> {
        self.send(Method::PUT, path, JSON, Some(object)).await
    }

    /// Sets our fields of an object, and leaves those of others alone (server-side apply).
    pub async fn apply(&self, path: &str, object: &Value) -> Result<Value, RequestError> {
        self.apply_as("causeway", path, object).await
    }

    /// As [`Self::apply`], in the name of another field manager. Its fields that `object` lacks are removed.
    pub async fn apply_as(&self, manager: &str, path: &str, object: &Value) -> Result<Value, RequestError> {
        let path = format!("{path}?fieldManager={manager}&force=true");
        self.send(Method::PATCH, &path, "application/apply-patch+yaml", Some(object)).await
    }

    /// Changes fields of an existing object (RFC 7386). Lists are replaced as a whole.
    pub async fn patch(&self, path: &str, patch: &Value) -> Result<Value, RequestError> {
        self.send(Method::PATCH, path, "application/merge-patch+json", Some(patch)).await
    }

    /// Deletes an object, if it exists.
    pub async fn delete(&self, path: &str) -> Result<(), RequestError> {
        match self.send(Method::DELETE, path, JSON, None).await {
            Err(RequestError::NotFound(_)) => Ok(()),
            answer => answer.map(drop),
        }
    }

    /// Deletes an object that meets the preconditions of these options.
    pub(crate) async fn delete_if(&self, path: &str, options: &Value) -> Result<Value, RequestError> {
        self.send(Method::DELETE, path, JSON, Some(options)).await
    }

    async fn send(
        &self,
        method: Method,
        path: &str,
        format: &str,
        body: Option<&Value>,
    ) -> Result<Value, RequestError> {
        let body = body.map(as_json_and_yaml).unwrap_or_default().into_bytes();
        let request = Request::builder().method(method).uri(path).header(header::CONTENT_TYPE, format).body(body);
        self.request(request.map_err(kube::Error::HttpError)?).await
    }

    /// Sends a request, and parses the answer.
    pub(super) async fn request<T: DeserializeOwned>(&self, request: Request<Vec<u8>>) -> Result<T, RequestError> {
        self.with_server(|client| async move { client.request(request).await }).await
    }

    /// Runs a request against the server in use. If that does not answer, later requests go to the next one.
    pub(super) async fn with_server<T, F: Future<Output = kube::Result<T>>>(
        &self,
        request: impl FnOnce(kube::Client) -> F,
    ) -> Result<T, RequestError> {
        let (index, client) = self.client();
        let answer = tokio::time::timeout(TIMEOUT, request(client)).await;
        let is_down = match &answer {
            Ok(Err(kube::Error::Api(status))) => status.code >= 500,
            answer => !matches!(answer, Ok(Ok(_))),
        };
        if is_down {
            self.fail_over(index);
        }
        Ok(answer.map_err(|_| RequestError::Timeout)??)
    }
}

/// The API server reads an apply as YAML, which refuses some letters that JSON has as they are, and takes others for line breaks.
fn as_json_and_yaml(value: &Value) -> String {
    let is_special =
        |letter| matches!(letter, '\u{7f}'..='\u{9f}' | '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}');
    let mut text = String::new();
    for letter in value.to_string().chars() {
        if is_special(letter) {
            text += &format!("\\u{:04x}", u32::from(letter));
        } else {
            text.push(letter);
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_overloaded_server_is_asked_again_and_one_that_forbids_is_not() {
        for (code, is_transient) in [(429, true), (500, true), (503, true), (401, false), (403, false), (422, false)] {
            let status = kube::core::Status { code, ..Default::default() };
            assert_eq!(RequestError::from(kube::Error::Api(status.into())).is_transient(), is_transient, "{code}");
        }
    }
}
