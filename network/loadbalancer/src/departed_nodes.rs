//! Removes backends whose node is gone. Stores still list them until their lease ends.

use statedb::{Change, Initializer, Reader, Row, Snapshot, Writer};
use tables::{BackendSet, Departed};

/// The tables that [`run_present`] reads and writes.
pub struct PresentInputs {
    /// Local backends by source.
    pub backends: Reader<BackendSet>,
    /// Addresses whose node is gone.
    pub departed: Reader<Departed>,
    /// The remaining backends.
    pub present: Writer<BackendSet>,
}

/// Updates the remaining backends; runs until the future is dropped.
pub fn run_present(inputs: PresentInputs) -> impl Future<Output = ()> + Send + 'static {
    // Announce before the first await, so that nobody considers the table initialised before it is.
    let announced = inputs.present.announce("present");
    follow(inputs, announced)
}

async fn follow(inputs: PresentInputs, announced: Initializer<BackendSet>) {
    let mut announced = Some(announced);
    let mut backends = inputs.backends.changes();
    let mut departed = inputs.departed.changes();
    loop {
        let (news, gone) = departed.drain_with_snapshot();
        let (changed, all) = backends.drain_with_snapshot();
        inputs.present.write(|txn| {
            for change in &changed {
                match change {
                    Change::Upsert(row) => drop(txn.upsert(without(row, &gone))),
                    Change::Delete(row) => drop(txn.delete(&row.key())),
                }
            }
            if !news.is_empty() {
                for row in all.iter() {
                    txn.upsert(without(row, &gone));
                }
            }
        });
        if all.is_initialised()
            && let Some(announced) = announced.take()
        {
            announced.done();
        }
        tokio::select! {
            () = backends.wait() => {}
            () = departed.wait() => {}
        }
    }
}

fn without(set: &BackendSet, gone: &Snapshot<Departed>) -> BackendSet {
    let mut set = set.clone();
    set.backends.retain(|backend| !gone.iter().any(|row| row.prefix.contains(backend.addr.ip)));
    set
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use model::{Backend, BackendState, ClusterId, L3n4Addr, Place, Protocol, ServiceName, Source};
    use tables::BackendSource;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn backends_leave_with_their_node_and_come_back_with_it() {
        let ((backends, read), (departed, gone), (present, left)) =
            (statedb::table(), statedb::table(), statedb::table());
        let backend = |ip: &str| Backend {
            addr: L3n4Addr::new(ip.parse().unwrap(), 80, Protocol::Tcp),
            port_names: Vec::new(),
            state: BackendState::Active,
            place: Place::default().into(),
            cluster_id: ClusterId::NONE,
            source: Source::Kvstore,
        };
        let service = ServiceName::try_new("shop", "cart").unwrap();
        let set = |ips: &[&str]| BackendSet {
            service: service.clone(),
            source: BackendSource::Selector,
            backends: ips.iter().map(|ip| backend(ip)).collect(),
        };
        let is = |ips: &'static [&'static str]| {
            let expected = set(ips);
            let left = &left;
            async move { left.wait_for(|rows| rows.iter().any(|row| **row == expected)).await }
        };
        let story = async {
            backends.upsert(set(&["10.0.1.2", "10.0.2.2"]));
            assert!(is(&["10.0.1.2", "10.0.2.2"]).await.is_initialised());
            departed.upsert(Departed { prefix: "10.0.2.0/24".parse().unwrap(), node: "b".parse().unwrap() });
            is(&["10.0.1.2"]).await;
            backends.upsert(set(&["10.0.1.2", "10.0.2.2", "10.0.1.3"]));
            is(&["10.0.1.2", "10.0.1.3"]).await;
            departed.delete(&"10.0.2.0/24".parse().unwrap());
            is(&["10.0.1.2", "10.0.2.2", "10.0.1.3"]).await;
            backends.delete(&set(&[]).key());
            left.wait_for(|rows| rows.is_empty()).await;
        };
        tokio::select! {
            () = run_present(PresentInputs { backends: read, departed: gone, present }) => {}
            done = tokio::time::timeout(Duration::from_secs(60), story) => done.unwrap(),
        }
    }
}
