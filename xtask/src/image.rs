//! `cargo xtask image`: the container image as an OCI archive, without a daemon and without a base image.
//!
//! It has one layer for each architecture: `causeway` with the C libraries that it is linked with, `causeway-cni`,
//! `wireguard-go` for kernels without WireGuard, and their licences.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Context, Result};
use serde_json::{Value, json};

use crate::arch::{self, Arch};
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
    #[command(flatten)]
    architectures: arch::Choice,
}

/// An image for this machine.
pub(crate) struct Image<'a> {
    pub(crate) name: &'a str,
    /// Programs for /usr/bin, by name.
    pub(crate) programs: &'a [(&'a str, &'a Path)],
    pub(crate) entrypoint: &'a [&'a str],
    pub(crate) is_compressed: bool,
}

/// What is in an image for one architecture.
struct Platform<'a> {
    arch: Arch,
    programs: &'a [(&'a str, &'a Path)],
    /// Files for /usr/share/doc, by their names there.
    licences: &'a [(&'a str, &'a Path)],
}

/// An archive that is being written.
struct Layout {
    work: PathBuf,
    blobs: PathBuf,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    setup::run(setup::Purpose::Demo)?;
    let layout = Layout::new()?;
    let mut manifests = Vec::new();
    for arch in args.architectures.list() {
        // The binaries of the package: the plugin is copied to the node, which may have no C library.
        let built = binaries::release(arch)?;
        let debian = repo::target().join(format!("tools/wireguard-go-{arch}"));
        setup::debian::unpack(&debian, &arch::DEBIAN, arch, |_| Ok(vec!["wireguard-go".to_owned()]))?;
        let wireguard = debian.join("usr/bin/wireguard-go");
        let programs = &[("causeway", &*built.causeway), ("causeway-cni", &*built.cni), ("wireguard-go", &wireguard)];
        let licences = &[("wireguard-go/copyright", &*debian.join("usr/share/doc/wireguard-go/copyright"))];
        manifests.push(layout.add_image(&Platform { arch, programs, licences }, &["causeway"], true)?);
    }
    let archive = args.output.clone().unwrap_or_else(|| repo::target().join("image/causeway.tar"));
    layout.finish(&args.name, manifests, &archive)?;
    println!("{}: {} ({:.1} MB)", args.name, archive.display(), fs::metadata(&archive)?.len() as f64 / 1e6);
    Ok(())
}

// === impl Image ===

impl Image<'_> {
    pub(crate) fn write(&self, archive: &Path) -> Result<()> {
        let layout = Layout::new()?;
        let platform = Platform { arch: Arch::HERE, programs: self.programs, licences: &[] };
        let manifest = layout.add_image(&platform, self.entrypoint, self.is_compressed)?;
        layout.finish(self.name, vec![manifest], archive)
    }
}

// === impl Layout ===

impl Layout {
    fn new() -> Result<Self> {
        static NUMBER: AtomicUsize = AtomicUsize::new(0);
        let number = NUMBER.fetch_add(1, Ordering::Relaxed);
        let work = repo::target().join(format!("image/work-{}-{number}", std::process::id()));
        let blobs = work.join("layout/blobs/sha256");
        fs::create_dir_all(&blobs).with_context(|| format!("make {}", blobs.display()))?;
        Ok(Self { work, blobs })
    }

    /// Returns the descriptor of the image's manifest.
    fn add_image(&self, platform: &Platform<'_>, entrypoint: &[&str], is_compressed: bool) -> Result<Value> {
        let arch = platform.arch.to_string();
        let root = self.work.join(&arch);
        for folder in [root.join("usr/bin"), root.join("tmp")] {
            fs::create_dir_all(&folder).with_context(|| format!("make {}", folder.display()))?;
        }
        platform.programs.iter().try_for_each(|(name, program)| install(&root, platform.arch, name, program))?;
        platform.licences.iter().try_for_each(|(name, file)| copy(file, &root.join("usr/share/doc").join(name)))?;
        notices::write(&root)?;
        let layer = self.work.join("layer");
        tar(&root, &layer)?;
        let config = json!({
            "architecture": arch, "os": "linux",
            "config": {"Env": ["PATH=/usr/bin"], "Entrypoint": entrypoint},
            "rootfs": {"type": "layers", "diff_ids": [format!("sha256:{}", sha256(&layer)?)]},
        });
        let layer = if is_compressed {
            repo::run(Command::new("gzip").args(["--no-name", "--best"]).arg(&layer))?;
            add_blob(&self.blobs, &layer.with_extension("gz"), "layer.v1.tar+gzip")?
        } else {
            add_blob(&self.blobs, &layer, "layer.v1.tar")?
        };
        let manifest = json!({
            "schemaVersion": 2, "mediaType": "application/vnd.oci.image.manifest.v1+json",
            "config": self.add_json(&config, "config.v1+json")?, "layers": [layer],
        });
        let mut descriptor = self.add_json(&manifest, "manifest.v1+json")?;
        descriptor["platform"] = json!({"architecture": arch, "os": "linux"});
        Ok(descriptor)
    }

