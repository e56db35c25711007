//! Our list of Cilium's annotations, labels and fields is complete.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;
use std::{fs, io};

use serde_json::Value;

const LIST: &str = include_str!("../../../state/k8s/src/objects/cilium_keys.txt");
const DEFINITIONS: [&str; 2] = ["ciliumnetworkpolicies", "ciliumclusterwidenetworkpolicies"];
/// Cilium's copies of Kubernetes' types have only the fields that it reads.
const TYPES: [&str; 8] = [
    "ServiceSpec",
    "ServicePort",
    "LoadBalancerIngress",
    "PodSpec",
    "Container",
    "ContainerPort",
    "NodeSpec",
    "NodeStatus",
];

#[test]
fn each_key_of_cilium_has_a_class() {
    let mut go = Command::new("go");
    go.args(["mod", "download", "-json", "github.com/cilium/cilium"]);
    let Ok(found) = go.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/interop/cilium-kvstore")).output() else {
        return println!("SKIP keys: it needs Go");
    };
    let module: Value = serde_json::from_slice(&found.stdout).unwrap();
    let root = Path::new(module["Dir"].as_str().unwrap());
    let read = |path: &str| fs::read_to_string(root.join("pkg").join(path)).unwrap();

    let is_whole = |key: &String| (key.contains('/') || key.starts_with("io.cilium.")) && !key.ends_with('.');
    let annotations = read("annotation/k8s.go");
    let mut theirs: BTreeSet<String> = keys(&annotations).filter(is_whole).collect();
    theirs.extend(keys(&read("datapath/linux/bandwidth/bandwidth.go")).filter(|key| key.contains("cilium.io/")));
    for source in ["pkg", "operator"].iter().flat_map(|folder| sources(&root.join(folder)).unwrap()) {
        if source.contains("Prefix + \"") && source.contains("cilium/pkg/annotation\"") {
            let beside_prefixes = format!("{annotations}{}", source.replace("annotation.", ""));
            theirs.extend(keys(&beside_prefixes).filter(|key| key.contains("cilium") && is_whole(key)));
        }
        let read_labels = source.split(".Labels[\"").skip(1).filter_map(|rest| rest.split('"').next());
        theirs.extend(read_labels.filter(|label| label.contains("cilium")).map(|label| format!("label:{label}")));
    }
    let types = read("k8s/slim/k8s/api/core/v1/types.go");
    for name in TYPES {
        theirs.extend(fields_of(&types, name).unwrap().map(|field| format!("core:{name}.{field}")));
    }
    let labels = keys(&read("k8s/apis/cilium.io/const.go")).filter(|key| key != "io.cilium.k8s" && !key.ends_with('.'));
    theirs.extend(labels.map(|label| format!("label:{label}")));
    for name in DEFINITIONS {
        let definition: Value =
            serde_saphyr::from_str(&read(&format!("k8s/apis/cilium.io/client/crds/v2/{name}.yaml"))).unwrap();
        add_fields(
            &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"],
            "spec",
            &mut theirs,
        );
    }

    let mut ours = BTreeSet::new();
    for row in LIST.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let words: Vec<&str> = row.split(' ').collect();
        assert!(matches!(words[1..], ["served" | "idle" | "closed"] | ["missing", _, ..]), "{row}");
        ours.insert(words[0].to_owned());
    }
    assert_eq!(Vec::from_iter(ours.symmetric_difference(&theirs)), [""; 0]);
}

/// The texts of the files of Go below a folder, except for tests.
fn sources(folder: &Path) -> io::Result<Vec<String>> {
    let mut texts = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        let name = path.to_string_lossy();
        if path.is_dir() {
            texts.extend(sources(&path)?);
        } else if name.ends_with(".go") && !name.ends_with("_test.go") {
            texts.push(fs::read_to_string(&path)?);
        }
    }
    Ok(texts)
}

/// The names in JSON of a type's fields.
fn fields_of<'a>(source: &'a str, name: &str) -> Option<impl Iterator<Item = &'a str> + use<'a>> {
    let (_, rest) = source.split_once(&format!("\ntype {name} struct"))?;
    let (body, _) = rest.split_once("\n}")?;
    Some(body.split("json:\"").skip(1).filter_map(|tag| tag.split([',', '"']).next()))
}

/// The values of the constants `NAME = "TEXT"` and `NAME = EARLIER + "TEXT"`.
fn keys(source: &str) -> impl Iterator<Item = String> + use<> {
    let mut constants: BTreeMap<&str, String> = BTreeMap::new();
    let code = source.lines().filter(|line| !line.trim_start().starts_with("//"));
    for (name, expression) in code.filter_map(|line| line.split_once(" = ")) {
        let part = |text: &str| match text.strip_prefix('"') {
            Some(quoted) => quoted.strip_suffix('"').map(str::to_owned),
            None => constants.get(text).cloned(),
        };
        let value: Option<String> = expression.split(" + ").map(part).collect();
        constants.extend(value.map(|value| (name.trim(), value)));
    }
    constants.into_values().collect::<Vec<_>>().into_iter()
}

/// The fields of selectors are Kubernetes' own.
fn add_fields(schema: &Value, parent: &str, all: &mut BTreeSet<String>) {
    let properties = schema.get("items").unwrap_or(schema)["properties"].as_object().into_iter().flatten();
    for (name, inner) in properties.filter(|(name, _)| !["matchLabels", "matchExpressions"].contains(&name.as_str())) {
        all.insert(format!("field:{parent}.{name}"));
        add_fields(inner, name, all);
    }
}
