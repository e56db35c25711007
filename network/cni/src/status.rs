//! The command STATUS: checks whether ADD would work.

use crate::agent::Agent;
use crate::call::Call;
use crate::error::Error;
use crate::network;

/// Fails if no pod can be added. A store that does not answer is not a failure: pods whose labels already have an
/// identity start without it, and a failure would make the runtime take the node out of service.
pub(crate) fn run(call: &Call) -> Result<(), Error> {
    let agent = Agent::new(&call.conf.socket_path);
    let ready = || {
        agent.config()?;
        match agent.addresses()?.and_then(|addresses| addresses.exhausted) {
            Some(why) => Err(Error::Check(why)),
            None => Ok(()),
        }
    };
    match (ready(), network::fault()) {
        (Ok(()), None) => Ok(()),
        // Without an agent, existing pods keep their network: eBPF programs and maps stay in the kernel.
        (Err(error), None) => Err(Error::Unavailable(Box::new(error))),
        (_, Some(fault)) => Err(Error::Limited(Box::new(Error::Check(fault)))),
    }
}
