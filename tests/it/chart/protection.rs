//! Values that promise protection take effect, or fail the rendering.

use serde_json::json;

use super::{MESH, Objects, with_helm};

const SERVICE: &str = "clustermesh.apiserver.service";

/// `encryption.enabled=true` installed, and encrypted nothing.
#[test]
fn protection_that_would_be_missing_fails_the_rendering_unless_it_is_waived() {
    with_helm(|| {
        let asked = [
            "authentication.mutual.spire.enabled=true",
            "bpf.lbSourceRangeAllTypes=true",
            "clustermesh.apiserver.service.loadBalancerSourceRanges={192.0.2.0/24}",
            "enableNonDefaultDenyPolicies=false",
            "encryption.enabled=true",
            "etcd.ssl=true",
            "extraConfig.enable-ztunnel=true",
            "k8sClusterNetworkPolicy.enabled=true",
            "operator.prometheus.tls.enabled=true",
        ];
        let values = format!(
            "{MESH},{},encryption.type=ztunnel,hubble.tls.enabled=false,etcd.enabled=true,etcd.endpoints={{http://192.0.2.1:2379}}",
            asked.join(",")
        );
        let names = asked.map(|value| value.split_once('=').unwrap().0);
        let waiver = format!("waive={{{}}}", names.join(","));
        let error = Objects::try_of(&["--set", &values]).err().unwrap().to_string();
        assert!(error.contains("is NOT encrypted") && error.contains(&waiver), "{error}");

        let all_but_one = waiver.replace("encryption.enabled,", "");
        let error = Objects::try_of(&["--set", &values, "--set", &all_but_one]).err().unwrap().to_string();
        assert_eq!(error.matches("has no effect").count(), 1, "{error}");

        let waived = Objects::of(&format!("{values},{waiver}"));
        assert_eq!(waived.option("enable-ztunnel"), "true", "agents raise no alarm");
    });
}

/// `eni.enabled=true` installed an overlay, without a word.
#[test]
fn values_for_a_clouds_addresses_fail_a_new_installation() {
    with_helm(|| {
        let of_clouds = ["eni.enabled=true", "azure.enabled=true", "gke.enabled=true", "extraConfig.ipam=eni"];
        for value in of_clouds.into_iter().chain(["cni.chainingMode=aws-cni", "cni.chainingTarget=aws-cni"]) {
            let name = value.split_once('=').unwrap().0;
            let new = format!("defaultsOf=0.4.0,{value}");
            let error = Objects::try_of(&["--set", &new]).err().unwrap().to_string();
            assert!(error.contains(&format!("waive={{{name}}}")), "{error}");
            Objects::of(&format!("{new},waive={{{name}}}"));
            let notes = super::render(&["--set", &format!("defaultsOf=0.3.0,{value}")]).unwrap();
            assert!(notes.split_once("NOTES:").unwrap().1.contains(name), "{name}");
        }
    });
}

#[test]
fn encryption_reaches_the_agents() {
    with_helm(|| {
        let wireguard = Objects::of(
            "encryption.enabled=true,encryption.type=wireguard,encryption.nodeEncryption=true,encryption.clearClusters={a,b},\
             encryption.strictMode.enabled=true,encryption.strictMode.cidr=10.0.0.0/8,k8sServiceHost=192.0.2.1,k8sServicePort=443",
        );
        for (option, value) in [
            ("enable-wireguard", "true"),
            ("encryption-clear-clusters", "a,b"),
            ("enable-encryption-strict-mode-egress", "true"),
            ("encryption-strict-egress-cidr", "10.0.0.0/8"),
            ("node-encryption-mesh-ports", "32379"),
            ("node-encryption-clear-ports", "2379,2380,6443,12379,12380,443"),
        ] {
            assert_eq!(wireguard.option(option), value);
        }
        let fallback = "encryption.enabled=true,encryption.type=wireguard,encryption.wireguard.userspaceFallback=true";
        assert_eq!(Objects::of(fallback).option("wireguard-program"), "none");
        assert_eq!(Objects::of("encryption.enabled=true").option("ipsec-key-file"), "/etc/ipsec/keys");
        let error =
            Objects::try_of(&["--set", "encryption.enabled=true,encryption.nodeEncryption=true"]).err().unwrap();
        assert!(error.to_string().contains("needs encryption.type=wireguard"), "{error}");
    });
}

/// The Service was open to all, at another address than peers had.
#[test]
fn the_service_of_the_mesh_has_its_address_and_its_source_ranges() {
    with_helm(|| {
        let objects = Objects::of(&format!(
            "{MESH},{SERVICE}.type=LoadBalancer,{SERVICE}.loadBalancerIP=192.0.2.7,{SERVICE}.nodePort=null,\
             {SERVICE}.loadBalancerSourceRanges={{198.51.100.0/24}},{SERVICE}.loadBalancerClass=inner,\
             {SERVICE}.externalTrafficPolicy=Local"
        ));
        let expected = json!({
            "type": "LoadBalancer", "loadBalancerIP": "192.0.2.7", "loadBalancerSourceRanges": ["198.51.100.0/24"],
            "loadBalancerClass": "inner", "externalTrafficPolicy": "Local", "internalTrafficPolicy": "Cluster",
            "selector": {"k8s-app": "clustermesh-apiserver"}, "ports": [{"port": 2379, "targetPort": 32379}],
        });
        assert_eq!(objects.get("Service", "clustermesh-apiserver")["spec"], expected);
    });
}

#[test]
fn authentication_reaches_the_agents() {
    with_helm(|| {
        let objects = Objects::of("authentication.mutual.spire.enabled=true,authentication.mutual.port=4251");
        assert_eq!(objects.option("mesh-auth-mutual-enabled"), "true");
        assert_eq!(objects.option("mesh-auth-mutual-listener-port"), "4251");
    });
}

/// A kubelet may read every Secret that one of its pods mounts, whole.
#[test]
fn only_members_get_the_keys_of_the_store() {
    with_helm(|| {
        let holders = |objects: &Objects| {
            let has_key =
                |pod: &str| ["root-cert", "ca\""].iter().any(|it| pod.contains(&format!("causeway-store-{it}")));
            let all = objects.0.iter().filter(|object| has_key(&object["spec"]["template"].to_string()));
            Vec::from_iter(all.map(|object| object["metadata"]["name"].clone()))
        };
        let objects = Objects::of(&format!("defaultsOf=0.4.0,{}", MESH));
        assert_eq!(holders(&objects), ["causeway-store"]);
        for name in ["causeway-store", "causeway-certificates"] {
            let selector = &objects.get("Deployment", name)["spec"]["template"]["spec"]["nodeSelector"];
            assert_eq!(selector["causeway/store"], "true", "{name}");
        }
        let volumes = objects.get("Deployment", "causeway-store")["spec"]["template"]["spec"]["volumes"].to_string();
        assert!(volumes.contains(r#"{"key":"revoked-users","path":"ca.revoked"}"#), "{volumes}");
        assert!(holders(&Objects::of("defaultsOf=0.3.0")).contains(&"causeway-store-placer".into()));
        let error = Objects::try_of(&["--set", "defaultsOf=0.3.0,store.users.revokedNodes={a}"]).err().unwrap();
        assert!(error.to_string().contains("needs store.users.perNode=true"), "{error}");
    });
}
