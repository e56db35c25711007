//! Traffic that does not stay between pods: services for the outside and for the node's own processes, and masquerading.
//!
//! What cannot be set up is an alarm and is tried again. Pods keep their network meanwhile.

mod health_check;
mod ip_masq_file;
mod options;
mod sockets;
mod uplinks;

use std::time::Duration;

use anyhow::Result;
use runtime::Tasks;
use statedb::Writer;
use tables::Alarm;

pub(crate) use options::TrafficOptions;
pub(crate) use uplinks::Devices;

use crate::database::Tables;

/// How often devices, files and sockets are looked at.
const INTERVAL: Duration = Duration::from_secs(2);

/// Starts what the options ask for.
pub(crate) fn start(
    tasks: &Tasks,
    options: &TrafficOptions,
    devices: Devices,
    datapath: &datapath::Datapath,
    tables: &Tables,
) {
    let alarms = &tables.alarms.write;
    if let Some(kernel) = datapath.uplinks() {
        let mut uplinks = uplinks::Uplinks::new(kernel, devices, options.clone());
        repeat(tasks, "uplinks", alarms.clone(), move || uplinks.update());
    }
    if let Some(kernel) = datapath.socket_lb() {
        let mut sockets = sockets::Sockets::new(kernel, options.cgroup_root.clone(), tables.frontends.read.clone());
        repeat(tasks, "socket-lb", alarms.clone(), move || sockets.update());
    }
    if options.kube_proxy_replacement && options.enable_health_check_nodeport {
        let servers = health_check::run(tables.services.read.clone(), tables.frontends.read.clone(), alarms.clone());
        tasks.spawn("health-check-node-ports", servers);
    }
}

/// Does a step now, before any pod is connected, and then regularly. Its failure is an alarm.
fn repeat(
    tasks: &Tasks,
    name: &'static str,
    alarms: Writer<Alarm>,
    mut step: impl FnMut() -> Result<()> + Send + 'static,
) {
    let key = format!("traffic/{name}");
    let mut step = move || match step() {
        Ok(()) => drop(alarms.delete(&key.as_str().into())),
        Err(error) => drop(alarms.upsert(Alarm::new(key.as_str(), format!("{error:#}")))),
    };
    step();
    tasks.spawn(name, async move {
        loop {
            runtime::sleep(INTERVAL).await;
            step();
        }
    });
}
