//! Compares the directories of manifests of a cluster's hosts.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use api::{Examination, Finding, Layer, ManifestHashes};

/// Kinds that matter only to one host.
const OF_ONE_HOST: [&str; 3] = ["Pod", "Node", "CiliumNode"];
/// The room for names and hashes in a node's answer.
const MAX_BYTES: usize = 8 << 10;
/// Objects that a finding names.
const NAMED: usize = 5;

/// Reads this node's directory; `None` if the agent has none.
pub(super) fn hashes(directory: &str) -> Option<ManifestHashes> {
    let files = k8s::read_path(Path::new(Some(directory).filter(|directory| !directory.is_empty())?));
    let options = k8s::ParseOptions::new(model::ClusterName::DEFAULT);
    let mut each = BTreeMap::new();
    for document in files.iter().flat_map(|(_, reading)| reading).flat_map(|reading| &reading.documents) {
        if let Some(key) = k8s::parse(document, &options).0.filter(|key| !OF_ONE_HOST.contains(&key.kind)) {
            let mut object = k8s::applied_form(&document.value);
            object.sort_all_objects();
            each.insert(key.to_string(), k8s::short_hash(&object.to_string()));
        }
    }
    let text = format!("{each:?}");
    Some(ManifestHashes { all: k8s::short_hash(&text), each: (text.len() <= MAX_BYTES).then_some(each) })
}

/// For each cluster, the first node of those that have the most common directory. Of equally common ones, the fullest counts.
pub(super) fn most_common(examinations: &[Examination]) -> BTreeMap<&str, &Examination> {
    let mut counts = BTreeMap::new();
    for node in examinations {
        let Some(hashes) = &node.manifests else { continue };
        let size = hashes.each.as_ref().map_or(usize::MAX, BTreeMap::len);
        counts.entry((node.cluster.as_str(), &hashes.all)).or_insert((0, size, node)).0 += 1;
    }
    let mut counts: Vec<_> = counts.into_values().collect();
    counts.sort_by_key(|(nodes, size, _)| (*nodes, *size));
    counts.into_iter().map(|(.., node)| (node.cluster.as_str(), node)).collect()
}

/// How a node's directory differs from that of `other`.
pub(super) fn difference(node: &Examination, other: &Examination) -> Option<Finding> {
    let (own, theirs) =
        node.manifests.as_ref().zip(other.manifests.as_ref()).filter(|(own, theirs)| own.all != theirs.all)?;
    let mut message = format!("the directory of manifests differs from that of {}", other.node);
    if let Some((own, theirs)) = own.each.as_ref().zip(theirs.each.as_ref()) {
        let describe = |name: &String| match (own.get(name), theirs.get(name)) {
            (None, _) => Some(format!("{name} is missing")),
            (_, None) => Some(format!("{name} is extra")),
            (own, theirs) => (own != theirs).then(|| format!("{name} is different")),
        };
        let all: Vec<_> =
            own.keys().chain(theirs.keys()).collect::<BTreeSet<_>>().into_iter().filter_map(describe).collect();
        message += &format!(": {}", all[..all.len().min(NAMED)].join(", "));
        if all.len() > NAMED {
            message += &format!(", and {} more", all.len() - NAMED);
        }
    }
    let fix = "causeway apply -f DIRECTORY    # gives all hosts the same objects; then remove the files";
    Some(super::warning(Layer::Manifests, &node.cluster, message, fix))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(name: &str, text: &str) -> Examination {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join(format!("{name}.yaml")), text).unwrap();
        Examination {
            node: name.to_owned(),
            manifests: hashes(folder.path().to_str().unwrap()),
            ..Examination::default()
        }
    }

    fn said(nodes: &[Examination]) -> Vec<String> {
        let common = most_common(nodes)[""];
        nodes.iter().filter_map(|node| Some(format!("{}: {}", node.node, difference(node, common)?.message))).collect()
    }

    #[test]
    fn objects_are_compared_whatever_their_files_and_layout() {
        let service = |name: &str, port: u16| {
            format!(
                "---\n{{apiVersion: v1, kind: Service, metadata: {{name: {name}}}, spec: {{ports: [{{port: {port}}}]}}}}\n"
            )
        };
        let same = "kind: Service\napiVersion: v1\nspec: {ports: [{port: 80}]}\nmetadata: {namespace: default, name: web}\n\
                    ---\n{apiVersion: v1, kind: Pod, metadata: {name: mine}}";
        let nodes = [
            node("a", &service("web", 80)),
            node("b", same),
            node("c", &(service("web", 81) + &service("db", 5))),
            node("d", ""),
        ];
        let expected = [
            "c: the directory of manifests differs from that of a: Service default/db is extra, Service default/web is different",
            "d: the directory of manifests differs from that of a: Service default/web is missing",
        ];
        assert_eq!(said(&nodes), expected);
        let many = |port| (0..500).map(|n| service(&format!("s{n}"), port)).collect::<String>();
        let nodes = [node("a", &many(80)), node("b", &many(80)), node("c", &many(81))];
        assert_eq!(said(&nodes), ["c: the directory of manifests differs from that of a"]);
    }
}
