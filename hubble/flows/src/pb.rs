//! The messages, clients and servers that are generated from `proto/`.
#![expect(clippy::allow_attributes, reason = "generated code")]
#![allow(unused_qualifications, clippy::all, reason = "generated code")]

use std::sync::LazyLock;

use prost_reflect::{DescriptorPool, MessageDescriptor};

pub use self::flow::*;
pub use self::observer::*;
pub use self::peer::*;

mod flow {
    include!(concat!(env!("OUT_DIR"), "/flow.rs"));
}
mod observer {
    include!(concat!(env!("OUT_DIR"), "/observer.rs"));
}
mod peer {
    include!(concat!(env!("OUT_DIR"), "/peer.rs"));
}

static POOL: LazyLock<DescriptorPool> = LazyLock::new(|| {
    let bytes = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));
    DescriptorPool::decode(&bytes[..]).expect("protoc has written it")
});

/// A message whose fields can be looked up by name.
pub trait Described: prost::Message + Default {
    fn descriptor() -> MessageDescriptor;
}

macro_rules! described {
    ($($package:ident.$name:ident),*) => {$(
        impl Described for $name {
            fn descriptor() -> MessageDescriptor {
                POOL.get_message_by_name(concat!(stringify!($package), ".", stringify!($name))).expect("it is in proto/")
            }
        }
    )*};
}

described!(
    flow.Flow,
    flow.FlowFilter,
    observer.ExportEvent,
    observer.GetAgentEventsResponse,
    observer.Namespace,
    observer.Node,
    observer.ServerStatusResponse
);
