//! Makes the plan again when something has changed that it depends on. Most changes are our own writes, and do not.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use k8s::Observed;
use model::{Ingress, SecretCopies};
use statedb::{Changes, Snapshot};
use tables::RoutingObject;

use super::gateways::{Gateways, Known, Names};
use super::{Inputs, ingress_status};

/// Longest wait for Secrets and ConfigMaps that are newly named, so that one tenant cannot hold up the others.
const READING: Duration = Duration::from_secs(1);

pub(super) struct Planner {
    pub(super) plan: gateway::Plan,
    /// Those of the plan, until they are taken.
    pub(super) statuses: Option<Vec<gateway::api::Status>>,
    pub(super) gateways: Gateways,
    /// The Secrets and the ConfigMaps that Gateways and policies name.
    pub(super) named: [Names; 2],
    routing: Changes<RoutingObject>,
    /// The revisions of Services, namespaces and ConfigMaps, and the addresses of the nodes.
    made_from: Option<([u64; 3], Vec<String>)>,
    /// Since when some of `named` have not been looked for.
    incomplete_since: Option<Instant>,
    has_been_complete: bool,
    /// The Ingresses without a valid version.
    refused: Vec<Ingress>,
    /// Why the objects of Gateways cannot be written.
    unwritten: BTreeMap<String, String>,
}

impl Planner {
    pub(super) fn new(inputs: &Inputs<'_>) -> Self {
        Self {
            plan: gateway::Plan::default(),
            gateways: Gateways::new(&inputs.of_gateways, &inputs.secrets),
            statuses: None,
            named: Default::default(),
            routing: inputs.tables.routing_objects.read.changes(),
            made_from: None,
            incomplete_since: None,
            has_been_complete: false,
            refused: Vec::new(),
            unwritten: BTreeMap::new(),
        }
    }

    pub(super) fn set_unwritten(&mut self, unwritten: BTreeMap<String, String>) {
        self.made_from.take_if(|_| unwritten != self.unwritten);
        self.unwritten = unwritten;
    }

    /// Returns the valid Ingresses and configurations. `written` has the Services of Gateways.
    pub(super) fn update(
        &mut self,
        Inputs { options, namespace, tables, config_maps, .. }: &Inputs<'_>,
        copies: &SecretCopies,
        (written, has_new_service): (&Snapshot<Observed>, bool),
    ) -> Snapshot<RoutingObject> {
        let ((changed, given), has_changed) = (self.routing.drain_with_snapshot(), self.gateways.update());
        let (services, nodes) = (tables.services.read.snapshot(), tables.nodes.read.snapshot());
        let labels = &options.api.gateway_api_hostnetwork_nodelabelselector;
        let known = Known {
            gateways: &self.gateways,
            services: &services,
            namespaces: tables.namespaces.read.snapshot(),
            config_maps: config_maps.snapshot(),
            written,
            unwritten: &self.unwritten,
            node_addresses: ingress_status::of_nodes(&nodes, labels).map(|ip| ip.to_string()).collect(),
            may_read_secrets: copies.of_gateways.is_some(),
            asked: Default::default(),
        };
        let revisions = [services.revision(), known.namespaces.revision(), known.config_maps.revision()];
        let now_from = Some((revisions, known.node_addresses.clone()));
        let refused = refused_ingresses(written, &given);
        if has_changed
            || refused != self.refused
            || has_new_service
            || now_from != self.made_from
            || changed.iter().any(|it| it.row().config().is_none())
        {
            let (routes, balanced) = (given.iter().map(|row| &**row), services.iter().map(|row| &*row.service));
            let mut earlier = std::mem::take(&mut self.plan);
            let of_last_operator = || gateway::Holders::in_objects(written.iter().map(|row| &row.object));
            earlier.holders.get_or_insert_with(of_last_operator).set_refused(refused.clone());
            self.refused = refused;
            self.plan = gateway::plan(earlier, routes, balanced, (self.gateways.objects(), &known), options, namespace);
            self.statuses = Some(std::mem::take(&mut self.plan.statuses));
            self.incomplete_since = (!known.is_complete()).then(|| self.incomplete_since.unwrap_or_else(runtime::now));
            self.has_been_complete |= self.incomplete_since.is_none();
            (self.named, self.made_from) = (known.asked.into_inner(), now_from);
        }
        given
    }

    /// Whether the plan is not to be written yet. After a start it waits for all that is named: a listener must not lose what the
    /// last operator has given it.
    pub(super) fn waits(&self) -> bool {
        self.incomplete_since.is_some_and(|since| !self.has_been_complete || runtime::now() < since + READING)
    }

    pub(super) async fn changed(&mut self) {
        tokio::select! {
            () = self.routing.wait() => {}
            () = self.gateways.changed() => {}
        }
    }
}

fn refused_ingresses(all: &Snapshot<Observed>, valid: &Snapshot<RoutingObject>) -> Vec<Ingress> {
    let is_valid = |row: &Observed| {
        let part = |field: &str| row.object["metadata"][field].as_str().unwrap_or_default().into();
        valid.get(&(Ingress::KIND, part("namespace"), part("name"))).is_some()
    };
    let others = all.iter().filter(|row| row.kind == Ingress::KIND && !is_valid(row));
    others.filter_map(|row| k8s::ingress_claims(&row.object)).collect()
}
