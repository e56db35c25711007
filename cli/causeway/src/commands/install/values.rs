//! The Helm values of a command line.

use anyhow::{Context, Result};
use cli_support::kubernetes::helm;
use serde_json::{Value, json};

/// Helm values
#[derive(clap::Args)]
#[group(id = "helm-values")]
pub(super) struct Options {
    /// YAML file with Helm values; may be given several times
    #[arg(long, short = 'f', alias = "helm-values", value_name = "FILE")]
    values: Vec<String>,
    /// Helm values, as for `helm --set`; may be given several times
    #[arg(long, alias = "helm-set", value_name = "KEY=VALUE,...")]
    set: Vec<String>,
    /// Helm values that are text
    #[arg(long, alias = "helm-set-string", value_name = "KEY=VALUE,...")]
    set_string: Vec<String>,
    /// Helm values in JSON
    #[arg(long, alias = "helm-set-json", value_name = "KEY=JSON,...")]
    set_json: Vec<String>,
    /// Helm values that are the contents of files
    #[arg(long, alias = "helm-set-file", value_name = "KEY=FILE,...")]
    set_file: Vec<String>,
    /// How pods of different nodes reach each other: the Helm value routingMode
    #[arg(long, value_name = "MODE", value_parser = ["tunnel", "native"])]
    datapath_mode: Option<String>,
}

// === impl Options ===

impl Options {
    /// Lets Helm render a chart that prints its values, so that they mean what they mean to Helm. Each file is read once:
    /// it may be a pipe.
    pub(super) async fn read(&self) -> Result<Value> {
        let chart = helm::folder()?;
        helm::write(chart.path(), "Chart.yaml", b"{apiVersion: v2, name: values, version: 0.0.0}")?;
        helm::write(chart.path(), "templates/values.yaml", b"values: {{ toJson .Values }}")?;
        let mut helm = helm::command();
        helm.arg("template").arg(chart.path());
        let Self { values, set, set_string, set_json, set_file, datapath_mode } = self;
        for (flag, given) in [
            ("values", values),
            ("set", set),
            ("set-string", set_string),
            ("set-json", set_json),
            ("set-file", set_file),
        ] {
            helm.args(given.iter().map(|value| format!("--{flag}={value}")));
        }
        let printed = helm::run(&mut helm).await.context("read the Helm values")?;
        let json =
            printed.lines().find_map(|line| line.strip_prefix("values: ")).context("Helm has printed no values")?;
        let mut values = datapath_mode.as_ref().map_or(json!({}), |mode| json!({"routingMode": mode}));
        helm::merge(&mut values, serde_json::from_str(json)?);
        Ok(values)
    }
}
