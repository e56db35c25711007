//! A demo that goes on after its command has ended.

use std::path::Path;

use anyhow::Result;

use super::print::print_line;
use crate::demo::Demo;

/// Hands the pods' servers over to processes and prints how to go on.
pub(super) fn keep(mut demo: Demo, dir: &Path) -> Result<()> {
    drop(std::mem::take(&mut demo.servers));
    let unserved = |name: &&String| !demo.mesh.servers.contains_key(*name);
    let pods: Vec<_> = demo.mesh.pods.keys().filter(unserved).cloned().collect();
    for pod in pods {
        demo.mesh.serve(&pod)?;
    }
    let description = demo.mesh.keep(dir)?;
    let (run_id, binary) = (&demo.mesh.plan.run_id, demo.mesh.binaries.causeway.display());
    let node = demo.mesh.node("east-1")?;
    let echo = demo.mesh.pod("echo-w")?.ipv4;
    let (netns, socket, dir) = (&node.netns, node.socket.display(), dir.display());
    let hubble = format!(
        "  {binary} hubble observe --follow
Hubble's page is at http://127.0.0.1:12000 on that node. This brings it to the same address of this machine:
  sudo socat TCP-LISTEN:12000,bind=127.0.0.1,fork,reuseaddr EXEC:'nsenter --net=/run/netns/{netns} nc 127.0.0.1 12000'
"
    );
    let hubble = if demo.mesh.plan.hubble { hubble } else { String::new() };
    print_line(&format!(
        "
run {run_id} goes on; {} describes it. Enter node east-1 and try:
  sudo nsenter --net=/run/netns/{netns} env CAUSEWAY_SOCK={socket} bash
  {binary} status
  {binary} endpoint list
  {binary} monitor
  {binary} bpf ipcache list --bpf-root {}
  nsenter --net=/run/netns/cw{run_id}-p-client-a curl -s http://{echo}:8080 --http0.9
{hubble}break it, and see what still holds:
  {binary} chaos list
  sudo {binary} chaos run agent-killed --demo-dir {dir}
remove it with:
  sudo {binary} demo --down --dir {dir}",
        description.display(),
        node.bpf_root.display()
    ));
    Ok(())
}
