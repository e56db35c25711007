//! Makes records of events, keeps the latest, and passes them on.

mod ends;
mod policies;
mod summary;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::SystemTime;

use datapath::events::{Listener, SLOWEST_POLL};
use hubble_flows::pb::LostEventSource;
use hubble_flows::time;
use model::{
    DatapathEvent, DnsEvent, DnsStep, EndpointId, EventKind, EventTuple, HttpEvent, MatchType, NumericIdentity,
    TracePoint, Verdict,
};
use parking_lot::Mutex;
use tokio::sync::broadcast::{self, error::RecvError, error::TryRecvError};
use tokio::sync::watch;

use self::ends::Ends;
use self::policies::Policies;
pub(crate) use self::policies::describe as describe_policy;
use self::summary::Summary;
use crate::metrics::OwnCounters;
use crate::queue::Queue;
use crate::record::{Event, Loss, Record};
use crate::redaction::Redaction;
use crate::ring::Ring;
use crate::{Config, Tables};

/// Losses that are kept for readers. There is at most one for each batch and source.
const LOSSES: u32 = 4096;
/// DNS events that wait for the packets before them.
const MAX_WAITING: usize = 256;

/// What readers see.
#[derive(Clone)]
pub(crate) struct Recorded {
    pub(crate) latest: watch::Receiver<Latest>,
    pub(crate) summary: Arc<Mutex<Summary>>,
    /// See [`crate::record::ObservingNode::run`].
    pub(crate) run: u64,
}

#[derive(Clone)]
pub(crate) struct Latest {
    pub(crate) records: Ring<Record>,
    pub(crate) losses: Ring<Loss>,
}

pub(crate) struct Recorder {
    ends: Ends,
    policies: Policies,
    names_policies: bool,
    redaction: Redaction,
    /// The time of the latest record.
    newest: SystemTime,
    /// Empty for all.
    kinds: Vec<i32>,
    latest: Latest,
    /// The records since the last publication.
    new: Vec<Arc<Record>>,
    published: watch::Sender<Latest>,
    summary: Arc<Mutex<Summary>>,
    queues: Vec<Queue>,
    counters: OwnCounters,
}

impl Recorder {
    pub(crate) fn new(
        config: &Config,
        tables: &Tables,
        resolved: &[(EndpointId, IpAddr, Arc<str>)],
        queues: Vec<Queue>,
        counters: OwnCounters,
    ) -> (Self, Recorded) {
        let (options, run) = (&config.options, rand::random());
        let latest = Latest { records: Ring::new(options.hubble_event_buffer_capacity), losses: Ring::new(LOSSES) };
        let (published, summary) =
            (watch::Sender::new(latest.clone()), Arc::new(Mutex::new(Summary::new(runtime::now()))));
        let recorded = Recorded { latest: published.subscribe(), summary: Arc::clone(&summary), run };
        let ends = Ends::new(&config.own, run, tables.clone());
        resolved.iter().for_each(|(endpoint, address, name)| ends.learn(*endpoint, *address, name));
        let policies = Policies::new(tables.clone(), &config.policy);
        let names_policies = options.hubble_network_policy_correlation_enabled;
        let kinds = options.hubble_monitor_events.clone();
        (
            Self {
                ends,
                policies,
                names_policies,
                redaction: options.redaction.clone(),
                newest: SystemTime::UNIX_EPOCH,
                kinds,
                latest,
                new: Vec::new(),
                published,
                summary,
                queues,
                counters,
            },
            recorded,
        )
    }

    /// Records until the future is dropped.
    pub(crate) async fn run(
        mut self,
        mut packets: Listener,
        mut queries: broadcast::Receiver<Arc<DnsEvent>>,
        mut requests: broadcast::Receiver<Arc<HttpEvent>>,
    ) {
        // Packets are read with a delay, and DNS events at once. So those wait, to be recorded in the order of their times.
        let (mut waiting, mut deadline) = (Vec::new(), None);
        loop {
            tokio::select! {
                Some(batch) = packets.next() => {
                    self.lose(LostEventSource::PerfEventRingBuffer, batch.lost_in_kernel);
                    self.lose(LostEventSource::ObserverEventsQueue, batch.lost_in_queue);
                    // A packet needs the names of the answers before it.
                    while waiting.len() < 2 * MAX_WAITING {
                        match queries.try_recv() {
                            Ok(event) => waiting.push(event),
                            Err(TryRecvError::Lagged(count)) => self.lose(LostEventSource::ObserverEventsQueue, count),
                            Err(_) => break,
                        }
                    }
                    self.record(&batch.events, &std::mem::take(&mut waiting));
                }
                event = queries.recv(), if !queries.is_closed() => match event {
                    Ok(event) => waiting.push(event),
                    Err(RecvError::Lagged(count)) => self.lose(LostEventSource::ObserverEventsQueue, count),
                    Err(RecvError::Closed) => {}
                },
                event = requests.recv(), if !requests.is_closed() => self.record_requests(event, &mut requests),
                () = runtime::sleep_until(deadline) => self.record(&[], &std::mem::take(&mut waiting)),
                () = self.ends.pods_changed() => self.ends.note_departures(),
            }
            if waiting.len() >= MAX_WAITING {
                self.record(&[], &std::mem::take(&mut waiting));
            }
            deadline = (!waiting.is_empty()).then(|| deadline.unwrap_or_else(|| runtime::now() + 2 * SLOWEST_POLL));
        }
    }

