//! The values `hubble.*`, and whether the processes take what the chart makes of them.

use std::process::Command;

use serde_json::{Value, json};
use testbed::Binaries;

use super::{MESH, Objects, render, with_helm};

/// Most of what public values files have, in their spellings.
const VALUES: &str = r#"
cluster: {name: east, id: 1}
clustermesh: {useAPIServer: true, apiserver: {metrics: {enabled: true}}}
hubble:
  allowClusters: [west, north]
  eventQueueSize: 1048576
  eventBufferCapacity: "8191"
  socketPath: /var/run/cilium/hubble.sock
  peerService: {clusterDomain: cluster.example}
  redact: {enabled: true, http: {urlQuery: true}}
  metrics:
    enabled: ["dns:query;ignoreAAAA", "drop:labelsContext=source_ip,source_namespace", httpV2]
    enableOpenMetrics: true
    tls: {enabled: true, server: {mtls: {enabled: true, name: prometheus-ca}}}
    serviceMonitor: {enabled: true, labels: {release: prometheus}}
    dashboards: {enabled: true, labelValue: "true", annotations: {folder: Network}}
  export:
    fileMaxBackups: 2
    static: {enabled: true, fieldMask: [time, IP], allowList: ['{"verdict":["DROPPED"]}', '{"verdict":["AUDIT"]}']}
    dynamic: {enabled: true, config: {content: [{name: all, filePath: stdout}]}}
  relay:
    enabled: true
    replicas: 2
    rollOutPods: true
    sortBufferLenMax: 1000000
    logOptions: {format: json-ts}
    tls: {server: {enabled: true, mtls: true}}
    prometheus: {serviceMonitor: {enabled: true}}
    podDisruptionBudget: {enabled: true, minAvailable: 1}
  ui:
    enabled: true
    baseUrl: /hubble/
    securityContext: {enabled: true, runAsUser: 1001}
    backend: {resources: {limits: {memory: 128Mi}}}
    frontend: {server: {ipv6: {enabled: false}}}
    ingress: {enabled: true, className: internal, hosts: [hubble.example]}
"#;

