//! Sums up what several pods say of their remote clusters, in the form of Cilium's CLI.

use std::collections::BTreeMap;

use anyhow::Result;
use api::RemoteCluster;
use cli_support::output::visible;
use serde::Serialize;

/// What one pod says.
pub(super) struct Answer {
    pub(super) clusters: Vec<RemoteCluster>,
    pub(super) global_services: usize,
}

#[derive(Debug, Default, Serialize)]
pub(super) struct Connectivity {
    global_services: Spread,
    /// To how many clusters a pod is connected.
    connected: Spread,
    clusters: BTreeMap<String, Counts>,
    total: usize,
    pub(super) not_ready: usize,
    /// By pod and cluster.
    errors: BTreeMap<String, BTreeMap<String, Errors>>,
}

#[derive(Debug, Default, Serialize)]
struct Spread {
    min: usize,
    avg: f64,
    max: usize,
}

/// How many pods know a cluster, and how many are connected to it.
#[derive(Debug, Default, Clone, Copy, Serialize)]
struct Counts {
    configured: usize,
    connected: usize,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Errors {
    errors: Vec<String>,
}

// === impl Connectivity ===

impl Connectivity {
    /// Sums up the answers of pods that should each read the `expected` clusters.
    pub(super) fn of(expected: &[String], answers: Vec<(String, Result<Answer>)>) -> Self {
        let clusters = expected.iter().map(|name| (name.clone(), Counts::default())).collect();
        let mut all = Self { clusters, total: answers.len(), ..Self::default() };
        let (mut connected, mut services) = (Vec::new(), Vec::new());
        for (pod, answer) in answers {
            let absent =
                answer.as_ref().map_or_else(|error| format!("{error:#}"), |_| "it is not configured there yet".into());
            let mut errors: BTreeMap<String, String> =
                expected.iter().map(|name| (name.clone(), absent.clone())).collect();
            let clusters = answer.iter().flat_map(|answer| &answer.clusters);
            for cluster in clusters.clone() {
                let counts = all.clusters.entry(cluster.name.clone()).or_default();
                counts.configured += 1;
                counts.connected += usize::from(cluster.ready);
                errors.remove(&cluster.name);
                errors.extend((!cluster.ready).then(|| (cluster.name.clone(), cluster.status.clone())));
            }
            connected.push(clusters.filter(|cluster| cluster.ready).count());
            services.extend(answer.as_ref().map(|answer| answer.global_services));
            all.not_ready += usize::from(answer.is_err() || !errors.is_empty());
            if !errors.is_empty() {
                all.errors
                    .insert(pod, errors.into_iter().map(|(name, why)| (name, Errors { errors: vec![why] })).collect());
            }
        }
        Self { connected: Spread::of(&connected), global_services: Spread::of(&services), ..all }
    }

    /// The same for mirrors. One of them works, and the others stand by without any connection.
    pub(super) fn of_mirrors(expected: &[String], mut answers: Vec<(String, Result<Answer>)>) -> Self {
        let stands_by = |answer: &Result<Answer>| answer.as_ref().is_ok_and(|answer| answer.clusters.is_empty());
        if answers.iter().any(|(_, answer)| answer.is_ok() && !stands_by(answer)) {
            answers.retain(|(_, answer)| !stands_by(answer));
        }
        Self::of(expected, answers)
    }