    /// Records both lists, merged by time.
    pub(crate) fn record(&mut self, packets: &[DatapathEvent], queries: &[Arc<DnsEvent>]) {
        self.ends.refresh();
        self.policies.refresh();
        let mut queries = queries.iter().peekable();
        for packet in packets {
            while let Some(query) = queries.next_if(|query| query.time <= packet.time) {
                self.add_dns(query);
            }
            self.add_packet(packet);
        }
        queries.for_each(|query| self.add_dns(query));
        self.publish();
    }

    /// Records one request and those that wait behind it.
    fn record_requests(
        &mut self,
        first: Result<Arc<HttpEvent>, RecvError>,
        more: &mut broadcast::Receiver<Arc<HttpEvent>>,
    ) {
        self.ends.refresh();
        self.policies.refresh();
        let more = std::iter::from_fn(|| match more.try_recv() {
            Ok(event) => Some(Ok(event)),
            Err(TryRecvError::Lagged(count)) => Some(Err(RecvError::Lagged(count))),
            Err(_) => None,
        });
        for event in [first].into_iter().chain(more.take(MAX_WAITING)) {
            match event {
                Ok(event) => self.add_http(event),
                Err(RecvError::Lagged(count)) => self.lose(LostEventSource::ObserverEventsQueue, count),
                Err(RecvError::Closed) => {}
            }
        }
        self.publish();
    }

    fn publish(&mut self) {
        self.queues.iter().for_each(|queue| queue.push(&self.new));
        self.summary.lock().add(runtime::now(), self.new.len() as u64, self.ends.take_namespaces());
        self.new.clear();
        self.published.send_replace(self.latest.clone());
    }

    fn lose(&mut self, source: LostEventSource, count: u64) {
        if let Some(loss) = Loss::now(source, count) {
            self.counters.lose(loss);
            self.queues.iter().for_each(|queue| queue.lose(loss));
            self.latest.losses.push(Arc::new(loss));
        }
    }

    fn add_packet(&mut self, packet: &DatapathEvent) {
        let (Some(before), EventKind::Translation(after)) = (packet.tuple, packet.kind) else {
            return self.add(packet.time, Event::Packet(*packet), packet.tuple);
        };
        let source = Some(after.src).filter(|source| *source != before.src);
        if (before.dst, before.dst_port) != (after.dst, after.dst_port) && !is_icmp(&before) {
            let after = EventTuple { src: before.src, src_port: before.src_port, ..after };
            self.add(packet.time, Event::BeforeBalancing(before), Some(before));
            // A socket gets the port 0 if the Service has no backend.
            if after.dst_port != 0 {
                self.add(packet.time, Event::AfterBalancing(after, source), Some(after));
            }
        } else if let Some(source) = source {
            self.add(packet.time, Event::Masqueraded(before, source), Some(before));
        }
    }

    fn add_dns(&mut self, event: &Arc<DnsEvent>) {
        if let DnsStep::Answered(answer) = &event.step {
            answer.addresses.iter().for_each(|address| self.ends.learn(event.endpoint, *address, &event.name));
        }
        self.add(event.time, Event::Dns(Arc::clone(event)), Some(Event::tuple_of(event)));
    }

    /// Envoy reports a request after its end. Readers expect records in the order of their times, so it is not dated back.
    fn add_http(&mut self, mut event: Arc<HttpEvent>) {
        if self.redaction.hubble_redact_enabled {
            self.redaction.apply(Arc::make_mut(&mut event));
        }
        let [asked, answered] = [event.time, event.time + event.latency].map(|time| time.max(self.newest));
        self.add(asked, Event::Request(Arc::clone(&event)), Some(Event::tuple_of_http(&event, false)));
        if event.status.is_some() {
            self.add(answered, Event::Response(Arc::clone(&event)), Some(Event::tuple_of_http(&event, true)));
        }
    }

    fn add(&mut self, at: SystemTime, event: Event, tuple: Option<EventTuple>) {
        if !self.kinds.is_empty() && !self.kinds.contains(&event.kind()) {
            return;
        }
        let packet = if let Event::Packet(packet) = &event { Some(packet) } else { None };
        let identities = packet.map_or([NumericIdentity::UNKNOWN; 2], |it| [it.src_identity, it.dst_identity]);
        let [source, mut destination] = self.ends.both(tuple, identities);
        if let (Event::AfterBalancing(..), Some(before)) = (&event, self.new.last()) {
            destination.service.clone_from(&before.destination.service);
        }
        let interface = packet.and_then(|packet| match packet.kind {
            EventKind::Trace { point: TracePoint::ToEndpoint, .. } => self.ends.interface_of(packet.dst_endpoint),
            _ => self.ends.interface(packet.ifindex),
        });
        let decision = self.policies.behind(&event, &source.endpoint, &destination.endpoint);
        // As in Cilium, a direction without policies has no verdicts. They would only repeat the traces.
        let allows_all = matches!(
            packet.map(|packet| packet.kind),
            Some(EventKind::PolicyVerdict { verdict: Verdict::Allow, match_type: MatchType::All, .. })
        );
        if allows_all && decision.as_ref().is_none_or(|decision| decision.policies.is_empty()) {
            return;
        }
        let decision = decision.filter(|_| self.names_policies);
        let (node, number, time) = (self.ends.node(), self.latest.records.end(), time::of_system(at));
        let record = Arc::new(Record { node, number, time, event, source, destination, interface, decision });
        self.newest = at;
        self.latest.records.push(Arc::clone(&record));
        self.new.push(record);
    }
}

/// The ports of such a tuple are its identifier, which masquerading may change.
fn is_icmp(tuple: &EventTuple) -> bool {
    matches!(tuple.protocol(), Some(model::Protocol::Icmp | model::Protocol::Icmpv6))
}
