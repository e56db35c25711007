//! Writes flows to files as JSON lines: with the exporter of the options, and those of a file that may change.

mod exporter;
mod rotating_file;

use std::collections::BTreeSet;
use std::sync::Arc;

use hubble_flows::json;
use serde::Deserialize;

use self::exporter::{Exporter, Spec};
use crate::config_file::{ConfigFile, or_default};
use crate::queue::Consumer;
use crate::record::{Loss, Record};
use crate::{Options, Tables};

pub(crate) struct Exporters {
    node: String,
    tables: Tables,
    of_options: Option<Exporter>,
    file: Option<ConfigFile>,
    of_file: Vec<Exporter>,
}

#[derive(Deserialize, Default)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct FlowLogs {
    #[serde(deserialize_with = "or_default")]
    flow_logs: Vec<Spec>,
}

impl Exporters {
    /// `None` if there are none.
    pub(crate) fn new(options: &Options, node: String, tables: Tables) -> Option<Self> {
        let of_options = of_options(options).and_then(|spec| spec.map(|spec| Exporter::new(spec, &node)).transpose());
        let problem =
            of_options.as_ref().err().map(|why| format!("nothing is exported to --hubble-export-file-path: {why}"));
        tables.report("export-options", problem);
        let (of_options, file) =
            (of_options.ok().flatten(), options.hubble_flowlogs_config_path.clone().map(ConfigFile::new));
        (of_options.is_some() || file.is_some()).then(|| Self { node, tables, of_options, file, of_file: Vec::new() })
    }

    fn all(&mut self) -> impl Iterator<Item = &mut Exporter> {
        self.of_options.iter_mut().chain(&mut self.of_file)
    }

    /// A wrong file changes nothing. Exporters that are as before keep their state.
    fn reload(&mut self) {
        let check = |FlowLogs { flow_logs }| {
            let (mut names, mut paths) = (BTreeSet::new(), BTreeSet::new());
            paths.extend(self.of_options.as_ref().map(|exporter| exporter.spec.file_path.clone()));
            let each = flow_logs.into_iter().map(|spec: Spec| {
                let name = spec.name.clone();
                if name.is_empty()
                    || !names.insert(name.clone())
                    || !(paths.insert(spec.file_path.clone()) || spec.is_stdout())
                {
                    return Err(format!("exporter {name:?}: each needs a name and a filePath of its own"));
                }
                Exporter::new(spec, &self.node).map_err(|why| format!("exporter {name:?}: {why}"))
            });
            each.collect::<Result<Vec<_>, _>>()
        };
        match self.file.as_mut().and_then(|file| file.changed(check)) {
            None => {}
            Some(Err(why)) => {
                self.tables.report("export-file", Some(format!("the exporters stay as they were: {why}")))
            }
            Some(Ok(mut exporters)) => {
                for old in self.of_file.drain(..) {
                    if let Some(new) = exporters.iter_mut().find(|new| new.spec == old.spec) {
                        *new = old;
                    }
                }
                self.of_file = exporters;
                self.tables.report("export-file", None);
            }
        }
    }
}

impl Consumer for Exporters {
    fn take(&mut self, records: &[Arc<Record>]) {
        for flow in records.iter().map(|record| record.flow()) {
            self.all().for_each(|exporter| exporter.add(&flow));
        }
        self.all().for_each(Exporter::flush);
    }

    fn lose(&mut self, loss: Loss) {
        self.all().for_each(|exporter| exporter.lose(loss));
    }

    fn tick(&mut self) {
        self.reload();
        let problems: Vec<_> = self.all().filter_map(Exporter::tick).collect();
        self.tables.report("export", (!problems.is_empty()).then(|| problems.join("; ")));
    }
}

fn of_options(options: &Options) -> Result<Option<Spec>, String> {
    let Some(file_path) = options.hubble_export_file_path.clone() else { return Ok(None) };
    let filters = |name: &str, text: &Option<String>| {
        json::read_many(text.as_deref().unwrap_or_default()).map_err(|error| format!("--hubble-export-{name}: {error}"))
    };
    Ok(Some(Spec {
        file_path,
        field_mask: options.hubble_export_fieldmask.clone(),
        field_aggregate: options.hubble_export_fieldaggregate.clone(),
        aggregation_interval: options.hubble_export_aggregation_interval,
        include_filters: filters("allowlist", &options.hubble_export_allowlist)?,
        exclude_filters: filters("denylist", &options.hubble_export_denylist)?,
        file_max_size_mb: options.hubble_export_file_max_size_mb,
        file_max_backups: options.hubble_export_file_max_backups,
        file_compress: options.hubble_export_file_compress,
        ..Spec::default()
    }))
}