    /// The summary of the agents, with that of the mirrors.
    pub(super) fn text(&self, mirrors: Option<&Self>, cluster_flags: &str) -> String {
        let heads = [self.head("nodes"), mirrors.and_then(|mirrors| mirrors.head("KVStoreMesh replicas"))];
        let mut lines: Vec<String> = heads.into_iter().flatten().collect();
        lines.push(
            if self.clusters.is_empty() { "🔌 No cluster connected" } else { "\n🔌 Cluster Connections:" }.to_owned(),
        );
        for name in self.clusters.keys() {
            let mirrored =
                mirrors.map(|mirrors| format!(" - KVStoreMesh: {}", mirrors.counts(name))).unwrap_or_default();
            lines.push(visible(&format!("  - {name}: {}{mirrored}", self.counts(name))));
        }
        lines.push(format!("\n🔀 Global services: [ {} ]", self.global_services));
        let errors: Vec<_> = mirrors.into_iter().chain([self]).flat_map(|all| &all.errors).collect();
        if !errors.is_empty() {
            lines.push(format!("\n❌ {} Errors:", errors.len()));
            for (pod, (name, Errors { errors })) in
                errors.iter().flat_map(|(pod, all)| all.iter().map(move |one| (pod, one)))
            {
                lines.push(visible(&format!("  ❌ {pod} is not connected to cluster {name}: {}", errors.join("; "))));
            }
            lines.push(format!(
                "     💡 `causeway clustermesh troubleshoot {cluster_flags}` shows where a connection fails"
            ));
        }
        lines.join("\n") + "\n"
    }

    fn head(&self, what: &str) -> Option<String> {
        let Self { not_ready, total, connected, .. } = self;
        match not_ready {
            0 if self.clusters.is_empty() => None,
            0 => Some(format!("✅ All {total} {what} are connected to all clusters [{connected}]")),
            _ => Some(format!("⚠️  {not_ready}/{total} {what} are not connected to all clusters [{connected}]")),
        }
    }

    fn counts(&self, cluster: &str) -> String {
        let Counts { configured, connected } = self.clusters.get(cluster).copied().unwrap_or_default();
        format!("{configured}/{0} configured, {connected}/{0} connected", self.total)
    }
}

// === impl Spread ===

impl Spread {
    fn of(counts: &[usize]) -> Self {
        let (Some(&min), Some(&max)) = (counts.iter().min(), counts.iter().max()) else { return Self::default() };
        Self { min, avg: counts.iter().sum::<usize>() as f64 / counts.len() as f64, max }
    }
}

impl std::fmt::Display for Spread {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "min:{} / avg:{:.1} / max:{}", self.min, self.avg, self.max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(pod: &str, west: Option<bool>) -> (String, Result<Answer>) {
        let cluster =
            |ready| RemoteCluster { name: "west".into(), ready, status: "refused".into(), ..Default::default() };
        (pod.to_owned(), Ok(Answer { clusters: west.map(cluster).into_iter().collect(), global_services: 4 }))
    }

    #[test]
    fn every_pod_that_lacks_a_cluster_is_counted_and_named() {
        let expected = ["west".to_owned()];
        let gone = ("d".to_owned(), Err(anyhow::anyhow!("no answer")));
        let agents = Connectivity::of(
            &expected,
            vec![answer("a", Some(true)), answer("b", Some(false)), answer("c", None), gone],
        );
        let mirrors = Connectivity::of_mirrors(&expected, vec![answer("leader", Some(true)), answer("standby", None)]);
        let text = "⚠️  3/4 nodes are not connected to all clusters [min:0 / avg:0.2 / max:1]
✅ All 1 KVStoreMesh replicas are connected to all clusters [min:1 / avg:1.0 / max:1]

🔌 Cluster Connections:
  - west: 2/4 configured, 1/4 connected - KVStoreMesh: 1/1 configured, 1/1 connected

🔀 Global services: [ min:4 / avg:4.0 / max:4 ]

❌ 3 Errors:
  ❌ b is not connected to cluster west: refused
  ❌ c is not connected to cluster west: it is not configured there yet
  ❌ d is not connected to cluster west: no answer
     💡 `causeway clustermesh troubleshoot --context east -n mesh` shows where a connection fails
";
        assert_eq!(agents.text(Some(&mirrors), "--context east -n mesh"), text);
        assert_eq!(Connectivity::of_mirrors(&expected, vec![answer("alone", None)]).not_ready, 1);
    }
}
