//! A YAML file of exporters or metrics that may change at any time.

use std::path::PathBuf;

use hubble_flows::json::{self, Unknown};
use hubble_flows::pb::FlowFilter;
use serde::de::{Deserialize, DeserializeOwned, Deserializer, Error};

const MAX_BYTES: u64 = 1 << 20;

pub(crate) struct ConfigFile {
    path: PathBuf,
    last: Option<Result<String, String>>,
}

impl ConfigFile {
    pub(crate) fn new(path: PathBuf) -> Self {
        Self { path, last: None }
    }

    /// What `check` makes of the file, if it has changed. An error names the file.
    pub(crate) fn changed<T: DeserializeOwned + Default, U>(
        &mut self,
        check: impl FnOnce(T) -> Result<U, String>,
    ) -> Option<Result<U, String>> {
        let text = self.read();
        if self.last.replace(text.clone()).is_some_and(|last| last == text) {
            return None;
        }
        let parse = |text: String| runtime::yaml::from_str::<Option<T>>(&text).map_err(|error| error.to_string());
        let checked = text.and_then(parse).map(Option::unwrap_or_default).and_then(check);
        Some(checked.map_err(|why| format!("{}: {why}", self.path.display())))
    }

    fn read(&self) -> Result<String, String> {
        let metadata = std::fs::metadata(&self.path).map_err(|error| error.to_string())?;
        if !metadata.is_file() || metadata.len() > MAX_BYTES {
            return Err(format!("it is no file of at most {MAX_BYTES} bytes"));
        }
        runtime::read_text(&self.path).map_err(|error| error.to_string())
    }
}

/// For fields that a template may leave without a value.
pub(crate) fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(from: D) -> Result<T, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
}

pub(crate) fn filters<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<FlowFilter>, D::Error> {
    let values: Vec<serde_json::Value> = or_default(from)?;
    values.into_iter().map(|value| json::read(value, Unknown::Refuse).map_err(D::Error::custom)).collect()
}
