//! The pods share the ports of their nodes.

use super::{MESH, Objects, render, with_helm};

#[test]
fn envoy_leaves_its_default_port_to_another_pod() {
    with_helm(|| {
        for (values, expected) in [
            (MESH.to_owned(), 9964),
            (format!("{MESH},clustermesh.apiserver.metrics.enabled=true"), 9968),
            ("operator.prometheus.enabled=true,operator.prometheus.port=9964".to_owned(), 9968),
        ] {
            let objects = Objects::of(&values);
            assert_eq!(objects.container("envoy")["ports"][0]["containerPort"], expected, "{values}");
            assert_eq!(*objects.option("proxy-prometheus-port"), expected.to_string(), "{values}");
        }
    });
}

#[test]
fn a_clash_is_refused_unless_different_nodes_would_do() {
    with_helm(|| {
        for (values, expected) in [
            ("envoy.prometheus.port=9234", "the operator's health port and envoy.prometheus.port are both 9234"),
            ("healthPort=4244", "healthPort and hubble.listenAddress are both 4244"),
            ("store.peerPort=12381", "store.metricsPort and store.peerPort are both 12381"),
            (
                "healthPort=8080,ingressController.enabled=true,ingressController.loadbalancerMode=shared,\
                 ingressController.hostNetwork.enabled=true",
                "healthPort and ingressController.hostNetwork.sharedListenerPort are both 8080",
            ),
            (
                &format!("{MESH},prometheus.enabled=true,clustermesh.apiserver.healthPort=9962"),
                "prometheus.port and clustermesh.apiserver.healthPort are both 9962",
            ),
        ] {
            let error = render(&["--set", values]).unwrap_err().to_string();
            assert!(error.contains(expected), "{values}: {error}");
        }
        let notes = render(&["--set", "store.metricsPort=9234"]).unwrap();
        assert!(notes.contains("causeway-operator and causeway-store must run on different nodes"));
        let notes = render(&["--set", "healthPort=9234,nodeSelector.pool=workers"]).unwrap();
        assert!(
            notes.contains("causeway and causeway-operator must run on different nodes"),
            "agents leave nodes free"
        );
    });
}

/// A pod with a new `store.port` came to the node of an old one, and could not lock the data.
#[test]
fn members_of_the_store_keep_apart_whatever_their_ports() {
    with_helm(|| {
        let objects = Objects::of("store.port=12479");
        let pod = &objects.get("Deployment", "causeway-store")["spec"]["template"];
        let apart = &pod["spec"]["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"][0];
        assert_eq!(apart["topologyKey"], "kubernetes.io/hostname");
        assert_eq!(apart["labelSelector"]["matchLabels"]["k8s-app"], pod["metadata"]["labels"]["k8s-app"]);
    });
}
