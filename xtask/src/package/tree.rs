//! Puts the files of a package into a folder, in the places that they will have on a host.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::binaries::Binaries;
use super::glibc::Needs;
use crate::repo;

/// Configuration files, each with its process. `causeway configuration yaml` prints the options of the
/// process, which are added as comments.
const OPTIONS: [(&str, &str); 3] = [
    ("etc/causeway/agent.yaml", "agent"),
    ("etc/causeway/operator.yaml", "operator"),
    // `postinst` copies this file to /etc. `causeway clustermesh enable` changes the copy, and dpkg would ask
    // about a changed configuration file.
    ("usr/share/causeway/apiserver.yaml", "clustermesh"),
];

/// Where shells look for the completions of packages.
const COMPLETIONS: [(&str, &str); 3] = [
    ("bash", "usr/share/bash-completion/completions/causeway"),
    ("zsh", "usr/share/zsh/vendor-completions/_causeway"),
    ("fish", "usr/share/fish/vendor_completions.d/causeway.fish"),
];

/// Folders that are empty at first, with their modes. Only root may read keys.
pub(super) const FOLDERS: [(&str, u32); 3] =
    [("etc/causeway/manifests", 0o755), ("etc/causeway/mesh", 0o700), ("etc/causeway/pki", 0o700)];

/// Empties `to`, and fills it with the files of the package. Returns what the binaries need.
pub(super) fn lay_out(built: &Binaries, to: &Path) -> Result<Needs> {
    if to.exists() {
        fs::remove_dir_all(to).with_context(|| format!("empty {}", to.display()))?;
    }
    copy_static(to)?;
    super::notices::write(to)?;
    // Debian's containerd looks for plugins in /usr/lib/cni, and other runtimes in /opt/cni/bin.
    let plugins = ["opt/cni/bin/causeway-cni", "usr/lib/cni/causeway-cni"].map(|at| (&built.cni, at));
    for (binary, at) in [(&built.causeway, "usr/bin/causeway")].into_iter().chain(plugins) {
        ensure!(binary.exists(), "{} is not there: cargo build --locked --workspace --bins", binary.display());
        let at = to.join(at);
        make_parent(&at)?;
        repo::run(Command::new(built.arch.tool("strip")).arg("-o").arg(&at).arg(binary))?;
    }
    generate(|| built.arch.command(&to.join("usr/bin/causeway")), to)?;
    // Set all modes, so that the package does not depend on the umask of whoever builds it.
    repo::run(Command::new("chmod").args(["--recursive", "u=rwX,go=rX"]).arg(to))?;
    for (folder, mode) in FOLDERS {
        let folder = to.join(folder);
        fs::create_dir_all(&folder).with_context(|| format!("make {}", folder.display()))?;
        fs::set_permissions(&folder, fs::Permissions::from_mode(mode))
            .with_context(|| format!("set the mode of {}", folder.display()))?;
    }
    Needs::of(&built.causeway)
}

/// Copies `deploy/root` unchanged.
fn copy_static(to: &Path) -> Result<()> {
    let from = repo::root().join("deploy/root");
    for file in repo::files(&from)? {
        let at = to.join(file.strip_prefix(&from).context("a file of a folder lies in it")?);
        make_parent(&at)?;
        fs::copy(&file, &at).with_context(|| format!("copy {} to {}", file.display(), at.display()))?;
    }
    Ok(())
}

/// Adds what the binary prints about itself: manual pages, completions, options.
fn generate(causeway: impl Fn() -> Command, to: &Path) -> Result<()> {
    let man = to.join("usr/share/man/man1");
    repo::run(causeway().arg("man").arg(&man))?;
    repo::run(Command::new("gzip").args(["-9", "--no-name", "--recursive"]).arg(&man))?;
    for (shell, at) in COMPLETIONS {
        write(&to.join(at), &repo::output(causeway().args(["completion", shell]))?)?;
    }
    for (file, process) in OPTIONS {
        let at = to.join(file);
        let set = fs::read_to_string(&at).with_context(|| format!("read {}", at.display()))?;
        let all = repo::output(causeway().args(["configuration", "yaml", process]))?;
        write(&at, &with_settings(&set, &all).with_context(|| format!("make {}", at.display()))?)?;
    }
    Ok(())
}

/// All options as comments, except for those that the package sets. Each option appears
/// once, so that nobody sets it twice.
fn with_settings(set: &str, all: &str) -> Result<String> {
    let (comments, settings): (Vec<&str>, Vec<&str>) = set.lines().partition(|line| line.starts_with('#'));
    let mut all: Vec<&str> = all.lines().collect();
    for setting in settings {
        let (key, _) = setting.split_once(':').with_context(|| format!("{setting:?} sets nothing"))?;
        let place =
            all.iter_mut().find(|line| line.strip_prefix('#').is_some_and(|line| line.starts_with(&format!("{key}:"))));
        *place.with_context(|| format!("the process has no option {key}"))? = setting;
    }
    Ok(format!("{}\n\n{}\n", comments.join("\n"), all.join("\n")))
}

fn write(at: &Path, text: &str) -> Result<()> {
    make_parent(at)?;
    fs::write(at, text).with_context(|| format!("write {}", at.display()))
}

fn make_parent(file: &Path) -> Result<()> {
    let folder = file.parent().context("a file has a folder")?;
    fs::create_dir_all(folder).with_context(|| format!("make {}", folder.display()))
}

#[cfg(test)]
mod tests {
    /// The process does not start if a key appears twice.
    #[test]
    fn what_the_package_sets_stands_in_its_place() {
        let all = "# Directory\n#k8s-manifests: /example\n\n# Other\n#k8s: x\n";
        let file = super::with_settings("# About\nk8s-manifests: /etc/m\n", all).unwrap();
        assert_eq!(file, "# About\n\n# Directory\nk8s-manifests: /etc/m\n\n# Other\n#k8s: x\n");
        assert!(super::with_settings("gone: 1\n", all).is_err());
    }
}
