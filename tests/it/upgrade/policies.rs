//! An earlier release and today's read the same policies. One that only one of them refuses would open its pods on the way.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::Binaries;

use super::release::{Release, V0_2, V0_3};

/// Policies that have nearly every field.
const POLICIES: &str = include_str!("policies.yaml");
/// Too large a pattern for 0.2.0. `prepare-downgrade` names such policies.
const LARGE_PATTERN: &str = r"\d{1,255}";

struct Variant {
    /// The path of the changed value, and what it has become.
    change: String,
    value: Value,
}

#[test]
#[ignore = "needs --long: it builds releases 0.2.0 and 0.3.0"]
fn releases_refuse_the_same_policies() -> Result<()> {
    let policies: Vec<Value> = serde_saphyr::from_multiple(POLICIES)?;
    for (release, policy) in [V0_2, V0_3].into_iter().flat_map(|release| policies.iter().map(move |it| (release, it))) {
        compare(release, policy).with_context(|| format!("{} with release {}", policy["kind"], release.version))?;
    }
    Ok(())
}

fn compare(release: Release, policy: &Value) -> Result<()> {
    let mut specs = vec![Variant { change: "none".to_owned(), value: policy["spec"].clone() }];
    specs.extend(variants(&policy["spec"]));
    let document = |(index, spec): (usize, &Variant)| {
        let mut policy = policy.clone();
        policy["metadata"]["name"] = json!(format!("p{index}"));
        policy["spec"] = spec.value.clone();
        format!("---\n{policy}\n")
    };
    let file = tempfile::NamedTempFile::with_suffix(".yaml")?;
    std::fs::write(&file, specs.iter().enumerate().map(document).collect::<String>())?;
    let then = refused(&release.folder()?.join("causeway"), &[], file.path())?;
    let now = refused(&Binaries::beside_us()?.causeway, &["--defaults-of", release.version], file.path())?;
    ensure!(!then.contains(&0) && !then.is_empty(), "the policy itself must be valid, and some variants must not");
    let is_announced = |change: &str| release == V0_2 && change.contains(".http[") && change.ends_with(LARGE_PATTERN);
    let opened_going_up = now.difference(&then).map(|index| &specs[*index].change);
    let opened_going_back = then.difference(&now).map(|index| &specs[*index].change);
    let opened: Vec<_> = opened_going_up.chain(opened_going_back.filter(|change| !is_announced(change))).collect();
    ensure!(opened.is_empty(), "only one of the two refuses these changes: {opened:#?}");
    Ok(())
}

/// The positions of the policies that this binary refuses.
fn refused(causeway: &Path, flags: &[&str], file: &Path) -> Result<BTreeSet<usize>> {
    let output = Command::new(causeway).args(["policy", "validate", "-o", "json"]).args(flags).arg(file).output()?;
    let states: Vec<Value> =
        serde_json::from_slice(&output.stdout).with_context(|| String::from_utf8_lossy(&output.stderr).into_owned())?;
    Ok(states.iter().enumerate().filter(|(_, object)| object["state"] == "refused").map(|(index, _)| index).collect())
}

/// The value with one part of it replaced or added, in every way.
fn variants(value: &Value) -> Vec<Variant> {
    let long = "a".repeat(300);
    let wrong =
        json!([null, "", "A b/", "*", "k8s:a", "reserved:host", "0", 0, 70_000, true, [], {}, long, LARGE_PATTERN]);
    let replaced = |other: &Value| {
        let text = other.as_str().map_or_else(|| other.to_string(), str::to_owned);
        Variant { change: format!(" = {text}"), value: other.clone() }
    };
    let mut found: Vec<Variant> = wrong.as_array().into_iter().flatten().map(replaced).collect();
    for (name, field) in value.as_object().into_iter().flatten() {
        for Variant { change, value: field } in variants(field) {
            let mut value = value.clone();
            value[name] = field;
            found.push(Variant { change: format!(".{name}{change}"), value });
        }
    }
    for (index, item) in value.as_array().into_iter().flatten().enumerate() {
        for Variant { change, value: item } in variants(item) {
            let mut value = value.clone();
            value[index] = item;
            found.push(Variant { change: format!("[{index}]{change}"), value });
        }
    }
    if value.is_object() {
        let mut value = value.clone();
        value["unknown"] = json!("a");
        found.push(Variant { change: ".unknown".to_owned(), value });
    }
    found
}
