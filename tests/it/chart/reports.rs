//! What users of Cilium's chart have reported, tried on ours.

use super::{Objects, with_helm};

/// cilium/cilium#33841: `helm upgrade --reuse-values` lacks the defaults of a newer chart, as these nulls do.
#[test]
fn sections_that_an_earlier_chart_did_not_have_get_their_defaults() {
    with_helm(|| {
        let sections = "securityContext,k8s,k8sServiceHostRef,hostPort,ipv4,waive,cgroup.autoMount,bpf.autoMount,cni.exclusive,\
                        commonLabels,operator.dashboards,clustermesh.mcsapi,ipam.operator.autoCreateCiliumPodIPPools,";
        let (absent, usual) = (Objects::of(&sections.replace(',', "=null,")), Objects::of("debug.enabled=false"));
        for (kind, name) in [("DaemonSet", "causeway"), ("ConfigMap", "causeway-config")] {
            assert_eq!(absent.get(kind, name), usual.get(kind, name));
        }
    });
}

/// cilium/cilium#20511 and kubernetes-sigs/kubespray#12534.
#[test]
fn namespace_labels_and_digest_can_be_chosen() {
    with_helm(|| {
        let objects = Objects::of(
            "namespaceOverride=network,commonLabels.team=net,image.repository=registry.example/causeway,\
             image.useDigest=true,image.digest=sha256:0123,envoy.image.useDigest=true,envoy.image.digest=sha256:0123",
        );
        let elsewhere: Vec<_> = objects.0.iter().filter(|object| object.to_string().contains("kube-system")).collect();
        assert!(elsewhere.is_empty(), "{elsewhere:?}");
        assert_eq!(objects.get("DaemonSet", "causeway")["metadata"]["labels"]["team"], "net");
        assert!(
            objects.containers().all(|it| it["image"].as_str().is_some_and(|image| image.ends_with("@sha256:0123")))
        );
    });
}

/// cilium/cilium#35094 and #16552 (Argo CD has no cluster to ask), and siderolabs/talos#8305 (all values are strings).
#[test]
fn values_of_guides_render_without_a_cluster() {
    with_helm(|| {
        let objects = Objects::of("k8sServiceHost=auto,operator.prometheus.serviceMonitor.enabled=true");
        assert!(objects.container("operator")["env"].is_null(), "kube-proxy leads to the API server");
        assert!(!objects.get("PodMonitor", "causeway").is_null());
        let strings = "kubeProxyReplacement=true,cgroup.autoMount.enabled=false,cgroup.hostRoot=/run/groups,\
                       k8sServiceHost=localhost,k8sServicePort=7445";
        let objects = Objects::try_of(&["--set-string", strings]).unwrap();
        assert_eq!(objects.option("kube-proxy-replacement"), "true");
        assert!(objects.container("mount-cgroup").is_null());
    });
}

/// cilium/cilium#23838 (the plugins' directory belongs to another user) and #34068 (SELinux).
#[test]
fn containers_may_write_to_the_directories_of_the_host() {
    with_helm(|| {
        let objects = Objects::of("debug.enabled=false");
        for name in ["install-cni", "agent"] {
            let security = &objects.container(name)["securityContext"];
            assert!(security["capabilities"]["add"].to_string().contains("DAC_OVERRIDE"), "{name}");
            assert_eq!(security["seLinuxOptions"]["type"], "spc_t", "{name}");
        }
    });
}
