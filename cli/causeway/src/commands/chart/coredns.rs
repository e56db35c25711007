//! Makes CoreDNS answer for the names of ServiceImports.

use anyhow::{Context, Result, ensure};
use cli_support::kubernetes::name;
use cli_support::output::print;
use k8s::{ApiServerOptions, Connection};
use serde_json::{Value, json};

/// The first version with the option `multicluster`. An older one would no longer start.
const SINCE: [u32; 3] = [1, 12, 2];

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Namespace of CoreDNS
    #[arg(long, default_value = "kube-system", value_parser = name)]
    namespace: String,
    /// Name of its Deployment
    #[arg(long, default_value = "coredns", value_parser = name)]
    deployment: String,
    /// Name of the ConfigMap with its Corefile
    #[arg(long, default_value = "coredns", value_parser = name)]
    config_map: String,
    /// Domain of the cluster's Services
    #[arg(long, default_value = "cluster.local", value_parser = domain)]
    cluster_domain: String,
    /// Domain of ServiceImports
    #[arg(long, default_value = "clusterset.local", value_parser = domain)]
    clusterset_domain: String,
    #[command(flatten)]
    api_server: ApiServerOptions,
}

pub(super) async fn configure(args: &Args) -> Result<()> {
    let Args { namespace, deployment, config_map, cluster_domain, clusterset_domain, api_server } = args;
    let connection = Connection::open(api_server).await?;
    let get = async |path: &str| {
        let hint =
            || format!("there is no {path}: see the Helm values clustermesh.mcsapi.corednsAutoConfigure.coredns");
        connection.get(path).await?.with_context(hint)
    };
    let pods = format!("/apis/apps/v1/namespaces/{namespace}/deployments/{deployment}");
    let image = get(&pods).await?["spec"]["template"]["spec"]["containers"][0]["image"].take();
    ensure!(!is_too_old(&image), "nothing was changed: {image} cannot serve ServiceImports; upgrade CoreDNS to 1.12.2");
    let path = format!("/api/v1/namespaces/{namespace}/configmaps/{config_map}");
    let object = get(&path).await?;
    let before = object["data"]["Corefile"].as_str().unwrap_or_default();
    let corefile = with_multicluster(before, cluster_domain, clusterset_domain).with_context(|| {
        format!(
            "the Corefile in {namespace}/{config_map} has no line `kubernetes {cluster_domain}`: add the zone \
             {clusterset_domain} and the option `multicluster {clusterset_domain}` to that plugin yourself"
        )
    })?;
    if corefile != before {
        let metadata = json!({"resourceVersion": object["metadata"]["resourceVersion"]});
        let patch = json!({"metadata": metadata, "data": {"Corefile": corefile, "Corefile.original": before}});
        connection.patch(&path, &patch).await.with_context(|| format!("change {path}"))?;
    }
    // Pods are replaced once for each Corefile, even if an earlier run has ended before this step.
    let annotations = json!({"causeway/corefile-checksum": k8s::short_hash(&corefile)});
    let patch = json!({"spec": {"template": {"metadata": {"annotations": annotations}}}});
    connection.patch(&pods, &patch).await.with_context(|| format!("restart {pods}"))?;
    print(&format!("CoreDNS answers for {clusterset_domain} once its pods are replaced\n"))
}

fn domain(text: &str) -> Result<String, String> {
    let text = text.trim_end_matches('.');
    text.split('.').try_for_each(|label| name(label).map(drop)).map(|()| text.to_owned())
}

/// An image whose tag is no version passes.
fn is_too_old(image: &Value) -> bool {
    let name = image.as_str().unwrap_or_default().split('@').next().unwrap_or_default();
    let tag = name.rsplit_once(':').map_or("", |(_, tag)| tag.trim_start_matches('v'));
    let version: Vec<u32> = tag.split(['.', '-', '_']).map_while(|part| part.parse().ok()).take(3).collect();
    version.len() == 3 && version[..] < SINCE[..]
}

/// `None` if no plugin `kubernetes` serves the cluster's domain.
fn with_multicluster(corefile: &str, cluster: &str, set: &str) -> Option<String> {
    let has = |line: &str, directive: &str, zone: &str| {
        let mut words = line.split('#').next().unwrap_or_default().split_whitespace();
        words.next() == Some(directive) && words.any(|word| word.trim_end_matches('.') == zone)
    };
    if corefile.lines().any(|line| has(line, "multicluster", set)) {
        return Some(corefile.to_owned());
    }
    let change = |line: &str| {
        let code = line.split('#').next().unwrap_or_default().trim_end();
        let indent = &code[..code.len() - code.trim_start().len()];
        let (zones, close) = code.strip_suffix('{').map_or((code, format!("{indent}}}\n")), |it| (it, String::new()));
        let zone = if has(line, "kubernetes", set) { String::new() } else { format!(" {set}") };
        format!("{}{zone} {{\n{indent}    multicluster {set}\n{close}", zones.trim_end())
    };
    let is_ours = |line: &str| has(line, "kubernetes", cluster) && !line.contains('}');
    let lines = corefile.split_inclusive('\n').map(|line| if is_ours(line) { change(line) } else { line.to_owned() });
    Some(lines.collect()).filter(|changed| changed != corefile)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_plugin_gets_the_zone_and_the_option_once() {
        let change = |corefile: &str| with_multicluster(corefile, "cluster.local", "clusterset.local");
        let expected =
            "  kubernetes cluster.local in-addr.arpa clusterset.local {\n      multicluster clusterset.local\n";
        let block = change("  kubernetes cluster.local in-addr.arpa { # ours\n  }\n").unwrap();
        assert_eq!(block, format!("{expected}  }}\n"));
        assert_eq!(change("  kubernetes cluster.local in-addr.arpa\n").unwrap(), block);
        assert_eq!(change(&block).unwrap(), block);
        assert_eq!(change("  # kubernetes cluster.local\n  kubernetes other.local {\n  }\n"), None);
    }

    #[test]
    fn a_coredns_without_the_option_is_known_by_its_tag() {
        for (image, expected) in [
            ("registry.k8s.io/coredns/coredns:v1.12.1", true),
            ("eks/coredns:v1.11.4-eksbuild.2@sha256:00", true),
            ("coredns/coredns:1.12.2", false),
            ("localhost:5000/coredns", false),
        ] {
            assert_eq!(is_too_old(&image.into()), expected, "{image}");
        }
    }
}
