//! Listens for probes at the node's own addresses, and at no others.

use std::net::SocketAddr;
use std::time::Duration;

use statedb::Writer;
use tables::Alarm;
use tokio::net::TcpListener;

/// Time between two attempts to bind the port.
const AGAIN: Duration = Duration::from_secs(2);

/// Failed attempts before an alarm. An address that was just added cannot be used for a moment.
const QUIET: u32 = 3;

/// Answers probes until the future is dropped.
pub(super) async fn run(addresses: Vec<SocketAddr>, alarms: Writer<Alarm>) {
    // A node has at most one address of each family.
    let mut addresses = addresses.into_iter();
    let (first, second) = (addresses.next(), addresses.next());
    tokio::join!(at(first, &alarms), at(second, &alarms));
}

async fn at(address: Option<SocketAddr>, alarms: &Writer<Alarm>) {
    let Some(address) = address else { return std::future::pending().await };
    let name = format!("health/{address}").into();
    let mut failures = 0;
    loop {
        match TcpListener::bind(address).await {
            Ok(listener) => {
                alarms.delete(&name);
                health::answer(listener).await;
            }
            Err(error) => {
                failures += 1;
                if failures == QUIET {
                    let message = format!(
                        "cannot listen on {address} for the health checks of other nodes: {error}; free the port, or \
                         set another --cluster-health-port on every node"
                    );
                    alarms.upsert(Alarm::new(std::sync::Arc::clone(&name), message));
                }
            }
        }
        runtime::sleep(AGAIN).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_port_in_use_is_an_alarm_until_it_is_free() {
        let other = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = other.local_addr().unwrap();
        let (alarms, seen) = statedb::table();
        let story = async {
            seen.wait_for(|alarms| alarms.text().contains("--cluster-health-port")).await;
            drop(other);
            seen.wait_for(|alarms| alarms.is_empty()).await;
        };
        tokio::select! { () = run(vec![address], alarms) => {}, () = story => {} }
    }
}
