//! A namespace that is not global.

use anyhow::{Result, ensure};

use crate::hosts::Hosts;
use crate::hosts::steps::says;

/// Regression: only its Services were kept back.
pub(super) fn its_pods_are_not_exported(hosts: &Hosts) -> Result<()> {
    let (a1, b1) = (hosts.host("a1")?, hosts.host("b1")?);
    let declare = |is_global: bool| {
        let metadata = format!("{{name: vault, annotations: {{clustermesh.cilium.io/global: \"{is_global}\"}}}}");
        a1.run(&format!("echo '{{apiVersion: v1, kind: Namespace, metadata: {metadata}}}' | causeway apply -f -"))
    };
    let exported = "causeway kvstore --kvstore-opt=etcd.config=/etc/causeway/mesh/alpha get --recursive cilium/state/";
    declare(false)?;
    says(a1, "causeway kvstore get causeway/v1/alpha/global-namespaces", |said| said.contains("all-but vault"))?;
    a1.run("causeway endpoint add vault/hidden --netns hidden --create --label app=hidden")?;
    a1.run("causeway endpoint add default/shown --netns shown --create --label app=shown")?;
    says(b1, exported, |keys| keys.contains("app=shown") && keys.contains(r#""shown""#))?;
    let keys = b1.run(exported)?;
    ensure!(!keys.contains("hidden") && !keys.contains("vault"), "{keys}");

    declare(true)?;
    says(b1, exported, |keys| keys.contains("app=hidden") && keys.contains(r#""hidden""#))?;
    declare(false)?;
    says(b1, exported, |keys| !keys.contains("hidden"))?;
    a1.run("causeway endpoint delete vault/hidden; causeway endpoint delete default/shown; causeway delete namespace vault").map(drop)
}
