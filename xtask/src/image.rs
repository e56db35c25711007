//! `cargo xtask image`: the container image as an OCI archive, without a daemon and without a base image.
//!
//! It has one layer: `causeway` with the C libraries that it is linked with, `causeway-cni`, and their licences.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use serde_json::{Value, json};

use crate::package::{binaries, notices};
use crate::{repo, setup};

/// The name that the chart has by default.
pub(crate) const NAME: &str = concat!("localhost/causeway:", env!("CARGO_PKG_VERSION"));

/// Options of tar with which the same files always give the same bytes.
const REPRODUCIBLE: [&str; 6] =
    ["--sort=name", "--mtime=@0", "--owner=0", "--group=0", "--numeric-owner", "--mode=u+w,go-w,a+rX"];

/// Which image is built.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Name and tag of the image
    #[arg(long, default_value = NAME)]
    name: String,
    /// The archive [default: target/image/causeway.tar]
    #[arg(long)]
    output: Option<PathBuf>,
}

/// The contents of an image.
pub(crate) struct Image<'a> {
    pub(crate) name: &'a str,
    /// Programs for /usr/bin, by name.
    pub(crate) programs: &'a [(&'a str, &'a Path)],
    pub(crate) entrypoint: &'a [&'a str],
    pub(crate) is_compressed: bool,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    setup::run(setup::Purpose::Demo)?;
    // The binaries of the package: the plugin is copied to the node, which may have no C library.
    let built = binaries::release()?;
    let programs = &[("causeway", &*built.causeway), ("causeway-cni", &*built.cni)];
    let archive = args.output.clone().unwrap_or_else(|| repo::target().join("image/causeway.tar"));
    Image { name: &args.name, programs, entrypoint: &["causeway"], is_compressed: true }.write(&archive)?;
    println!("{}: {} ({:.1} MB)", args.name, archive.display(), fs::metadata(&archive)?.len() as f64 / 1e6);
    Ok(())
}

// === impl Image ===

impl Image<'_> {
    pub(crate) fn write(&self, archive: &Path) -> Result<()> {
        let work = repo::target().join(format!("image/work-{}", std::process::id()));
        let (root, layout) = (work.join("root"), work.join("layout"));
        let blobs = layout.join("blobs/sha256");
        for folder in [&blobs, &root.join("usr/bin"), &root.join("tmp"), archive.parent().unwrap_or(&work)] {
            fs::create_dir_all(folder).with_context(|| format!("make {}", folder.display()))?;
        }
        self.programs.iter().try_for_each(|(name, program)| install(&root, name, program))?;
        notices::write(&root)?;
        let layer = work.join("layer");
        tar(&root, &layer)?;
        let config = json!({
            "architecture": "amd64", "os": "linux",
            "config": {"Env": ["PATH=/usr/bin"], "Entrypoint": self.entrypoint},
            "rootfs": {"type": "layers", "diff_ids": [format!("sha256:{}", sha256(&layer)?)]},
        });
        let layer = if self.is_compressed {
            repo::run(Command::new("gzip").args(["--no-name", "--best"]).arg(&layer))?;
            add_blob(&blobs, &layer.with_extension("gz"), "layer.v1.tar+gzip")?
        } else {
            add_blob(&blobs, &layer, "layer.v1.tar")?
        };
        let add_json = |value: Value, kind| {
            fs::write(work.join("blob"), value.to_string())?;
            add_blob(&blobs, &work.join("blob"), kind)
        };
        let manifest = json!({
            "schemaVersion": 2, "mediaType": "application/vnd.oci.image.manifest.v1+json",
            "config": add_json(config, "config.v1+json")?, "layers": [layer],
        });
        let mut manifest = add_json(manifest, "manifest.v1+json")?;
        manifest["annotations"] =
            json!({"io.containerd.image.name": self.name, "org.opencontainers.image.ref.name": self.name});
        fs::write(layout.join("index.json"), json!({"schemaVersion": 2, "manifests": [manifest]}).to_string())?;
        fs::write(layout.join("oci-layout"), json!({"imageLayoutVersion": "1.0.0"}).to_string())?;
        tar(&layout, archive)?;
        fs::remove_dir_all(&work).with_context(|| format!("remove {}", work.display()))
    }
}

/// Copies a program without its symbols, and the libraries that it needs.
fn install(root: &Path, name: &str, program: &Path) -> Result<()> {
    repo::run(Command::new("strip").arg("-o").arg(root.join("usr/bin").join(name)).arg(program))?;
    // ldd fails for a static program, and lists nothing.
    let listed = Command::new("ldd").arg(program).output().context("start ldd")?.stdout;
    for library in String::from_utf8_lossy(&listed).split_whitespace().filter(|word| word.starts_with('/')) {
        let copy = root.join(&library[1..]);
        fs::create_dir_all(copy.parent().unwrap_or(root))?;
        fs::copy(library, copy).with_context(|| format!("copy {library}"))?;
    }
    Ok(())
}

fn tar(folder: &Path, archive: &Path) -> Result<()> {
    let mut names = fs::read_dir(folder)?.map(|entry| Ok(entry?.file_name())).collect::<Result<Vec<_>>>()?;
    names.sort();
    repo::run(Command::new("tar").args(REPRODUCIBLE).arg("-cf").arg(archive).arg("-C").arg(folder).args(names))
}

/// Moves a file to the blobs. Returns its descriptor.
fn add_blob(blobs: &Path, file: &Path, kind: &str) -> Result<Value> {
    let (digest, size) = (sha256(file)?, fs::metadata(file)?.len());
    fs::rename(file, blobs.join(&digest))?;
    Ok(
        json!({"mediaType": format!("application/vnd.oci.image.{kind}"), "digest": format!("sha256:{digest}"), "size": size}),
    )
}

fn sha256(file: &Path) -> Result<String> {
    Ok(repo::output(Command::new("sha256sum").stdin(fs::File::open(file)?))?.chars().take(64).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_chart_names_the_image_of_this_version() {
        let chart = fs::read_to_string(repo::root().join("deploy/helm/causeway/Chart.yaml")).unwrap();
        assert!(chart.contains(concat!("\nappVersion: ", env!("CARGO_PKG_VERSION"), "\n")), "{chart}");
    }

    #[test]
    fn an_image_is_reproducible_and_has_the_libraries_of_its_programs() {
        let folder = tempfile::tempdir().unwrap();
        let programs = &[("true", Path::new("/usr/bin/true"))];
        let image = Image { name: NAME, programs, entrypoint: &["true"], is_compressed: true };
        let archives = ["first.tar", "second.tar"].map(|name| folder.path().join(name));
        archives.iter().for_each(|archive| image.write(archive).unwrap());
        assert_eq!(sha256(&archives[0]).unwrap(), sha256(&archives[1]).unwrap());

        repo::run(Command::new("tar").arg("-xf").arg(&archives[0]).current_dir(&folder)).unwrap();
        let read = |file: PathBuf| serde_json::from_slice::<Value>(&fs::read(file).unwrap()).unwrap();
        let blob = |of: &Value| folder.path().join("blobs").join(of["digest"].as_str().unwrap().replace(':', "/"));
        let manifest = read(blob(&read(folder.path().join("index.json"))["manifests"][0]));
        let files = repo::output(Command::new("tar").arg("-tzf").arg(blob(&manifest["layers"][0]))).unwrap();
        assert!(
            ["usr/bin/true", "libc.so.6", "ld-linux", "doc/causeway/THIRD-PARTY"]
                .iter()
                .all(|name| files.contains(name)),
            "{files}"
        );
    }
}
