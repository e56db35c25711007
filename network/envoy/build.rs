//! The two services that Envoy calls, from `api/`.

fn main() -> std::io::Result<()> {
    println!("cargo:rerun-if-changed=api");
    tonic_prost_build::configure()
        .build_client(false)
        .build_transport(false)
        .bytes(".")
        .compile_protos(&["api/discovery.proto", "api/access_log.proto"], &["api"])
}
