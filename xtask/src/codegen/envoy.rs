//! Writes the description of the messages of Envoy that `state/xds/api/files.txt` names.
//!
//! It is committed, because a build script cannot find the files of another crate. `tidy` does not compare it: its bytes depend on
//! the version of protoc.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use serde_json::Value;

use crate::repo;

const ROOTS: [&str; 5] = ["data-plane-api", "xds", "googleapis", "protoc-gen-validate", "cel-spec/proto"];

pub(super) fn write(root: &Path, metadata: &Value) -> Result<()> {
    let mut packages = metadata["packages"].as_array().into_iter().flatten();
    let manifest =
        packages.find(|package| package["name"] == "envoy-types").and_then(|it| it["manifest_path"].as_str());
    let protos = Path::new(manifest.context("cargo knows no crate envoy-types")?).with_file_name("proto");
    let api = root.join("state/xds/api");
    let files = std::fs::read_to_string(api.join("files.txt")).context("read the list of Envoy's files")?;
    let mut protoc = Command::new("protoc");
    for folder in ROOTS {
        protoc.arg("-I").arg(protos.join(folder));
    }
    repo::run(protoc.args(["--include_imports", "-o"]).arg(api.join("descriptors.bin")).args(files.lines()))
}
