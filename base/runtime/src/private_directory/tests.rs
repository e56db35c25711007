use std::os::unix::fs::symlink;

use super::*;

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().mode() & 0o7777
}

fn set(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

/// Directories with the modes that release 9594d19 created under the usual umask.
#[test]
fn what_an_earlier_release_left_open_to_readers_is_closed() {
    let folder = tempfile::tempdir().unwrap();
    let (state, below) = (folder.path().join("state"), folder.path().join("state/endpoints"));
    fs::create_dir_all(&below).unwrap();
    let files = [state.join("ipam.json"), below.join("1.json")];
    for file in &files {
        fs::write(file, "{}").unwrap();
        set(file, 0o644);
    }
    [&state, &below].iter().for_each(|folder| set(folder, 0o755));
    Folder::State.check(&state).unwrap();
    Folder::State.make(&state).unwrap();
    assert_eq!([mode(&state), mode(&below), mode(&files[0]), mode(&files[1])], [0o700, 0o700, 0o600, 0o600]);
    Folder::State.make(&folder.path().join("new/state")).unwrap();
    assert_eq!([mode(&folder.path().join("new/state"))], [0o700]);
}

#[test]
fn what_others_may_write_is_closed_or_refused() {
    let folder = tempfile::tempdir().unwrap();
    let state = folder.path().join("state");
    let refused = |path: &Path, part: &str| {
        for error in [Folder::State.check(path).unwrap_err(), Folder::State.make(path).unwrap_err()] {
            let error = error.to_string();
            assert!(error.contains(part) && error.contains("chmod go-w"), "{error}");
        }
    };
    Folder::State.make(&state).unwrap();
    fs::write(state.join("ours"), "").unwrap();
    for open in [0o775, 0o777] {
        set(&state, open);
        Folder::State.make(&state).unwrap();
        assert_eq!(mode(&state), 0o700, "with nothing of others in it, it is safe to close");
    }
    set(&state, 0o777);
    symlink("/etc/passwd", state.join("planted")).unwrap();
    refused(&state, "planted is not ours");
    assert_eq!(mode(&state), 0o777, "what is refused stays as it is");
    fs::remove_file(state.join("planted")).unwrap();
    // The mode of a newly mounted tmpfs. Sockets are safe there, because only their owner can remove them.
    set(&state, 0o1777);
    Folder::Sockets.make(&state).unwrap();
    assert_eq!(mode(&state), 0o1777);
    Folder::State.make(&state).unwrap();
    assert_eq!(mode(&state), 0o700);
    set(&state, 0o757);
    Folder::Sockets.make(&state).unwrap();
    assert_eq!(mode(&state), 0o755, "others may still reach what is there");
    if geteuid().is_root() {
        set(&state, 0o777);
        std::os::unix::fs::chown(state.join("ours"), Some(65_534), None).unwrap();
        refused(&state, "ours is not ours");
    }
}

/// `--state-dir=/run` must not restrict /run.
#[test]
fn directories_of_the_system_stay_open_to_readers() {
    assert!(is_of_the_system(Path::new("/run")) && is_of_the_system(Path::new("/var/run/")));
    assert!(!is_of_the_system(Path::new("/run/causeway")));
    let shared = Folder::State.check(Path::new("/tmp")).unwrap_err().to_string();
    assert!(shared.contains("all programs share it"), "{shared}");
}
