//! An installation keeps the defaults of its release.

use serde_json::{Value, json};

use super::{MESH, Objects, render, with_helm};

const POOL: &str = "ipam.operator.autoCreateCiliumPodIPPools.default.ipv4";

/// What the defaults decide on.
fn traits(values: &str) -> Value {
    let objects = Objects::of(values);
    let has = |kind, name| !objects.get(kind, name).is_null();
    json!({
        "defaults": objects.option("defaults-of"),
        "envoy": has("DaemonSet", "causeway-envoy"),
        "hubble": objects.option("enable-hubble") == "true",
        "exclusive": objects.option("cni-exclusive") == "true",
        "cleans": has("DaemonSet", "causeway-uninstall"),
        "one member": objects.container("placer")["args"].to_string().contains("--members=1"),
        "job": has("CronJob", "causeway-certificates"),
    })
}

#[test]
fn each_release_has_its_own_and_a_given_value_wins() {
    with_helm(|| {
        let expected = |defaults, is_0_2: bool, job| {
            json!({
                "defaults": defaults, "envoy": !is_0_2, "hubble": !is_0_2, "exclusive": !is_0_2, "cleans": is_0_2,
                "one member": is_0_2, "job": job,
            })
        };
        assert_eq!(traits("defaultsOf=0.2.0"), expected("0.2.0", true, false));
        assert_eq!(traits("cluster.id=0"), expected("0.3.0", false, false), "nothing tells");
        assert_eq!(traits("defaultsOf=0.4.0"), expected("0.4.0", false, true));
        let given = "defaultsOf=0.2.0,ingressController.enabled=true,hubble.relay.enabled=true,cni.exclusive=true,\
                     cni.uninstall=false,store.members=3,store.tls.method=cronJob";
        assert_eq!(traits(given), expected("0.2.0", false, true));
        assert!(render(&["--set", "defaultsOf=0.5"]).unwrap_err().to_string().contains("defaultsOf"));
    });
}

#[test]
fn with_those_of_0_2_no_listener_opens_on_ipv6() {
    with_helm(|| {
        for (defaults, host) in [("0.2.0", "0.0.0.0"), ("0.3.0", "[::]")] {
            let rendered =
                render(&["--set", &format!("defaultsOf={defaults},{MESH},prometheus.enabled=true")]).unwrap();
            assert!(rendered.contains(&format!("--listen-client-urls=https://{host}:32379")), "{defaults}");
            assert!(rendered.contains(&format!("--listen-metrics-urls=http://{host}:12381")), "{defaults}");
        }
    });
}

/// Argo CD applied new authorities with each rendering.
#[test]
fn with_the_newest_each_rendering_is_the_same() {
    with_helm(|| {
        let values =
            format!("defaultsOf={},{MESH},hubble.relay.enabled=true,hubble.ui.enabled=true", env!("CARGO_PKG_VERSION"));
        assert!(Objects::of(&values).0 == Objects::of(&values).0);
    });
}

#[test]
fn values_that_0_2_did_not_read_neither_stop_its_upgrade_nor_change_its_range() {
    with_helm(|| {
        let values = format!(
            "defaultsOf=0.2.0,cluster.name=a,cluster.id=100,image.useDigest=true,ipv4.enabled=false,\
             securityContext.capabilities.ciliumAgent={{NET_ADMIN,NET_RAW,BPF}},k8s.apiServerURLs=192.0.2.1:6443,\
             clustermesh.mcsapi.corednsAutoConfigure.enabled=true,bpf.lbSourceRangeAllTypes=true,\
             {POOL}.cidrs={{10.10.0.0/16}},{POOL}.maskSize=27"
        );
        for mode in ["cluster-pool", "multi-pool"] {
            let rendered = render(&["--set", &format!("{values},ipam.mode={mode}")]).unwrap();
            assert!(rendered.contains(r#"cluster-pool-ipv4-cidr: "10.100.0.0/16""#) && !rendered.contains("10.10.0.0"));
            let notes = rendered.split_once("NOTES:").unwrap().1;
            for named in [
                "useDigest",
                "ipv4.enabled",
                "ciliumAgent",
                "apiServerURLs",
                "corednsAuto",
                "Pools.default",
                "NOT PROTECTED",
            ] {
                assert!(notes.contains(named), "{named}: {notes}");
            }
        }
    });
}
