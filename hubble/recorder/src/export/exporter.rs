//! One exporter: which flows it takes, and the lines that it makes of them.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use hubble_flows::pb::export_event::Content;
use hubble_flows::pb::{self, Flow, FlowFilter, LostEventSource, TrafficDirection};
use hubble_flows::{Filters, Mask, json, time};
use prost::Message;
use serde::{Deserialize, Deserializer, de::Error};

use super::rotating_file::RotatingFile;
use crate::config_file::{filters, or_default};
use crate::record::Loss;

/// With this many different flows the numbers are written before their time.
const MAX_AGGREGATED: usize = 16_384;

/// An entry of `flowLogs`. A size or a number of backups of 0 stands for the default.
#[derive(Deserialize, Default, PartialEq)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct Spec {
    pub(super) name: String,
    pub(super) file_path: PathBuf,
    #[serde(deserialize_with = "or_default")]
    pub(super) field_mask: Vec<String>,
    #[serde(deserialize_with = "or_default")]
    pub(super) field_aggregate: Vec<String>,
    #[serde(deserialize_with = "interval")]
    pub(super) aggregation_interval: Duration,
    #[serde(deserialize_with = "filters")]
    pub(super) include_filters: Vec<FlowFilter>,
    #[serde(deserialize_with = "filters")]
    pub(super) exclude_filters: Vec<FlowFilter>,
    pub(super) file_max_size_mb: u32,
    pub(super) file_max_backups: u32,
    pub(super) file_compress: bool,
    /// Nothing is exported after this time.
    pub(super) end: Option<String>,
}

pub(super) struct Exporter {
    pub(super) spec: Spec,
    node: String,
    filters: Filters,
    mask: Mask,
    end: i64,
    /// `None` for the standard output.
    file: Option<RotatingFile>,
    lines: Vec<u8>,
    /// The numbers by encoded flow, and when they are written.
    aggregated: (BTreeMap<Vec<u8>, pb::Aggregate>, Instant),
    /// Why the last write has failed, and how many lines are missing since.
    failure: Option<(String, u64)>,
}

// === impl Spec ===

impl Spec {
    pub(super) fn is_stdout(&self) -> bool {
        self.file_path == Path::new("stdout")
    }
}

fn interval<'de, D: Deserializer<'de>>(from: D) -> Result<Duration, D::Error> {
    let text = Option::<String>::deserialize(from)?.filter(|text| !text.is_empty());
    text.map_or(Ok(Duration::ZERO), |text| crate::options::time(&text).map_err(D::Error::custom))
}

// === impl Exporter ===

impl Exporter {
    pub(super) fn new(spec: Spec, node: &str) -> Result<Self, String> {
        let aggregates = !spec.field_aggregate.is_empty();
        if spec.file_path.file_name().is_none() {
            return Err("it needs the path of a file".to_owned());
        }
        if aggregates && spec.aggregation_interval.is_zero() {
            return Err("fields to aggregate by need an interval".to_owned());
        }
        let end = spec.end.as_deref().map(str::parse::<jiff::Timestamp>).transpose();
        let end = end.map_err(|error| format!("end is no time such as 2030-01-01T00:00:00Z: {error}"))?;
        let or = |value: u32, default| if value == 0 { default } else { value };
        let (max_bytes, backups) = (u64::from(or(spec.file_max_size_mb, 10)) << 20, or(spec.file_max_backups, 5));
        Ok(Self {
            node: node.to_owned(),
            filters: Filters::new(&spec.include_filters, &spec.exclude_filters).map_err(|error| error.to_string())?,
            mask: Mask::new(if aggregates { &spec.field_aggregate } else { &spec.field_mask })
                .map_err(|it| it.to_string())?,
            end: end.and_then(|end| end.try_into().ok()).map_or(i64::MAX, time::of_system),
            file: (!spec.is_stdout())
                .then(|| RotatingFile::new(spec.file_path.clone(), max_bytes, backups, spec.file_compress)),
            lines: Vec::new(),
            aggregated: (BTreeMap::new(), runtime::now() + spec.aggregation_interval),
            failure: None,
            spec,
        })
    }

    pub(super) fn add(&mut self, flow: &Flow) {
        let at = flow.time.map_or(0, time::nanos);
        if at > self.end || !self.filters.pass(flow) {
            return;
        }
        if self.spec.field_aggregate.is_empty() {
            return self.add_line(at, Content::Flow(Box::new(self.mask.apply(flow.clone()))));
        }
        let counts = self.aggregated.0.entry(self.mask.encode(flow)).or_default();
        let count = match flow.traffic_direction() {
            TrafficDirection::Ingress => &mut counts.ingress_flow_count,
            TrafficDirection::Egress => &mut counts.egress_flow_count,
            TrafficDirection::Unknown => &mut counts.unknown_direction_flow_count,
        };
        *count = count.saturating_add(1);
        if self.aggregated.0.len() >= MAX_AGGREGATED {
            self.add_aggregated();
        }
    }

    pub(super) fn lose(&mut self, loss: Loss) {
        if loss.times.0 <= self.end {
            self.add_line(loss.times.1, Content::LostEvents(loss.message()));
        }
    }

    /// Returns what is wrong.
    pub(super) fn tick(&mut self) -> Option<String> {
        if runtime::now() >= self.aggregated.1 {
            self.add_aggregated();
        }
        self.file.iter_mut().for_each(RotatingFile::follow_path);
        self.flush();
        self.failure
            .as_ref()
            .map(|(why, _)| format!("flows are not exported to {}: {why}", self.spec.file_path.display()))
    }

    /// Writes the lines. If that fails they are lost, which the next line that can be written says.
    pub(super) fn flush(&mut self) {
        if self.lines.is_empty() {
            return;
        }
        let earlier = self.failure.take().map_or(0, |(_, count)| count);
        let count = self.lines.iter().filter(|byte| **byte == b'\n').count() as u64;
        Loss::now(LostEventSource::ObserverEventsQueue, earlier).into_iter().for_each(|loss| self.lose(loss));
        let written = match &mut self.file {
            Some(file) => file.write(&self.lines),
            None => std::io::stdout().write_all(&self.lines),
        };
        self.failure = written.err().map(|error| (error.to_string(), earlier + count));
        self.lines.clear();
    }

    fn add_aggregated(&mut self) {
        self.aggregated.1 = runtime::now() + self.spec.aggregation_interval;
        for (encoded, counts) in std::mem::take(&mut self.aggregated.0) {
            let flow = Flow { aggregate: Some(counts), ..Flow::decode(&encoded[..]).expect("we have encoded it") };
            self.add_line(time::now(), Content::Flow(Box::new(flow)));
        }
    }

    fn add_line(&mut self, at: i64, content: Content) {
        let event =
            pb::ExportEvent { content: Some(content), node_name: self.node.clone(), time: Some(time::stamp(at)) };
        self.lines.extend(json::line(&event).bytes().chain(*b"\n"));
    }
}

impl Drop for Exporter {
    fn drop(&mut self) {
        self.add_aggregated();
        self.flush();
    }
}
