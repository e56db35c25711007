//! Messages, clients and servers from `proto/`; and the description of the messages, for JSON and field masks.

use std::path::PathBuf;

fn main() -> std::io::Result<()> {
    println!("cargo:rerun-if-changed=proto");
    let out = PathBuf::from(std::env::var_os("OUT_DIR").expect("cargo names the folder"));
    tonic_prost_build::configure()
        .build_transport(false)
        .bytes(".")
        .boxed(".observer.ExportEvent.content.flow")
        .extern_path(".flow.Endpoint", "crate::Endpoint")
        .file_descriptor_set_path(out.join("descriptors.bin"))
        .compile_protos(&["proto/observer.proto", "proto/peer.proto"], &["proto"])
}
