//! Judges a disturbance by the traffic that runs meanwhile: nothing that is allowed may be lost, and nothing that is
//! forbidden may arrive.

use std::net::SocketAddr;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};

use super::stage::Stage;
use crate::flow::Flow;
use crate::{Pod, server};

/// Datagrams per second in each flow.
const RATE: u32 = 50;
/// Pause between two requests of a client, each on a new connection.
const PAUSE: Duration = Duration::from_millis(100);
/// Timeout of a request. The flows notice single lost packets.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Runs `disturb` while each node's pods send to `web` on the next node, and clients call a Service. A `victim` is a node of
/// east that takes no part. Returns the counts.
pub(super) fn during(
    stage: &mut Stage,
    victim: Option<&str>,
    disturb: impl FnOnce(&mut Stage) -> Result<()>,
) -> Result<String> {
    let pods = |app| Ok(stage.pods(app)?.into_iter().filter(|pod| Some(&*pod.node) != victim).collect::<Vec<_>>());
    let [web, clients, intruders]: [Result<_>; 3] = ["web", "client", "intruder"].map(pods);
    let (web, clients, intruders) = (web?, clients?, intruders?);
    let (allowed, forbidden) = (ring(&clients, &web, 7000)?, ring(&intruders, &web, 7001)?);
    let mut callers = vec![(&clients[clients.len() - 1], stage.west.service("web")?)];
    if victim.is_none() {
        callers.extend([(&clients[1], stage.east.service("web")?), (&clients[0], stage.east.service("global")?)]);
    }
    let (running, ended) = mpsc::channel::<()>();
    let call = move || {
        let mut count = 0;
        while ended.recv_timeout(PAUSE) == Err(RecvTimeoutError::Timeout) {
            for (client, service) in &callers {
                server::ask(client, SocketAddr::new(*service, server::PORT), TIMEOUT)?;
                count += 1;
            }
        }
        anyhow::Ok(count)
    };
    let (disturbed, requests) = std::thread::scope(|scope| {
        let calling = scope.spawn(call);
        let disturbed = disturb(stage);
        drop(running);
        (disturbed, calling.join())
    });
    let (allowed, forbidden) = (Flow::stop_all(allowed)?, Flow::stop_all(forbidden)?);
    disturbed?;
    for flow in &allowed {
        flow.check_all_delivered()?;
        ensure!(flow.gaps().count() == 0, "flow {} lost {} answers", flow.name, flow.gaps().count());
    }
    forbidden.iter().try_for_each(|flow| flow.check_none_delivered())?;
    let requests = requests.map_err(|_| anyhow!("the thread of the clients died"))??;
    let [allowed, forbidden] =
        [allowed, forbidden].map(|flows| flows.iter().map(|flow| flow.sent.len()).sum::<usize>());
    Ok(format!("0 of {requests} requests failed, 0 of {allowed} datagrams lost, 0 of {forbidden} forbidden delivered"))
}

fn ring(from: &[Pod], to: &[Pod], port: u16) -> Result<Vec<Flow>> {
    let start = |(index, from): (usize, &Pod)| {
        let to = &to[(index + 1) % to.len()];
        Flow::start(&format!("from {} to {}", from.node, to.node), from, to, index >= 2, port, RATE)
    };
    from.iter().enumerate().map(start).collect()
}