/// The options are read before `--help` ends the command.
fn is_taken(command: &[&str], flags: impl Iterator<Item = String>) {
    let output = Command::new(Binaries::beside_us().expect("it is built").causeway)
        .args(command)
        .args(flags)
        .arg("--help")
        .output();
    let output = output.expect("it starts");
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn values_become_options_that_agents_and_relays_take() {
    with_helm(|| {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, VALUES).unwrap();
        let arguments = ["-f", &file.path().to_string_lossy()];
        assert!(render(&arguments).unwrap().trim_end().ends_with("The status names them."), "a value has no effect");
        let objects = Objects::try_of(&arguments).unwrap();
        for (option, value) in [
            ("hubble-allow-clusters", "west,north"),
            ("hubble-event-queue-size", "1048576"),
            ("hubble-metrics", "dns:query;ignoreAAAA drop:labelsContext=source_ip,source_namespace httpV2"),
            // 9965 is the API server's, on the same node.
            ("hubble-metrics-server", ":9967"),
            ("hubble-export-file-max-backups", "2"),
            ("hubble-export-allowlist", r#"{"verdict":["DROPPED"]} {"verdict":["AUDIT"]}"#),
        ] {
            assert_eq!(objects.option(option), value);
        }
        let options = objects.get("ConfigMap", "causeway-config")["data"].as_object().unwrap();
        let options = options.iter().filter(|(name, _)| name.contains("hubble"));
        let of_agent: Vec<_> = options.map(|(name, value)| format!("--{name}={}", value.as_str().unwrap())).collect();
        let args = |name| serde_json::from_value::<Vec<String>>(objects.container(name)["args"].clone()).unwrap();
        for (name, command, flags) in [
            ("agent", &["agent"][..], of_agent),
            ("hubble-relay", &["hubble", "relay"], args("hubble-relay")),
            ("hubble-ui", &["hubble", "relay"], args("hubble-ui")),
        ] {
            let mounts = objects.container(name)["volumeMounts"].as_array().unwrap();
            for path in flags.iter().flat_map(|flag| flag.split(['=', ','])).filter(|part| part.contains("/etc/")) {
                let has_it = |mount: &Value| {
                    format!("{path}/").starts_with(&format!("{}/", mount["mountPath"].as_str().unwrap()))
                };
                assert!(mounts.iter().any(has_it), "{name} has no volume with {path}");
            }
            is_taken(command, flags.into_iter());
        }
        for (kind, name, pointer, value) in [
            ("Service", "hubble-peer", "/spec/ports/0/port", json!(443)),
            ("Service", "hubble-relay", "/spec/ports/0/port", json!(443)),
            ("Service", "hubble-metrics", "/spec/ports/0/targetPort", json!(9967)),
            ("ServiceMonitor", "hubble", "/metadata/labels/release", json!("prometheus")),
            ("ServiceMonitor", "hubble", "/spec/endpoints/0/scheme", json!("https")),
            ("ServiceMonitor", "hubble-relay", "/spec/endpoints/0/port", json!("metrics")),
            ("ConfigMap", "hubble-dashboard", "/metadata/labels/grafana_dashboard", json!("true")),
            ("Deployment", "hubble-relay", "/spec/replicas", json!(2)),
            ("PodDisruptionBudget", "hubble-relay", "/spec/minAvailable", json!(1)),
            ("Deployment", "hubble-ui", "/spec/template/spec/securityContext/runAsUser", json!(1001)),
            ("Deployment", "hubble-ui", "/spec/template/spec/containers/0/resources/limits/memory", json!("128Mi")),
            ("Ingress", "hubble-ui", "/spec/rules/0/http/paths/0/path", json!("/hubble/")),
        ] {
            assert_eq!(objects.get(kind, name).pointer(pointer), Some(&value), "{kind} {name}");
        }
        let exporters = &objects.get("ConfigMap", "cilium-flowlog-config")["data"]["flowlogs.yaml"];
        assert!(exporters.as_str().unwrap().contains("fileMaxBackups: 2"), "{exporters}");
        let volumes = objects.get("DaemonSet", "causeway")["spec"]["template"]["spec"]["volumes"].as_array().unwrap();
        let of_hubble = volumes.iter().filter(|it| it.to_string().contains("hubble-") && it["hostPath"].is_null());
        let waits = |it: &&Value| it["secret"]["optional"] != true && it["configMap"]["optional"] != true;
        assert_eq!(
            (of_hubble.clone().count(), of_hubble.filter(waits).count()),
            (5, 0),
            "an agent would wait for Hubble"
        );

        // cilium/hubble#1513 and #1678, cilium/cilium#31898: another cluster domain, no DNS, or a search domain with a wildcard.
        assert!(args("hubble-relay").contains(&"--peer-service=$(NODE_IP):4244".to_owned()));
    });
}

/// Argo CD renders without a cluster. A Secret that Helm makes up there would replace the authority that other clusters trust.
#[test]
fn hubble_leaves_the_authority_of_the_mesh_alone() {
    with_helm(|| {
        let alone = Objects::of("debug.enabled=false");
        assert!(alone.get("Secret", "cilium-ca").is_null() && alone.option("hubble-allow-clusters").is_null());
        let authority = &alone.get("Secret", "causeway-hubble-ca")["data"]["ca.crt"];
        assert!(authority.is_string() && alone.get("Secret", "hubble-server-certs")["data"]["ca.crt"] == *authority);
        let auto = "clustermesh.apiserver.tls.auto";
        for values in [format!("{auto}.enabled=false"), format!("{auto}.method=cronJob,hubble.tls.auto.method=helm")] {
            let objects = Objects::of(&format!("{MESH},{values},hubble.tls.auto.schedule=0 0 * * 0"));
            assert!(objects.get("Secret", "cilium-ca").is_null(), "{values}");
            let requests = objects.get("ConfigMap", "causeway-certificates")["data"]["requests.json"].as_str().unwrap();
            let name = "*.east.hubble-grpc.cilium.io";
            let wanted = json!({
                "secret": "hubble-server-certs", "authority": "cilium-ca", "commonName": name, "hosts": [name], "days": 365,
            });
            assert!(serde_json::from_str::<Vec<Value>>(requests).unwrap().contains(&wanted), "{requests}");
            assert_eq!(objects.get("CronJob", "hubble-generate-certs")["spec"]["schedule"], "0 0 * * 0");
        }
    });
}

#[test]
fn what_cannot_hold_is_refused() {
    with_helm(|| {
        for (values, expected) in [
            ("hubble.enabled=false,hubble.ui.enabled=true", "needs hubble.enabled=true"),
            ("hubble.metrics.enabled={drop},hubble.metrics.dynamic.enabled=true", "not both"),
            ("hubble.relay.enabled=true,hubble.relay.tls.server.mtls=true", "EVERY pod may read the relay"),
            ("hubble.tls.auto.method=certmanager", "hubble.tls.auto.certManagerIssuerRef"),
            // cilium/cilium#14378: a dot would make the name in the certificate one label too long.
            ("cluster.name=east.example", "cluster/name"),
        ] {
            let error = render(&["--set", values]).unwrap_err().to_string().replace("cluster.name", "cluster/name");
            assert!(error.contains(expected), "{values}: {error}");
        }
    });
}
