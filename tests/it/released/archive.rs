//! Packs and unpacks fixtures with `tar`.

use std::path::Path;
use std::process::Command;

/// Packs parts of a folder. Equal content results in equal archives.
pub(super) fn pack(folder: &Path, parts: &[&str], file: &Path) {
    pack_without(folder, parts, &[], file);
}

/// Like [`pack`], but without the files that match these patterns.
pub(super) fn pack_without(folder: &Path, parts: &[&str], left_out: &[&str], file: &Path) {
    let whose = ["--owner=0", "--group=0", "--numeric-owner", "--mtime=2000-01-01", "--sort=name", "--sparse"];
    // `-n` omits file name and time from the gzip header.
    let mut command = Command::new("tar");
    command.args(whose).args(left_out.iter().map(|pattern| format!("--exclude={pattern}")));
    run(command.args(["-I", "gzip -9n", "-C"]).arg(folder).arg("-cf").arg(file).args(parts));
}

/// Unpacks an archive into an existing folder.
pub(super) fn unpack(file: &Path, folder: &Path) {
    run(Command::new("tar").arg("-C").arg(folder).arg("-xzf").arg(file));
}

fn run(command: &mut Command) {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
}
