//! `cargo install --git` must build the two binaries from a git URL outside of any checkout, and they must be
//! sufficient for the demo.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

#[test]
fn a_clone_has_every_crate_of_the_binaries() -> Result<()> {
    let (folder, repository) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let repository = commit_the_tree(repository.path())?;
    done(Command::new("git").args(["clone", "--quiet", &repository]).arg(folder.path()))?;
    let packages = ["tree", "--locked", "--edges=no-dev", "--package=causeway", "--package=causeway-cni"];
    done(Command::new("cargo").args(packages).current_dir(&folder)).map(drop)
}

#[test]
#[ignore = "needs --long: it compiles every dependency once more"]
fn cargo_installs_from_a_git_url_what_runs_the_demo() {
    let Some(_machine) = crate::lock_machine("from source") else { return };
    install().expect("install from a git URL, and run the demo");
}

fn checkout() -> Result<&'static Path> {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().context("the tests lie in the checkout")
}

/// Returns the path of a new repository in this folder.
fn commit_the_tree(folder: &Path) -> Result<String> {
    let (checkout, repository) = (checkout()?, folder.join("causeway.git"));
    std::fs::remove_dir_all(&repository).ok();
    std::fs::create_dir_all(folder)?;
    let repository = repository.to_str().context("the checkout's path is no text")?;
    done(Command::new("git").args(["init", "--quiet", "--bare", repository]))?;
    // Contains uncommitted changes, too, but no ignored files.
    let git = |words: &[&str]| {
        let mut git = Command::new("git");
        git.arg(format!("--git-dir={repository}")).arg("--work-tree=.").current_dir(checkout);
        done(git.args(["-c", "user.name=test", "-c", "user.email=test@localhost"]).args(words))
    };
    git(&["add", "--all"])?;
    git(&["commit", "--quiet", "--message=the tree under test"])?;
    Ok(repository.to_owned())
}

fn install() -> Result<()> {
    // Always use the same path, because Cargo permanently keeps a copy of each URL.
    let kept = checkout()?.join("target/from-source");
    let (repository, folder) = (commit_the_tree(&kept)?, tempfile::tempdir()?);
    // Cargo assumes that sources below its home never change, so it would reuse our crates of an earlier run.
    done(Command::new("cargo").args(["clean", "--quiet", "--workspace", "--target-dir"]).arg(kept.join("target")))?;

    let mut install = Command::new("cargo");
    // Remove the variables that Cargo sets for tests, as they would change this build.
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO") && text != "CARGO_HOME" || text.starts_with("RUST") && !text.starts_with("RUSTUP")
        {
            install.env_remove(name);
        }
    }
    install.env("CARGO_TARGET_DIR", kept.join("target")).current_dir(folder.path()).arg("install");
    // `--debug`, because an optimised build takes minutes and proves nothing more.
    install.args(["--quiet", "--debug", "--locked", "--git", &format!("file://{repository}"), "--root", "."]);
    done(install.args(["causeway", "causeway-cni"]))?;

    let mut demo = Command::new(folder.path().join("bin/causeway"));
    let said = done(demo.args(["demo", "--only", "1", "--dir"]).arg(folder.path().join("demo")).current_dir("/"))?;
    ensure!(said.contains("all 1 proofs hold"), "{said}");
    Ok(())
}

/// Runs a command that must succeed; returns its output.
fn done(command: &mut Command) -> Result<String> {
    let output = command.stdin(Stdio::null()).output().with_context(|| format!("start {command:?}"))?;
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    ensure!(output.status.success(), "{command:?}: {said}{}", String::from_utf8_lossy(&output.stderr));
    Ok(said)
}
