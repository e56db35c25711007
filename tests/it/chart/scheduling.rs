//! What quotas, drains and the cluster autoscaler read from the chart's pods.

use serde_json::json;

use super::{MESH, Objects, with_helm};

/// The values that give the chart all its containers.
const EVERY_CONTAINER: &str = "store.tls.method=cronJob,cni.uninstall=true,hubble.relay.enabled=true,hubble.ui.enabled=true,\
    encryption.enabled=true,encryption.type=wireguard,encryption.wireguard.userspaceFallback=true,cgroup.hostRoot=/run/cgroup,\
    clustermesh.mcsapi.enabled=true,clustermesh.mcsapi.corednsAutoConfigure.enabled=true";

const MAIN: [&str; 9] = [
    "resources",
    "initResources",
    "operator.resources",
    "store.resources",
    "envoy.resources",
    "hubble.relay.resources",
    "hubble.ui.backend.resources",
    "clustermesh.apiserver.resources",
    "clustermesh.apiserver.kvstoremesh.resources",
];
const HELPERS: [&str; 4] =
    ["store.users.resources", "encryption.wireguard.resources", "certgen.resources", "jobResources"];

#[test]
fn every_container_takes_resources_from_a_value() {
    with_helm(|| {
        let with = |paths: &[&str]| {
            let given: Vec<_> =
                paths.iter().map(|path| format!("{path}.requests.cpu=10m,{path}.limits.cpu=1")).collect();
            Objects::of(&format!("{MESH},{EVERY_CONTAINER},{}", given.join(",")))
        };
        for container in with(&[&MAIN[..], &HELPERS].concat()).containers() {
            assert_eq!(container["resources"]["limits"]["cpu"], 1, "{}", container["name"]);
        }
        let by_default = with(&MAIN);
        for container in by_default.containers() {
            assert_eq!(container["resources"]["requests"]["cpu"], "10m", "{}", container["name"]);
        }
        assert!(by_default.container("wg0")["resources"]["limits"].is_null(), "an init container's limit throttles it");
    });
}

/// Karpenter evicts no pod that tolerates its taint, and replaces no node with a pod that objects.
#[test]
fn an_evictable_store_tolerates_only_what_its_placer_does() {
    with_helm(|| {
        let objects = Objects::of("store.evictable=true");
        let pod = &objects.get("Deployment", "causeway-store")["spec"]["template"];
        assert!(pod["metadata"]["annotations"]["karpenter.sh/do-not-disrupt"].is_null());
        let args = objects.container("placer")["args"].to_string();
        // Regression: Karpenter replaced no drifted node of a member, because the pod fitted no other.
        let affinity = &pod["spec"]["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"];
        assert_eq!(affinity["nodeSelectorTerms"][1]["matchExpressions"][0]["key"], "kubernetes.io/os");
        assert!(pod["spec"]["nodeSelector"]["causeway/store"].is_null());
        assert!(pod["spec"]["schedulerName"] == "causeway-store-placer" && args.contains("--schedule"));
        assert!(args.contains("--ask-for-node"), "{args}");
        // Regression: a taint that evicted the only member ended it before its successor had the data.
        let hand_over = objects.container("store")["lifecycle"]["preStop"].to_string();
        for words in [args, hand_over] {
            assert!(words.contains("--only-harmless-taints"));
            for toleration in pod["spec"]["tolerations"].as_array().unwrap() {
                assert!(words.contains(&format!("--harmless-taint={}\"", toleration["key"].as_str().unwrap())));
            }
        }
    });
}

