//! Renders the Helm chart without a cluster: values that are wrong, values without effect, and Cilium's own values.

mod cluster;
mod defaults;
mod hubble;
mod places;
mod ports;
mod protection;
mod reports;
mod scheduling;

use std::process::Command;

use anyhow::{Result, ensure};
use serde_json::Value;
use testbed::kubernetes::{CHART, program};

const MESH: &str = "cluster.name=east,cluster.id=1,clustermesh.useAPIServer=true,clustermesh.config.enabled=true";

/// Runs a test, if Helm is installed.
fn with_helm(test: impl FnOnce()) {
    let _shared = crate::share_machine();
    match program("helm") {
        Ok(_) => test(),
        Err(error) => println!("SKIP chart: {error}"),
    }
}

/// Returns the manifests and the notes.
fn render(arguments: &[&str]) -> Result<String> {
    let mut helm = Command::new(program("helm")?);
    helm.env("KUBECONFIG", "/dev/null").args(["install", "causeway", CHART, "--dry-run=client"]);
    let output = helm.args(arguments).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

/// The objects that `helm template` prints.
struct Objects(Vec<Value>);

impl Objects {
    fn of(values: &str) -> Self {
        Self::try_of(&["--set", values]).unwrap_or_else(|error| panic!("{values}: {error}"))
    }

    fn try_of(arguments: &[&str]) -> Result<Self> {
        let mut helm = Command::new(program("helm")?);
        helm.env("KUBECONFIG", "/dev/null").args(["template", "causeway", CHART, "--namespace=kube-system"]);
        let output = helm.args(arguments).output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Ok(Self(serde_saphyr::from_multiple(&String::from_utf8(output.stdout)?)?))
    }

    /// Null if there is none.
    fn get(&self, kind: &str, name: &str) -> &Value {
        let found = self.0.iter().find(|object| object["kind"] == kind && object["metadata"]["name"] == name);
        found.unwrap_or(&Value::Null)
    }

    /// The containers of all pods, with init containers.
    fn containers(&self) -> impl Iterator<Item = &Value> {
        let pods = self.0.iter().map(|object| &object["spec"]["template"]["spec"]);
        pods.flat_map(|pod| [&pod["containers"], &pod["initContainers"]]).filter_map(Value::as_array).flatten()
    }

    fn container(&self, name: &str) -> &Value {
        self.containers().find(|container| container["name"] == name).unwrap_or(&Value::Null)
    }

    fn option(&self, name: &str) -> &Value {
        &self.get("ConfigMap", "causeway-config")["data"][name]
    }
}

/// The arguments of the Helm command that `causeway prepare-downgrade` has printed, without the context and the namespace.
pub(crate) fn last_step<'a>(said: &'a str, older_chart: &'a str) -> Result<Vec<&'a str>> {
    let command = said.lines().find_map(|line| line.strip_prefix("  helm ")).unwrap_or_default();
    match command.split(' ').collect::<Vec<_>>()[..] {
        ["upgrade", name, _, "--kube-context", _, "-n", _, ref flags @ ..] => {
            Ok([&["upgrade", name, older_chart], flags].concat())
        }
        _ => anyhow::bail!("it has printed no upgrade: {said}"),
    }
}

/// The values that the notes name as losses.
fn losses(rendered: &str) -> Vec<&str> {
    let lines = rendered.lines().skip_while(|line| !line.starts_with("WARNING")).skip(1);
    let mut names: Vec<_> =
        lines.filter_map(|line| line.trim().split_once(": ")).flat_map(|(names, _)| names.split(", ")).collect();
    names.sort_unstable();
    names
}

#[test]
fn the_notes_name_what_is_lost_and_nothing_else() {
    with_helm(|| {
        assert!(render(&[]).unwrap().trim_end().ends_with("The status names them."));
        assert!(render(&["--set", "image.tag=0.3.0"]).unwrap().contains("the image is tagged 0.3.0"));
        let values = "l7Proxy=true,kubeProxyReplacement=true,routingMode=tunnel,hubble.relay.enabled=true,operator.replica=1,\
                      operator.replicas=1,nodeSelector.disk=ssd,extraConfig.log-level=warn,encryption.enabled=false,\
                      hubble.dropEventEmitter.enabled=true,socketLB.hostNamespaceOnly=true,gatewayAPI.enabled=false,pprof.port=1,\
                      pprof.enabled=false,endpointRoutes.enabled=true,bgpControlPlane.enabled=true,localRedirectPolicy=true,\
                      vtep.enabled=true";
        let rendered = render(&["--set", values]).unwrap();
        assert_eq!(losses(&rendered), ["hubble.dropEventEmitter.enabled", "vtep.enabled"]);
        for text in [
            "Tuning without effect: endpointRoutes\n",
            "have no effect: operator.replica\n",
            "vtep.enabled: no tunnel leads to other endpoints",
            "enable-local-redirect-policy: \"true\"",
            "enable-bgp-control-plane: \"true\"",
            "hubble-drop-events: \"true\"",
        ] {
            assert!(rendered.contains(text), "{text}");
        }
    });
}

#[test]
fn wrong_values_are_refused_by_name() {
    with_helm(|| {
        for (values, expected) in [
            ("cluster.id=600", "511"),
            ("operator.replicas=two", "replicas"),
            ("ipam.mode=eni", "cluster-pool"),
            ("store.address=192.0.2.1", "set store.nodeName and store.address"),
            ("store.members=2", "members"),
            ("store.members=5,store.nodeName=a", "which mean one member"),
            ("store.uninstall=true", "needs cni.uninstall=true"),
            ("securityContext.capabilities.ciliumAgent={NET_ADMIN}", "lacks NET_RAW"),
            ("cluster.id=96", "10.96.0.0/16, overlaps 10.96.0.0/12"),
            ("ipv4.enabled=false", "needs ipv6.enabled=true"),
            ("k8s.apiServerURLs=192.0.2.1", "is not a URL"),
            ("k8sServiceHost=auto,kubeProxyReplacement=true", "set the API server's address"),
            ("etcd.enabled=true", "needs etcd.endpoints"),
            ("clustermesh.useAPIServer=true", "needs cluster.name and cluster.id"),
            (&format!("{MESH},clustermesh.config.clusters[0].name=west"), "west needs ips or an address"),
            (&format!("{MESH},clustermesh.apiserver.tls.auto.method=certmanager"), "certManagerIssuerRef"),
        ] {
            let error = render(&["--set", values]).unwrap_err().to_string();
            assert!(error.contains(expected), "{values}: {error}");
        }
    });
}

#[test]
fn objects_for_other_operators_are_there_on_request() {
    with_helm(|| {
        let auto = "clustermesh.apiserver.tls.auto";
        let values = format!(
            "{MESH},store.tls.method=certmanager,{auto}.method=certmanager,{auto}.certManagerIssuerRef.name=company,\
             dashboards.enabled=true,prometheus.serviceMonitor.enabled=true,prometheus.rules.enabled=true"
        );
        let rendered = render(&["--set", &values]).unwrap();
        for (text, count) in [
            ("kind: Certificate\n", 10),
            (r#"issuerRef: {"name":"company"}"#, 3),
            ("kubernetes.io/tls", 0),
            ("kind: PodMonitor", 1),
            ("alert: CausewayAlarm", 1),
            ("causeway-mesh.json:", 1),
        ] {
            assert_eq!(rendered.matches(text).count(), count, "{text}");
        }
    });
}

#[test]
fn the_whole_values_file_of_cilium_is_accepted() {
    let mut go = Command::new("go");
    go.args(["list", "-m", "-f", "{{.Dir}}", "github.com/cilium/cilium"]);
    let found = go.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/interop/cilium-kvstore")).output();
    let Some(found) = found.ok().filter(|found| found.status.success()) else {
        return println!("SKIP chart: Cilium's chart is in its module (cargo xtask test --peers fetches it with Go)");
    };
    with_helm(|| {
        let file = format!("{}/install/kubernetes/cilium/values.yaml", String::from_utf8_lossy(&found.stdout).trim());
        let rendered = render(&["-f", &file, "--set", MESH]).unwrap();
        assert!(
            rendered.contains("identity-allocation-mode: \"crd\"") && rendered.contains("ipv4-cidr: \"10.0.0.0/8\"")
        );
        assert!(!rendered.contains("cilium/cilium"), "pods would run Cilium's image");
        assert_eq!(losses(&rendered), ["image"]);
    });
}

#[test]
fn the_values_of_releases_are_still_taken() {
    with_helm(|| {
        for chart in crate::released::charts() {
            let shown = Command::new(program("helm").unwrap()).args(["show", "values"]).arg(&chart).output().unwrap();
            assert!(shown.stdout.len() > 5000, "{shown:?}");
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, shown.stdout).unwrap();
            let rendered = render(&["-f", &file.path().to_string_lossy()]).unwrap();
            let notes = rendered.split_once("NOTES:").unwrap().1;
            assert!(losses(&rendered).is_empty() && !notes.contains(" effect: "), "{}: {notes}", chart.display());
        }
    });
}
