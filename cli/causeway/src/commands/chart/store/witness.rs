//! Notices that the store has gone back. Members cannot tell that all their disks were put back together.
//!
//! After the clients' writes the placer writes a mark, and notes its revision outside the store. The store's own revision would not do,
//! since clients raise it past any note within seconds.

use std::time::Duration;

use anyhow::{Context, Result};
use etcd_client::{Client, KeyValue, ResponseHeader};
use k8s::Connection;
use kvstore::EtcdConfig;
use serde_json::json;
use wire::access::PLACER_MARK;

use super::position::Position;
use super::record::Record;

/// The ConfigMap with the note. It is not the record, which every client watches.
const NAME: &str = "causeway-store-position";
const POSITION: &str = "causeway/position";
/// For one look.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The revision of a store that has never had a key.
const EMPTY: i64 = 1;

pub(super) struct Witness {
    path: String,
    /// The latest mark that it knows.
    position: Option<Position>,
    noted: Option<Position>,
}

impl Witness {
    pub(super) async fn read(connection: &Connection, namespace: &str) -> Result<Self> {
        let path = format!("/api/v1/namespaces/{namespace}/configmaps/{NAME}");
        let object = connection.get(&path).await.with_context(|| format!("read ConfigMap {namespace}/{NAME}"))?;
        let object = object.unwrap_or_default();
        // A damaged note is written anew.
        let noted = object["metadata"]["annotations"][POSITION].as_str().and_then(|it| serde_json::from_str(it).ok());
        Ok(Self { path, position: noted, noted })
    }

    pub(super) fn position(&self) -> Option<Position> {
        self.position
    }

    /// Tells a loss in the record, if there is one, and moves the mark on.
    pub(super) async fn look(&mut self, client: &EtcdConfig, record: &Record, connection: &Connection) -> Result<()> {
        let looking = async {
            let mut store = kvstore::etcd_client(client).await?;
            let (mark, revision) = read_mark(&mut store).await?;
            // The next mark would hide the loss, so it is told first.
            if let Some(loss) = self.position.and_then(|earlier| mark.loss_since(earlier)) {
                record.tell_loss(connection, &loss).await?;
            }
            self.position = Some(mark);
            if revision > mark.revision.max(EMPTY) {
                let put = store.put(PLACER_MARK, "", None).await.context("write the placer's mark")?;
                self.position = Some(position_of(put.header())?);
            }
            anyhow::Ok(())
        };
        let looked = tokio::time::timeout(TIMEOUT, looking).await.context("the store does not answer").flatten();
        self.note(connection).await.and(looked)
    }

    async fn note(&mut self, connection: &Connection) -> Result<()> {
        if self.noted != self.position {
            let patch = json!({"metadata": {"annotations": {POSITION: serde_json::to_string(&self.position)?}}});
            connection.patch(&self.path, &patch).await.with_context(|| format!("write ConfigMap {NAME}"))?;
            self.noted = self.position;
        }
        Ok(())
    }
}

/// Returns the mark, and the revision of the store.
async fn read_mark(store: &mut Client) -> Result<(Position, i64)> {
    let read = store.get(PLACER_MARK, None).await.context("read the placer's mark")?;
    let now = position_of(read.header())?;
    Ok((Position { revision: read.kvs().first().map_or(0, KeyValue::mod_revision), ..now }, now.revision))
}

fn position_of(header: Option<&ResponseHeader>) -> Result<Position> {
    let header = header.context("the store's answer has no header")?;
    Ok(Position { store_id: header.cluster_id(), revision: header.revision() })
}
