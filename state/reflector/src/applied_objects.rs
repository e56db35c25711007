//! `causeway-objects/v1/<cluster>/` to table `applied-objects`.
//!
//! No delete is held and no absence has to be proven, as in other imports: a row that goes removes no object.

use std::sync::Arc;
use std::time::Duration;

use kvstore::{Backend, Cause, Event, Following, Range};
use statedb::{Initializer, Writer};
use tables::{AppliedObject, AppliedValue};
use wire::own;

use crate::Import;

/// Before a store is asked again that did not answer, and one that does not let us read.
const RETRY: Duration = Duration::from_millis(500);
const RETRY_DENIED: Duration = Duration::from_secs(15);

// === impl Import ===

impl Import {
    /// Imports applied objects. The source is announced at once; the future runs until it is dropped.
    pub fn applied_objects(self, writer: Writer<AppliedObject>) -> impl Future<Output = ()> + Send + 'static {
        let mut first = Some(writer.announce(self.source_name()));
        let prefix = own::objects_prefix(&self.cluster);
        async move {
            wait_for_access(&*self.store, &prefix, &mut first).await;
            let mut following = Following::new(Arc::clone(&self.store), prefix.clone());
            loop {
                let events = following.next().await;
                write(&writer, &prefix, &events);
                if let Some(first) = first.take_if(|_| events.contains(&Event::ListDone)) {
                    first.done();
                }
                if events.iter().any(|event| matches!(event, Event::Relisted { unproven: 1.. })) {
                    following.accept_absence();
                }
            }
        }
    }
}

/// A store whose users were set up without this prefix has no objects for us, and must not keep the process waiting.
async fn wait_for_access(store: &dyn Backend, prefix: &str, first: &mut Option<Initializer<AppliedObject>>) {
    while let Err(error) = store.range(Range::prefix(prefix.to_owned()).limit(1)).await {
        let is_denied = matches!(error.cause, Cause::PermissionDenied(_));
        if let Some(first) = first.take_if(|_| is_denied) {
            tracing::warn!(prefix, "this user of the store may not read the objects of `causeway apply`");
            first.done();
        }
        runtime::sleep(if is_denied { RETRY_DENIED } else { RETRY }).await;
    }
}

fn write(writer: &Writer<AppliedObject>, prefix: &str, events: &[Event]) {
    let name = |key: &[u8]| wire::key::name_after(prefix, key).map(Arc::<str>::from);
    writer.write(|txn| {
        for event in events {
            match event {
                Event::Created(kv) | Event::Modified(kv) => {
                    let value = match own::decode_deleted_object(&kv.value) {
                        Some(unix_secs) => AppliedValue::Deleted { unix_secs },
                        None => AppliedValue::Json(Arc::from(&kv.value[..])),
                    };
                    name(&kv.key).map(|name| txn.upsert(AppliedObject { name, value }));
                }
                Event::Deleted { key, .. } => drop(name(key).map(|name| txn.delete(&name))),
                _ => {}
            }
        }
    });
}
