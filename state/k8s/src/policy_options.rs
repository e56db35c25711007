//! The options that decide which policies are in force. The operator has them too, for the status that it writes.

/// Which policies are in force.
#[derive(Debug, Clone, Copy, clap::Args)]
pub struct PolicyOptions {
    /// What becomes of a policy with parts that cannot be enforced, such as rules for Kafka
    #[arg(long, default_value = "closed")]
    pub policy_on_unsupported: OnUnsupported,
    /// Enforce Kubernetes NetworkPolicies; turn it off if another program does
    #[arg(long, default_value_t = true, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub enable_k8s_networkpolicy: bool,
    /// Let Envoy enforce rules for HTTP and TLS; without it their ports allow nothing
    #[arg(long, default_value_t = true, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub enable_l7_proxy: bool,
    /// Let agents prove the identities of their pods to each other; without it, rules that require that allow nothing
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub mesh_auth_mutual_enabled: bool,
}

/// `--policy-on-unsupported`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum OnUnsupported {
    /// The policy is in force, and the parts that cannot be enforced allow nothing
    Closed,
    /// The whole policy is refused, which may leave its pods open
    Open,
}

impl Default for PolicyOptions {
    fn default() -> Self {
        Self {
            policy_on_unsupported: OnUnsupported::Closed,
            enable_k8s_networkpolicy: true,
            enable_l7_proxy: true,
            mesh_auth_mutual_enabled: false,
        }
    }
}
