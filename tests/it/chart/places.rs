//! Values and nodes of the places where people run Kubernetes.

use super::{MESH, Objects, with_helm};

#[test]
fn every_client_of_kubernetes_knows_all_api_servers() {
    with_helm(|| {
        let objects = Objects::of(&format!(
            "{MESH},cni.uninstall=true,store.tls.method=cronJob,k8s.apiServerURLs=https://192.0.2.2:6443 https://[2001:db8::3]:6443"
        ));
        let clients =
            ["agent", "operator", "store", "placer", "apiserver", "kvstoremesh", "certificates", "create", "clean"];
        for name in clients {
            let variables = objects.container(name)["env"].to_string();
            assert!(variables.contains("https://192.0.2.2:6443,https://[2001:db8::3]:6443"), "{name}: {variables}");
        }
    });
}

#[test]
fn nodes_may_have_only_ipv6_addresses_or_none_yet() {
    with_helm(|| {
        let objects = Objects::of(&format!(
            "{MESH},ipv4.enabled=false,ipv6.enabled=true,store.nodeName=n1,store.address=2001:db8::1,\
             clustermesh.config.clusters[0].name=west,clustermesh.config.clusters[0].address=2001:db8::2"
        ));
        assert!(objects.container("store")["args"].to_string().contains("=https://[2001:db8::1]:12379"));
        assert!(objects.container("apiserver")["args"].to_string().contains("=https://[::]:32379"));
        assert!(objects.option("cluster-pool-ipv4-cidr").is_null());
        assert_eq!(objects.option("cluster-pool-ipv6-cidr"), "fd00:1::/104");
        // The kubelet refuses to start a container with this field on a Node without an address.
        assert!(!objects.containers().any(|container| container["env"].to_string().contains("status.hostIP")));
    });
}

#[test]
fn values_for_large_machines_become_options() {
    with_helm(|| {
        let cases = [
            ("nodePort.addresses={10.0.0.0/8,fd00::/8}", "nodeport-addresses", "10.0.0.0/8,fd00::/8"),
            ("enableIdentityMark=false", "enable-identity-mark", "false"),
            ("devices={eth+,!eth1}", "devices", "eth+,!eth1"),
            ("bpf.monitorInterval=9s", "monitor-aggregation-interval", "9s"),
        ];
        let objects = Objects::of(&cases.map(|(value, ..)| value).join(","));
        cases.iter().for_each(|(value, option, expected)| assert_eq!(objects.option(option), expected, "{value}"));
        assert!(objects.option("bpf-ct-global-tcp-max").is_null(), "by default the memory decides");
        // As in a file of values, where Helm takes numbers for floats.
        let sizes =
            r#"bpf={"ctTcpMax": 2097152, "ctAnyMax": 1048576, "natMax": 3000000, "mapDynamicSizeRatio": 0.005}"#;
        let objects = Objects::try_of(&["--set-json", sizes]).unwrap();
        let options = ["ct-global-tcp-max", "ct-global-any-max", "nat-global-max", "map-dynamic-size-ratio"];
        assert_eq!(
            options.map(|name| objects.option(&format!("bpf-{name}"))),
            ["2097152", "1048576", "3000000", "0.005"]
        );
    });
}

#[test]
fn the_plugin_gets_host_ports_unless_another_one_serves_them() {
    with_helm(|| {
        for (values, expected) in [
            ("kubeProxyReplacement=false", true),
            ("kubeProxyReplacement=strict,hostPort.enabled=false", true),
            ("hostPort.enabled=false", false),
            ("cni.chainingMode=portmap", false),
        ] {
            let objects = Objects::of(values);
            let list = objects.get("ConfigMap", "causeway-cni")["data"]["cni-config"].as_str().unwrap();
            let list: serde_json::Value = serde_json::from_str(list).unwrap();
            assert_eq!(list["plugins"][0]["capabilities"]["portMappings"] == true, expected, "{values}");
            assert_eq!(objects.option("enable-host-port"), &expected.to_string(), "{values}");
        }
    });
}

/// RKE2 and k3s taint their first nodes so, and the cluster has no other ones until it has a network.
#[test]
fn what_agents_wait_for_runs_on_tainted_nodes() {
    with_helm(|| {
        let objects = Objects::of("operator.replicas=1");
        for name in ["causeway-operator", "causeway-store-placer"] {
            let tolerations = objects.get("Deployment", name)["spec"]["template"]["spec"]["tolerations"].to_string();
            for taint in ["node-role.kubernetes.io/etcd", "CriticalAddonsOnly", "kubernetes.io/uninitialized"] {
                assert!(tolerations.contains(taint), "{name}: {taint}");
            }
            assert!(!tolerations.contains("unschedulable"), "{name} would return to a node that is being drained");
        }
    });
}

#[test]
fn the_agent_has_capabilities_in_place_of_all_privileges() {
    with_helm(|| {
        let talos = "securityContext.capabilities.ciliumAgent={KILL,NET_ADMIN,NET_RAW,SYS_ADMIN},cgroup.autoMount.enabled=false,\
                     cgroup.hostRoot=/run/groups,bpf.autoMount.enabled=false";
        let objects = Objects::of(talos);
        let expected = serde_json::json!({"drop": ["ALL"], "add": ["KILL", "NET_ADMIN", "NET_RAW", "SYS_ADMIN"]});
        assert_eq!(objects.container("agent")["securityContext"]["capabilities"], expected);
        assert!(objects.containers().all(|container| container["securityContext"]["privileged"].is_null()));

        assert!(!Objects::of("cgroup.hostRoot=/run/groups").container("mount-cgroup").is_null());
        // Nothing mounts Cilium's default path here.
        let objects = Objects::of("cgroup.hostRoot=/run/cilium/cgroupv2");
        assert!(objects.get("DaemonSet", "causeway").to_string().contains(r#"{"path":"/sys/fs/cgroup"}"#));
    });
}
