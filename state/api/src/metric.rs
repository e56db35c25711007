//! `/metrics` of the local API: the metrics for Prometheus, as JSON.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A metric.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Metric {
    /// The name; for histograms only `_count` and `_sum`.
    pub name: String,
    /// Its labels.
    pub labels: BTreeMap<String, String>,
    /// Its value.
    pub value: f64,
}