    fn add_json(&self, value: &Value, kind: &str) -> Result<Value> {
        fs::write(self.work.join("blob"), value.to_string())?;
        add_blob(&self.blobs, &self.work.join("blob"), kind)
    }

    /// Gives the name to the only manifest, or to an index of all.
    fn finish(self, name: &str, manifests: Vec<Value>, archive: &Path) -> Result<()> {
        let index = |manifests: Vec<Value>| json!({"schemaVersion": 2, "mediaType": "application/vnd.oci.image.index.v1+json", "manifests": manifests});
        let mut named = match <[Value; 1]>::try_from(manifests) {
            Ok([only]) => only,
            Err(all) => self.add_json(&index(all), "index.v1+json")?,
        };
        named["annotations"] = json!({"io.containerd.image.name": name, "org.opencontainers.image.ref.name": name});
        let layout = self.work.join("layout");
        fs::write(layout.join("index.json"), index(vec![named]).to_string())?;
        fs::write(layout.join("oci-layout"), json!({"imageLayoutVersion": "1.0.0"}).to_string())?;
        fs::create_dir_all(archive.parent().unwrap_or(&self.work)).context("make the folder of the archive")?;
        tar(&layout, archive)?;
        fs::remove_dir_all(&self.work).with_context(|| format!("remove {}", self.work.display()))
    }
}

/// Copies a program without its symbols, and the libraries that it needs.
fn install(root: &Path, arch: Arch, name: &str, program: &Path) -> Result<()> {
    repo::run(Command::new(arch.tool("strip")).arg("-o").arg(root.join("usr/bin").join(name)).arg(program))?;
    if !repo::output(Command::new("readelf").arg("--segments").arg(program))?.contains("INTERP") {
        return Ok(());
    }
    // With this variable the loader lists the libraries, and starts nothing. The emulator's own loader must not see it.
    let (variable, value) = match arch {
        Arch::HERE => ("LD_TRACE_LOADED_OBJECTS", "1"),
        _ => ("QEMU_SET_ENV", "LD_TRACE_LOADED_OBJECTS=1"),
    };
    let listed = repo::output(arch.command(program).env(variable, value))?;
    places(&listed)?.iter().try_for_each(|(here, in_image)| copy(&arch.root().join(here), &root.join(in_image)))
}

/// Each library of the loader's list, with its place in the image. That has no cache of the loader, so all that are looked for by name
/// go beside the C library.
fn places(listed: &str) -> Result<Vec<(&Path, PathBuf)>> {
    fn path(line: &str) -> Option<&Path> {
        line.split_whitespace().find_map(|word| word.strip_prefix('/')).map(Path::new)
    }
    let libc = listed.lines().filter_map(path).find(|library| library.ends_with("libc.so.6"));
    let folder = libc.and_then(Path::parent).with_context(|| format!("no C library is among {listed}"))?;
    let place = |line| {
        let here = path(line)?;
        let is_by_name = line.contains("=>") && !line.trim_start().starts_with('/');
        Some((here, if is_by_name { folder.join(here.file_name()?) } else { here.to_owned() }))
    };
    Ok(listed.lines().filter_map(place).collect())
}

fn copy(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to.parent().context("a file has a folder")?)?;
    fs::copy(from, to).map(drop).with_context(|| format!("copy {}", from.display()))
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
    fn a_library_of_another_compiler_goes_where_the_loader_looks() {
        let listed = "\tlinux-vdso.so.1 (0x1)\n\tlibgcc_s.so.1 => /opt/gcc/lib/libgcc_s.so.1 (0x2)\n\
                      \tlibc.so.6 => /lib/x/libc.so.6 (0x3)\n\t/lib64/ld-linux.so.2 (0x4)\n";
        let in_image: Vec<_> = places(listed).unwrap().into_iter().map(|(_, in_image)| in_image).collect();
        assert_eq!(in_image, ["lib/x/libgcc_s.so.1", "lib/x/libc.so.6", "lib64/ld-linux.so.2"].map(PathBuf::from));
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