/// Regression: the placer started on the revoked node of a member and got no certificate there, so the member never left.
#[test]
fn only_the_pods_of_every_node_and_of_members_run_on_a_revoked_one() {
    const REQUIRED: &str = "nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution";
    with_helm(|| {
        let own_terms = [0, 1]
            .map(|at| format!("operator.affinity.{REQUIRED}.nodeSelectorTerms[{at}].matchExpressions[0].key=own"));
        let objects = Objects::of(&format!(
            "{MESH},store.users.perNode=true,store.users.revokedNodes={{a,b}},{}",
            own_terms.join(",")
        ));
        let terms = |kind: &str, name: &str| {
            let affinity = &objects.get(kind, name)["spec"]["template"]["spec"]["affinity"];
            let required = REQUIRED.split('.').fold(affinity, |value, key| &value[key]);
            required["nodeSelectorTerms"].as_array().cloned().unwrap_or_default()
        };
        let elsewhere =
            json!(["a", "b"].map(|node| json!({"key": "metadata.name", "operator": "NotIn", "values": [node]})));
        for name in ["causeway-store-placer", "clustermesh-apiserver"] {
            assert_eq!(terms("Deployment", name), [json!({"matchFields": elsewhere})], "{name}");
        }
        let both = json!({"matchExpressions": [{"key": "own"}], "matchFields": elsewhere});
        assert_eq!(terms("Deployment", "causeway-operator"), [both.clone(), both]);
        for (kind, name) in [("DaemonSet", "causeway"), ("Deployment", "causeway-store")] {
            assert!(terms(kind, name).iter().all(|term| term["matchFields"].is_null()), "{name}");
        }
        // Regression: without a cluster to look at, the store's first pod went to a revoked node that had kept its label.
        let pod = |name| &objects.get("Deployment", name)["spec"]["template"]["spec"];
        assert_eq!(pod("causeway-store")["schedulerName"], "causeway-store-placer");
        let args = pod("causeway-store-placer")["containers"][0]["args"].to_string();
        assert!(args.contains("--schedule") && !args.contains("--ask-for-node"), "{args}");
        assert!(objects.get("Role", "causeway-store-placer").to_string().contains("pods/binding"));
    });
}

/// Regression: a backup went to a node that was down, and held up all later ones. The placer stayed on one for five minutes.
#[test]
fn neither_backups_nor_the_placer_wait_for_a_node_that_is_down() {
    const DOWN: &str = "node.kubernetes.io/unreachable";
    with_helm(|| {
        let objects = Objects::of("store.backups.volume.hostPath.path=/b,store.backups.tolerations[0].key=own");
        let backups = &objects.get("CronJob", "causeway-store-backup")["spec"];
        let tolerations = backups["jobTemplate"]["spec"]["template"]["spec"]["tolerations"].as_array().unwrap();
        let keys: Vec<_> = tolerations.iter().map(|toleration| toleration["key"].as_str().unwrap()).collect();
        assert!(keys.contains(&"own") && !keys.contains(&DOWN), "{keys:?}");
        let placer = &objects.get("Deployment", "causeway-store-placer")["spec"]["template"]["spec"];
        let toleration = placer["tolerations"].as_array().unwrap().iter().find(|it| it["key"] == DOWN).unwrap();
        assert_eq!(toleration["tolerationSeconds"], 5);
    });
}

#[test]
fn budgets_are_made_and_the_autoscaler_may_evict_what_runs_anywhere() {
    with_helm(|| {
        let (operator, server) = ("operator.podDisruptionBudget", "clustermesh.apiserver.podDisruptionBudget");
        let objects =
            Objects::of(&format!("{MESH},{operator}.enabled=true,{server}.enabled=true,{server}.minAvailable=50%"));
        let budget = |name: &str| &objects.get("PodDisruptionBudget", name)["spec"];
        let selector = |name: &str| &objects.get("Deployment", name)["spec"]["selector"];
        let (operator, server) = ("causeway-operator", "clustermesh-apiserver");
        assert_eq!(*budget(operator), json!({"selector": selector(operator), "maxUnavailable": 1}));
        assert_eq!(*budget(server), json!({"selector": selector(server), "minAvailable": "50%"}));
        for (name, expected) in [(operator, "true"), ("causeway-store-placer", "true"), ("causeway-store", "false")] {
            let annotations = &objects.get("Deployment", name)["spec"]["template"]["metadata"]["annotations"];
            assert_eq!(annotations["cluster-autoscaler.kubernetes.io/safe-to-evict"], expected, "{name}");
        }
    });
}
