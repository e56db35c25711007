//! Prepares the tests of Gateway API: its CustomResourceDefinitions, and for `cargo xtask test --gateway` its conformance suite.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;

use super::{directory, install_nodes, write_image};
use crate::image::{self, Image};
use crate::{peers, repo};

/// Returns the command that runs the suite, or that only removes what it has left.
pub(crate) fn command(is_down: bool) -> Result<Command> {
    if is_down { repo::build(&["testbed"]) } else { prepare() }?;
    let mut command = Command::new(repo::target().join("debug/testbed"));
    command.arg("gateway").arg("--dir").arg(repo::target().join("gateway")).args(is_down.then_some("--down"));
    Ok(command)
}

/// Copies those of the experimental channel, which has retries, to `target/kubernetes/gateway-api/`.
pub(super) fn install_definitions() -> Result<()> {
    let folder = directory().join("gateway-api");
    fs::create_dir_all(&folder)?;
    for file in repo::files(&module("sigs.k8s.io/gateway-api")?.join("config/crd/experimental"))? {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        if let Some(kind) = name.strip_prefix("gateway.networking.k8s.io_").filter(|kind| !kind.starts_with("vap_")) {
            fs::write(folder.join(kind), fs::read(&file)?)?;
        }
    }
    Ok(())
}

fn prepare() -> Result<()> {
    install_nodes(&["gateway-conformance.test", "echo-basic"])?;
    install_definitions()?;
    repo::build_binaries()?;
    write_image("debug", "causeway", image::NAME)?;
    // Nodes cannot pull, so they get the images under the names that the suite's manifests have.
    let mut names = BTreeSet::new();
    for file in repo::files(&module("sigs.k8s.io/gateway-api/conformance")?)? {
        let text =
            if file.extension().is_some_and(|it| it == "yaml") { fs::read_to_string(file)? } else { String::new() };
        names.extend(text.lines().filter_map(|line| line.trim().strip_prefix("image: ")).map(str::to_owned));
    }
    for (program, file) in [("echo-basic", peers::binary("echo-basic")), ("coredns", directory().join("bin/coredns"))] {
        for (index, name) in names.iter().filter(|name| name.contains(&format!("/{program}:"))).enumerate() {
            let image = Image { name, programs: &[(program, &file)], entrypoint: &[program], is_compressed: false };
            image.write(&directory().join(format!("images/gateway/{program}-{index}.tar")))?;
        }
    }
    Ok(())
}

fn module(name: &str) -> Result<PathBuf> {
    peers::files_of("gateway-conformance", name)
}
