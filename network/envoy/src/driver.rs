//! The task that keeps Envoy's resources equal to the tables.

mod configs;

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use futures_util::future::OptionFuture;
use model::SecretName;
use statedb::{Reader, Writer};
use tables::{Alarm, PolicyListener, Secret};
use tokio::sync::watch;

pub use self::configs::ConfigInputs;
use self::configs::Follower;
use crate::Streams;
use crate::configs::Configs;
use crate::core::Core;
use crate::pb::DeltaResponse;
use crate::server::XdsStream;
use crate::translate::{self, Settings};

/// How long Envoy may take to start or to connect again, before policy goes on without it and an alarm is raised.
const GRACE: Duration = Duration::from_secs(3);
const DOWN: &str = "Envoy is not connected to this agent. If it does not run, Ingresses and ports with rules for HTTP or TLS refuse \
                    connections; if it does, it applies what it had: see `causeway envoy status`, and its log";

pub struct Inputs {
    pub listeners: Reader<PolicyListener>,
    /// `None` if CiliumEnvoyConfigs are not used.
    pub configs: Option<ConfigInputs>,
    pub secrets: Reader<Secret>,
    /// The Secrets that the resources need.
    pub wanted_secrets: watch::Sender<BTreeSet<SecretName>>,
    /// The revision of `listeners` that Envoy has accepted or refused, or is not there to answer.
    pub answered: watch::Sender<u64>,
    /// Whether there is anything for Envoy to do.
    pub is_needed: watch::Sender<bool>,
    pub alarms: Writer<Alarm>,
    pub settings: Settings,
}

/// Runs until the future is dropped.
pub fn run(mut inputs: Inputs, streams: Streams) -> impl Future<Output = ()> + Send + 'static {
    // It announces its table before the first await, so that no Service goes back to its backends meanwhile.
    let follower = inputs.configs.take().map(Follower::new);
    drive(inputs, follower, streams)
}

async fn drive(inputs: Inputs, mut follower: Option<Follower>, Streams(mut streams): Streams) {
    let Inputs { listeners, secrets, wanted_secrets, answered, is_needed, alarms, settings, .. } = inputs;
    let (mut core, mut changes, mut secret_changes) =
        (Core::new(settings.clone()), listeners.changes(), secrets.changes());
    let (mut stream, mut outgoing) = (None::<XdsStream>, VecDeque::<DeltaResponse>::new());
    let (mut missed_since, mut has_common, mut raised) = (None, false, BTreeSet::new());
    if follower.is_none() {
        core.handle_configs(Configs::default());
    }
    loop {
        let (now, (changed, rows)) = (runtime::now(), changes.drain_with_snapshot());
        let (changed_secrets, known) = secret_changes.drain_with_snapshot();
        if core.handle_listeners(&changed, now) | follower.as_mut().is_some_and(|it| it.read_configs(&mut core)) {
            let names = core.wanted_secrets();
            wanted_secrets.send_if_modified(|wanted| std::mem::replace(wanted, names) != *wanted);
        }
        core.handle_secrets(&changed_secrets.iter().map(|change| &change.row().name).collect());
        let has_work = !rows.is_empty() || core.configs().is_some_and(|configs| !configs.by_name.is_empty());
        is_needed.send_if_modified(|known| std::mem::replace(known, has_work) != has_work);
        if (stream.is_some() || has_work) && !std::mem::replace(&mut has_common, true) {
            translate::common(&settings).into_iter().for_each(|resource| core.delta.upsert(resource));
        }
        core.translate(&known, follower.as_ref().map(Follower::ports));
        follower.iter_mut().for_each(|follower| follower.assign_backends(&mut core, settings.audit));
        if rows.is_initialised() && core.is_done(false) {
            core.delta.complete();
        }
        core.handle_time(now);
        // What Envoy has not read yet is not repeated, so the queue is no longer than all resources.
        if stream.is_some() && outgoing.is_empty() {
            outgoing.extend(core.responses());
        }
        missed_since = (stream.is_none() && has_work).then(|| missed_since.unwrap_or(now));
        let is_down = missed_since.is_some_and(|since| now >= since + GRACE);
        let is_settled = outgoing.is_empty() && core.delta.is_settled();
        if is_down || (is_settled && core.is_done(true)) {
            answered.send_replace(rows.revision());
        }
        if let Some(follower) = &mut follower {
            follower.redirect(&core, is_down || !has_work || (is_settled && core.is_done(false)), now);
            // An Envoy that is not started for want of work must not keep its objects withheld.
            let is_loaded = if stream.is_some() { is_settled } else { !has_work };
            if follower.handle_time(is_loaded, now) {
                continue;
            }
        }
        if outgoing.is_empty() {
            let mut all = core.alarms(&follower.as_ref().map(Follower::problems).unwrap_or_default());
            all.extend(is_down.then(|| Alarm::new("envoy/down", DOWN)));
            all.extend(follower.as_ref().and_then(Follower::alarm));
            tables::replace_alarms(&alarms, &mut raised, all);
        }
        let grace = missed_since.filter(|_| !is_down).map(|since| since + GRACE);
        let wake = [core.deadline(), grace, follower.as_ref().and_then(Follower::deadline)].into_iter().flatten().min();
        let (requests, responses) = stream.as_mut().map(|it| (&mut it.requests, it.responses.clone())).unzip();
        let next = tokio::select! {
            () = changes.wait() => continue,
            () = secret_changes.wait() => continue,
            Some(()) = OptionFuture::from(follower.as_mut().map(Follower::changed)) => continue,
            () = runtime::sleep_until(wake) => continue,
            Some(permit) = async { responses?.reserve_owned().await.ok() }, if !outgoing.is_empty() => {
                permit.send(outgoing.pop_front().unwrap_or_default());
                continue;
            }
            Some(request) = async { Some(requests?.message().await) } => match request {
                Ok(Some(request)) => {
                    core.delta.handle(request);
                    continue;
                }
                Ok(None) => None,
                Err(status) => {
                    tracing::info!(reason = status.message(), "cannot read Envoy's stream of xDS");
                    None
                }
            },
            Some(opened) = streams.recv() => Some(opened),
        };
        tracing::info!(connected = next.is_some(), "Envoy's stream of xDS has begun or ended");
        if let Some(follower) = follower.as_mut().filter(|_| next.is_none()) {
            follower.handle_end(runtime::now());
        }
        stream = next;
        outgoing.clear();
        core.delta.reset();
    }
}
