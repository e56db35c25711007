//! Compares the rights of the chart with what the processes have called. A right that a process does not use only helps
//! whoever takes the process over.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::{Mesh, Process, wait_until};

use super::objects::{WITHIN, api, apply, causeway, shows};

const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";

/// Kinds that others install: an older Multi-Cluster Services API.
pub(super) fn install_optional_kinds(mesh: &mut Mesh) -> Result<()> {
    for (group, version, kind, plural) in [
        ("multicluster.x-k8s.io", "v1alpha1", "ServiceExport", "serviceexports"),
        ("multicluster.x-k8s.io", "v1alpha1", "ServiceImport", "serviceimports"),
    ] {
        let version = json!({"name": version, "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}});
        let definition = json!({
            "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": format!("{plural}.{group}")},
            "spec": {"group": group, "scope": "Namespaced", "versions": [version], "names": {"kind": kind, "plural": plural}},
        });
        apply(mesh, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition)?;
    }
    Ok(())
}

pub(super) fn a_policy_without_effect_raises_an_alarm(mesh: &mut Mesh) -> Result<()> {
    let spec = json!({
        "redirectFrontend": {"serviceMatcher": {"namespace": "shop", "serviceName": "dns"}},
        "redirectBackend": {"localEndpointSelector": {}, "toPorts": [{"port": "53", "protocol": "UDP"}]},
    });
    let policy = json!({"apiVersion": "cilium.io/v2", "kind": "CiliumLocalRedirectPolicy", "metadata": {"name": "dns"}, "spec": spec});
    apply(mesh, "/apis/cilium.io/v2/namespaces/shop/ciliumlocalredirectpolicies", policy)?;
    shows("shop/dns: it has no effect without the agent's option enable-local-redirect-policy", || {
        causeway(mesh, 0, "statedb show alarms")
    })
    .map(drop)
}

/// The release has a mesh by now. Restarts an agent and the operator with the option that the chart gives them for it.
pub(super) fn watch_files_of_the_mesh(mesh: &mut Mesh) -> Result<()> {
    let with_files = |workload: &str, process: &Process| -> Result<Vec<String>> {
        let workload = api(mesh).get(&format!("/apis/apps/v1/namespaces/kube-system/{workload}"))?;
        let mut args = workload["spec"]["template"]["spec"]["containers"][0]["args"].as_array().into_iter().flatten();
        let files = args.find(|arg| text(arg).starts_with("--k8s-files=")).context("the chart names no files")?;
        let directory = process.log().with_extension("files");
        std::fs::create_dir(&directory)?;
        let directory = format!("--k8s-files-dir={}", directory.display());
        Ok([process.command_line(), &[text(files).to_owned(), directory]].concat())
    };
    let agent = with_files("daemonsets/causeway", &mesh.agents["east-1"])?;
    let operator = with_files("deployments/causeway-operator", &mesh.operators["east"])?;
    mesh.agents.get_mut("east-1").context("no agent")?.stop()?;
    mesh.restart_agent_as("east-1", agent)?;
    mesh.operators.get_mut("east").context("no operator")?.stop()?;
    mesh.restart_as(|parts| parts.operators.get_mut("east"), operator)
}

pub(super) fn each_right_is_used_and_none_is_missing(mesh: &mut Mesh) -> Result<()> {
    for account in ["causeway", "causeway-operator"] {
        let granted = granted(mesh, account);
        ensure!(!granted.is_empty(), "{account} has no role");
        wait_until(&format!("{account} has used its rights"), WITHIN, || {
            let called = called(mesh, account)?;
            ensure!(called == granted, "unused: {:?}; missing: {:?}", &granted - &called, &called - &granted);
            Ok(())
        })?;
        println!("{account} called: {granted:?}");
    }
    Ok(())
}

fn granted(mesh: &Mesh, account: &str) -> BTreeSet<String> {
    let items = |list: &Value| list.as_array().cloned().unwrap_or_default();
    let roles =
        ["clusterroles", "namespaces/kube-system/roles"].map(|kind| api(mesh).get(&format!("{RBAC}/{kind}/{account}")));
    let mut granted = BTreeSet::new();
    for rule in roles.iter().flatten().flat_map(|role| items(&role["rules"])) {
        for resource in items(&rule["resources"]) {
            granted.extend(items(&rule["verbs"]).iter().map(|verb| format!("{} {}", text(verb), text(&resource))));
        }
    }
    granted
}

fn called(mesh: &Mesh, account: &str) -> Result<BTreeSet<String>> {
    let mut called = BTreeSet::new();
    for line in std::fs::read_to_string(api(mesh).home.join("audit.log"))?.lines() {
        let request: Value = serde_json::from_str(line)?;
        if request["user"]["username"] != format!("system:serviceaccount:kube-system:{account}") {
            continue;
        }
        ensure!(request["annotations"]["authorization.k8s.io/decision"] != "forbid", "forbidden: {line}");
        let resource =
            format!("{}/{}", text(&request["objectRef"]["resource"]), text(&request["objectRef"]["subresource"]));
        let resource = resource.trim_end_matches('/');
        called.insert(format!("{} {resource}", text(&request["verb"])));
        // A server-side apply that creates an object needs both rights.
        if request["responseStatus"]["code"] == 201 {
            called.insert(format!("create {resource}"));
        }
    }
    Ok(called)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
