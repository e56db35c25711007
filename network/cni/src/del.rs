//! The command DEL: disconnects a sandbox from the pod network.

use std::fs;
use std::net::IpAddr;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use crate::agent::Agent;
use crate::attachment::Attachment;
use crate::call::Call;
use crate::error::Error;
use crate::interface;

/// Disconnects the sandbox. Parts that no longer exist are not an error. If no agent answers, the delete goes into the
/// queue that the agent reads when it starts.
pub(crate) fn run(call: &Call) -> Result<(), Error> {
    let agent = Agent::new(&call.conf.socket_path);
    match agent.delete(&call.attachment.id()) {
        // The agent released the addresses with the endpoint, and another pod may have them by now.
        Ok(true) => {}
        // An ADD that died before it created the endpoint may have left addresses allocated.
        Ok(false) => {
            for ip in left(&agent, call) {
                agent.release(ip).ok();
            }
        }
        Err(Error::NoAgent { .. }) => enqueue(&queue(&call.conf.socket_path), call)?,
        Err(error) => return Err(error),
    }
    interface::remove(&interface::host_ifname(&call.attachment))
}

/// Returns the addresses that the agent still keeps for an attachment without an endpoint.
fn left(agent: &Agent, call: &Call) -> Vec<IpAddr> {
    match agent.addresses() {
        Ok(Some(addresses)) => {
            let ours = |owner: &str| Attachment::of_owner(owner).as_ref() == Some(&call.attachment);
            addresses.reservations.into_iter().filter(|held| ours(&held.owner)).map(|held| held.ip).collect()
        }
        // An agent of an earlier version does not list owners, so use the addresses in the result of the earlier ADD.
        _ => call.previous_ips(),
    }
}

/// Returns the queue's path. It is beside the agent's socket, the only path that plugin and agent share.
fn queue(socket: &Path) -> PathBuf {
    socket.with_file_name("deleteQueue")
}

/// Writes the delete as one file, named like the pod's host interface, so that a repeated DEL adds no second file.
fn enqueue(queue: &Path, call: &Call) -> Result<(), Error> {
    let name = interface::host_ifname(&call.attachment);
    let write = || {
        // Set the mode, whatever the runtime's umask is: the agent deletes the endpoints that these files name.
        fs::DirBuilder::new().recursive(true).mode(0o700).create(queue)?;
        // A power cut ends the pod and its endpoint anyway.
        atomic_file::write_without_sync(&queue.join(&name), call.attachment.id(), atomic_file::PUBLIC)
    };
    write().map_err(|source| Error::Io { what: "note the delete for the agent's next start", source })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delete_without_agent_is_queued_once() {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("causeway.sock");
        let env = [("CNI_COMMAND", "DEL"), ("CNI_CONTAINERID", "abc"), ("CNI_IFNAME", "eth0")];
        let conf = format!(r#"{{"cniVersion":"1.0.0","name":"n","socket-path":{:?}}}"#, socket.display().to_string());
        let look = |name: &str| env.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned());
        let call = Call::parse(look, conf.as_bytes()).unwrap();
        for _ in 0..2 {
            enqueue(&queue(&socket), &call).unwrap();
        }
        let files: Vec<_> = fs::read_dir(queue(&socket)).unwrap().map(|file| file.unwrap().path()).collect();
        assert_eq!(files.len(), 1);
        assert_eq!(fs::read_to_string(&files[0]).unwrap(), "cni-attachment-id:abc:eth0");
    }
}
