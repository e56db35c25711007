//! The kinds of clusters and installations that are tried.

/// One cluster with one installation.
pub(super) struct Variant {
    pub(super) name: &'static str,
    /// The mode of kube-proxy; `None` leaves it out.
    pub(super) proxy: Option<&'static str>,
    pub(super) families: &'static [Family],
    /// `helm template | kubectl apply` in place of `helm install`.
    pub(super) is_templated: bool,
    /// Helm values, as `--set` takes them.
    pub(super) values: &'static [&'static str],
    tests: Tests,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Family {
    V4,
    V6,
}

/// Which of Kubernetes' tests run.
#[derive(PartialEq)]
enum Tests {
    None,
    Conformance,
    /// With `--long`.
    Others,
    /// Those of the Multi-Cluster Services API, on two clusters.
    Mesh,
}

const ORDINARY: Variant = Variant {
    name: "kube-proxy",
    proxy: Some("iptables"),
    families: &[Family::V4],
    is_templated: false,
    values: &[],
    tests: Tests::None,
};
const REPLACEMENT: &str = "kubeProxyReplacement=true,k8sServiceHost=auto";

pub(super) const VARIANTS: [Variant; 8] = [
    Variant { tests: Tests::Conformance, ..ORDINARY },
    Variant { name: "replacement", proxy: None, values: &[REPLACEMENT], tests: Tests::Conformance, ..ORDINARY },
    Variant { name: "template", is_templated: true, ..ORDINARY },
    Variant { name: "nftables", proxy: Some("nftables"), ..ORDINARY },
    Variant { name: "ipv6-first", families: &[Family::V6, Family::V4], values: &["ipv6.enabled=true"], ..ORDINARY },
    Variant {
        name: "ipv6-only",
        families: &[Family::V6],
        values: &["ipv6.enabled=true,ipv4.enabled=false"],
        ..ORDINARY
    },
    Variant {
        name: "mesh",
        values: &["clustermesh.mcsapi.enabled=true,clustermesh.mcsapi.corednsAutoConfigure.enabled=true"],
        tests: Tests::Mesh,
        ..ORDINARY
    },
    Variant {
        name: "everything",
        proxy: None,
        families: &[Family::V4, Family::V6],
        values: &[
            REPLACEMENT,
            "ipv6.enabled=true,l2announcements.enabled=true,loadBalancer.serviceTopology=true",
            "kubeProxyReplacementHealthzBindAddr=0.0.0.0:10256",
        ],
        tests: Tests::Others,
        ..ORDINARY
    },
];

impl Variant {
    /// Whether it runs the test of this name.
    pub(super) fn runs(&self, test: &str, is_long: bool) -> bool {
        match test.contains("[Conformance]") {
            true => self.tests == Tests::Conformance,
            false => self.tests == Tests::Others && is_long,
        }
    }

    pub(super) fn is_mesh(&self) -> bool {
        self.tests == Tests::Mesh
    }

    pub(super) fn announces_load_balancers(&self) -> bool {
        self.tests == Tests::Others
    }

    /// One text for each of its families, separated by commas.
    pub(super) fn by_family(&self, ipv4: impl ToString, ipv6: impl ToString) -> String {
        let text = |family: &Family| if *family == Family::V4 { ipv4.to_string() } else { ipv6.to_string() };
        self.families.iter().map(text).collect::<Vec<_>>().join(",")
    }
}
