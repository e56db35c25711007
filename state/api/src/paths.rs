//! The paths of the resources.

/// Prefix of all paths.
pub const BASE: &str = "/v1";
/// `GET`: [`crate::Healthz`].
pub const HEALTHZ: &str = "/v1/healthz";
/// `GET`: [`crate::Config`].
pub const CONFIG: &str = "/v1/config";
/// `GET`: the options of the running agent, by name.
pub const OPTIONS: &str = "/v1/config/options";
/// `GET`: for each option that is set, where: `FILE:LINE`, a file of `--config-dir`, `$VARIABLE`, or `the command line`.
pub const ORIGINS: &str = "/v1/config/origins";
/// `GET`: [`crate::IpamUse`]. `POST ?owner=`: [`crate::IpamResponse`]. `DELETE /{ip}`.
pub const IPAM: &str = "/v1/ipam";
/// `GET`: a list of [`crate::Endpoint`]. With `/{id}`: `GET`, `PUT` of [`crate::EndpointChangeRequest`], `DELETE`.
pub const ENDPOINT: &str = "/v1/endpoint";
/// Below an endpoint, `GET`: a list of [`crate::EndpointChange`], oldest first.
pub const LOG: &str = "log";
/// Below an endpoint, `GET`: [`crate::EndpointHealth`].
pub const ENDPOINT_HEALTH: &str = "healthz";
/// `GET`: a list of [`crate::Map`]. With `/{name}`: its entries, a list of [`crate::MapRow`]. With
/// `/{name}/events?since=`: the agent's writes to it, a list of [`crate::MapEvent`].
pub const MAP: &str = "/v1/map";
/// `GET`: a list of [`crate::Identity`]. With `/{id}`: one.
pub const IDENTITY: &str = "/v1/identity";
/// `GET`: a list of [`crate::IpEntry`].
pub const IP: &str = "/v1/ip";
/// `GET`: a list of [`crate::Node`].
pub const NODES: &str = "/v1/cluster/nodes";
/// `GET`: [`crate::ClusterHealth`].
pub const CLUSTER_HEALTH: &str = "/v1/cluster/health";
/// `GET`: [`crate::MeshViews`].
pub const MESH_VIEWS: &str = "/v1/cluster/mesh";
/// `GET`: [`crate::DataPaths`]. It takes up to ten seconds.
pub const DATA_PATHS: &str = "/v1/cluster/paths";
/// `POST ?timeout=SECONDS`: [`crate::Examinations`].
pub const EXAMINATION: &str = "/v1/cluster/examination";
/// Of kvstoremesh, `GET`: a list of [`crate::RemoteCluster`].
pub const CLUSTER: &str = "/v1/cluster";
/// `GET`: a list of [`crate::Service`].
pub const SERVICE: &str = "/v1/service";
/// `GET`: the rules in force, a list of [`crate::PolicyEntry`].
pub const POLICY: &str = "/v1/policy";
/// `GET`: the refused policies, a list of [`crate::RefusedPolicy`].
pub const REFUSED_POLICIES: &str = "/v1/policy/refused";
/// `GET`: a list of [`crate::Selector`].
pub const SELECTORS: &str = "/v1/policy/selectors";
/// `GET ?src=&dst=&port=`: a list of [`crate::PolicyTrace`].
pub const POLICY_EXPLAIN: &str = "/v1/policy/explain";
/// `GET ?matchpattern=&cidr=&source=`: a list of [`crate::DnsLookup`]; with `/{id}` those of one endpoint.
/// `DELETE ?matchpattern=`: the number of addresses that were removed.
pub const FQDN_CACHE: &str = "/v1/fqdn/cache";
/// `GET`: a list of [`crate::BgpPeer`].
pub const BGP_PEERS: &str = "/v1/bgp/peers";
/// `GET ?table=advertised|available|received`: a list of [`crate::BgpRoute`].
pub const BGP_ROUTES: &str = "/v1/bgp/routes";
/// `GET`: an [`crate::EncryptionStatus`].
pub const ENCRYPTION: &str = "/v1/encryption";
/// `GET`: an [`crate::UnderlayCapture`] of the next three seconds.
pub const ENCRYPTION_CAPTURE: &str = "/v1/encryption/capture";
/// `POST ?force=true|false`: begins to replace the node's WireGuard keys.
pub const ENCRYPTION_ROTATION: &str = "/v1/encryption/rotation";
/// `GET`: a list of [`crate::Table`]. With `/{table}`: its rows; `?format=text` as aligned text.
pub const STATEDB: &str = "/v1/statedb";
/// Below the tables `policy-map`, `ipcache` and `frontends`, `GET ?revision=&timeout=SECONDS`: [`crate::Realized`], as soon as
/// the kernel has that revision of the table; by default the one that the table has now.
pub const REALIZED: &str = "realized";
/// `GET ?pattern=`: a list of [`crate::Metric`].
pub const METRICS: &str = "/v1/metrics";
/// Default path of the socket.
pub const SOCKET: &str = "/var/run/causeway/causeway.sock";
/// File name of the event socket in the same directory.
pub const MONITOR_SOCKET: &str = "monitor.sock";
