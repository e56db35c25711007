//! Deploys the pods and Services of `connectivity test` and `connectivity serve` on this host.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use anyhow::{Context, Result, ensure};
use api::paths;
use cli_support::output::print;
use serde_json::{Value, json};

use super::super::objects;
use super::super::options::Options;
use super::super::site::Site;
use super::super::topology::{Party, Role, Service, Topology, health_port, serves_ingress};
use super::{Host, outside, served};

/// The name of the Service through which `serve` offers its pod to other clusters.
const GLOBAL: &str = "echo-global";
const SERVE: &str = "run `causeway connectivity serve`";
/// The node ports of `echo-same-node` and `echo-other-node`. Operators assign those at the other end of the range first.
const NODE_PORTS: [u16; 2] = [30001, 30002];

impl Host {
    pub(super) async fn deploy_test(&mut self, options: &Options) -> Result<Topology> {
        ensure!(
            options.node_selector.is_empty() && options.image.is_none(),
            "--node-selector and --image need --context"
        );
        let (own, config) =
            (self.option("cluster-name").to_owned(), self.socket.get::<api::Config>(paths::CONFIG).await?);
        ensure!(
            options.multi_cluster.as_ref() != Some(&own),
            "--multi-cluster names another cluster, and {own} is this one"
        );
        let has_family =
            |ip: &IpAddr| if ip.is_ipv4() { &config.addressing.ipv4 } else { &config.addressing.ipv6 }.is_some();
        let is_used = |ip: &IpAddr| has_family(ip) && options.has_family(*ip);
        let mut topology = Topology {
            has_network_policies: self.option("enable-k8s-networkpolicy") != "false",
            has_host_firewall: self.option("enable-host-firewall") == "true",
            has_envoy: config.envoy,
            has_authentication: config.mutual_authentication,
            ..Topology::default()
        };

        let (first, second) = match options.external()[..] {
            [first, second] => (vec![first], vec![second]),
            _ => outside::create(&self.netns(Role::External), is_used).context("make a network outside the mesh")?,
        };
        let is_ours = options.external_ip.is_none();
        let external: Vec<_> = first.first().into_iter().chain(second.first()).copied().collect();
        topology.external_port = if is_ours { super::super::echo::PORT } else { options.external_port };
        if is_ours {
            self.listen(Role::External, &[])?;
        }

        let other = served::find(self, options).await?;
        topology.health_port = health_port(|name| self.option(name));
        topology.has_service_proxy = self.option("kube-proxy-replacement") == "true";
        let node_ports = NODE_PORTS.map(|port| topology.has_service_proxy.then_some(port));
        let mut service = |name, backend, number, node_port| {
            let ips = service_ips(number).into_iter().filter(has_family).collect();
            topology.services.push(Service { name, backend, ips, node_port });
        };
        service(Role::Echo.name(), Role::Echo, 1, node_ports[0]);
        match &other {
            Some((pod, _)) if !pod.is_remote => service(Role::OtherEcho.name(), Role::OtherEcho, 2, node_ports[1]),
            Some((_, true)) => service(GLOBAL, Role::OtherEcho, 3, None),
            Some(_) => {
                topology.remarks.push(format!("no global Service is tested: {SERVE} on the other cluster's first host"))
            }
            None if options.single_node => {}
            None => topology.remarks.push(format!("no pod of another node takes part: {SERVE} on another host first")),
        }
        if config.envoy && serves_ingress(|name| self.option(name)) {
            let ips = service_ips(5).into_iter().filter(has_family).collect();
            topology.ingresses.push(Service { name: Role::Echo.name(), backend: Role::Echo, ips, node_port: None });
        }
        self.check_free(&topology.services).await.and(self.check_free(&topology.ingresses).await)?;
        let pods = self.roles().iter().map(|role| objects::pod(*role, &self.namespace, &external));
        let services = topology.services.iter().map(|service| self.service(service));
        self.write(
            "pods",
            pods.chain(services).chain(topology.ingresses.iter().flat_map(|it| self.ingress(it))).collect(),
        )?;
        for role in self.roles() {
            topology.parties.push(self.start(*role, &external).await?);
        }
        topology.parties.extend(other.map(|(pod, _)| pod));
        topology.parties.extend([
            Party::external(Role::External, first, is_ours),
            Party::external(Role::OtherExternal, second, false),
        ]);
        Ok(topology)
    }

    /// Keeps `echo-other-node` on this host. Returns only with an error.
    pub(in super::super) async fn serve(&mut self) -> Result<()> {
        self.remove().await?;
        let config: api::Config = self.socket.get(paths::CONFIG).await?;
        let has_family =
            |ip: &IpAddr| if ip.is_ipv4() { &config.addressing.ipv4 } else { &config.addressing.ipv6 }.is_some();
        let mut objects = vec![objects::pod(Role::OtherEcho, &self.namespace, &[])];
        if served::has_operator().await {
            objects[0]["metadata"]["labels"][served::EXPORTED] = "true".into();
            let ips = service_ips(4).into_iter().filter(has_family).collect();
            objects.push(self.service(&Service { name: GLOBAL, backend: Role::OtherEcho, ips, node_port: None }));
        }
        self.write("pods", objects)?;
        let pod = self.start(Role::OtherEcho, &[]).await?;
        let ips: Vec<_> = pod.ips.iter().map(ToString::to_string).collect();
        print(&format!(
            "{} runs at {} until Ctrl-C. On another host, run\n    causeway connectivity test\nor in another \
             cluster\n    causeway connectivity test --multi-cluster {}\n",
            pod.name,
            ips.join(", "),
            pod.cluster
        ))?;
        std::future::pending().await
    }

    fn service(&self, service: &Service) -> Value {
        let mut object = objects::service(service.name, service.backend, &self.namespace, service.name == GLOBAL);
        (object["spec"]["clusterIP"], object["spec"]["clusterIPs"]) = (json!(service.ips.first()), json!(service.ips));
        if let Some(port) = service.node_port {
            (object["spec"]["type"], object["spec"]["ports"][0]["nodePort"]) = ("NodePort".into(), port.into());
        }
        object
    }

    /// With its Service, which would otherwise need an operator for its address.
    fn ingress(&self, service: &Service) -> [Value; 2] {
        let mut own = self.service(service);
        (own["metadata"]["name"], own["spec"]["selector"]) =
            (objects::ingress_service(service.name).into(), Value::Null);
        [objects::ingress(service.name, &self.namespace), own]
    }

    /// The test must not take the address or the node port of a real Service.
    async fn check_free(&self, ours: &[Service]) -> Result<()> {
        let known: Vec<api::Service> = self.socket.get(paths::SERVICE).await?;
        for api::Service { namespace, name, frontend_address: at, .. } in
            known.iter().filter(|known| known.namespace != self.namespace)
        {
            let is_needed =
                |our: &Service| our.node_port == Some(at.port) || our.ips.iter().any(|ip| ip.to_string() == at.ip);
            ensure!(
                !ours.iter().any(is_needed),
                "Service {namespace}/{name} has {} port {}, which the test needs",
                at.ip,
                at.port
            );
        }
        Ok(())
    }
}

/// Addresses from the ranges for benchmarks (RFC 2544, RFC 5180), so that no operator has to assign any.
fn service_ips(number: u8) -> [IpAddr; 2] {
    [Ipv4Addr::new(198, 19, 254, number).into(), Ipv6Addr::new(0x2001, 2, 0, 0xfe, 0, 0, 0, number.into()).into()]
}
