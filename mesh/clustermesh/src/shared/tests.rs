use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use certificates::Purpose;
use certificates::authority::Authority;
use kvstore::fake::Fake;
use statedb::Database;

use super::*;
use crate::Directory;

fn remote(key: &str) -> SharedRemote {
    SharedRemote {
        endpoints: vec!["https://192.0.2.1:12479".to_owned(), "https://[2001:db8::1]:12479".to_owned()],
        authority: "an authority".to_owned(),
        certificate: "a certificate".to_owned(),
        key: key.to_owned(),
    }
}

/// One whose certificates can be used.
fn usable() -> SharedRemote {
    let (authority, made) = Authority::create("west").unwrap();
    let client = authority.issue("remote-east", &[], Purpose::Client).unwrap();
    SharedRemote { authority: made.certificate, certificate: client.certificate, key: client.key, ..remote("") }
}

/// The clusters that an agent of east finds in a directory, with their private keys.
fn found(directory: &Path) -> Vec<(String, String)> {
    let found = Directory::read(directory, &"east".parse().unwrap()).unwrap();
    assert!(found.problems.is_empty(), "{:?}", found.problems);
    let key = |file: &crate::RemoteFile| fs::read_to_string(file.config.key_file.as_ref().unwrap()).unwrap();
    found.remotes.iter().map(|(name, file)| (name.to_string(), key(file))).collect()
}

#[test]
fn a_new_certificate_takes_the_place_of_the_old_one() {
    let folder = tempfile::tempdir().unwrap();
    let west: ClusterName = "west".parse().unwrap();
    let read = || fs::read_to_string(folder.path().join("west")).unwrap();
    remote("one").install(folder.path(), &west).unwrap();
    let before = read();
    remote("one").install(folder.path(), &west).unwrap();
    assert_eq!(read(), before, "nothing new is no new connection");
    remote("two").install(folder.path(), &west).unwrap();
    assert_ne!(read(), before, "another text is a new connection");
    assert_eq!(found(folder.path()), [("west".to_owned(), "two".to_owned())]);
    let certificates: Vec<_> = fs::read_dir(folder.path().join("west.pki")).unwrap().flatten().collect();
    assert_eq!(certificates.len(), 1, "the old key is gone");
    let key = certificates[0].path().join("client.key");
    assert_eq!(fs::metadata(key).unwrap().permissions().mode() & 0o777, 0o600);
    uninstall(folder.path(), &west).unwrap();
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
}

#[test]
fn a_client_file_that_a_person_wrote_stays() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("west"), "endpoints: [http://192.0.2.1:2379]").unwrap();
    uninstall(folder.path(), &"west".parse().unwrap()).unwrap();
    assert!(folder.path().join("west").exists());
}

/// Waits until the directory is as the store says.
async fn until(what: &str, holds: impl Fn() -> bool) {
    for _ in 0..1000 {
        if holds() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("never {what}");
}

/// With a store that lost the key, as one restored from a backup, hosts go on reading the remote cluster.
#[tokio::test]
#[expect(clippy::disallowed_methods, reason = "the task ends with the test")]
async fn a_cluster_goes_when_that_is_said_and_not_when_its_key_is_missing() {
    let folder = tempfile::tempdir().unwrap();
    let store = Fake::new();
    let (alarms, shown) = Database::default().table::<Alarm>();
    let east: ClusterName = "east".parse().unwrap();
    let put = async |name: &str, value: Vec<u8>| {
        let key = format!("{}{name}", wire::own::mesh_prefix(&east));
        store.put(key.into(), value.into(), None).await.unwrap();
    };
    let west = usable();
    put("west", west.encode()).await;
    let following = follow_shared(Arc::new(store.clone()), east.clone(), folder.path().to_owned(), alarms);
    let following = tokio::spawn(following);
    until("written", || found(folder.path()).len() == 1).await;
    store.delete(wire::own::mesh_key(&east, &"west".parse().unwrap()).into()).await.unwrap();
    put("north", west.encode()).await;
    until("both", || found(folder.path()).len() == 2).await;
    put("north", Vec::new()).await;
    until("one less", || found(folder.path()).len() == 1).await;

    put("../x", west.encode()).await;
    put("south", b"{\"key\": \"secret-7d1f\"".to_vec()).await;
    put("large", vec![b' '; MAX_BYTES + 1]).await;
    // Each would take the place of what works.
    put("west", SharedRemote { endpoints: vec!["https://192.0.2.1".to_owned()], ..west.clone() }.encode()).await;
    until("refused", || shown.snapshot().text().contains("the port is missing")).await;
    put("west", SharedRemote { key: usable().key, ..west.clone() }.encode()).await;
    until("refused", || shown.snapshot().text().contains("does not match")).await;
    until("refused", || shown.snapshot().len() == 4).await;
    let messages: Vec<String> = shown.snapshot().iter().map(|alarm| alarm.message.to_string()).collect();
    assert!(messages.iter().all(|message| !message.contains("secret-7d1f")), "{messages:?}");
    put("south", Vec::new()).await;
    until("mended", || shown.snapshot().len() == 3).await;
    assert_eq!(found(folder.path()), [("west".to_owned(), west.key)]);
    following.abort();
}

/// A disk that was full for a moment left a host without the cluster until somebody connected it again.
#[tokio::test(start_paused = true)]
async fn files_that_could_not_be_written_are_written_later() {
    let folder = tempfile::tempdir().unwrap();
    let (store, directory) = (Fake::new(), folder.path().join("mesh"));
    let (alarms, shown) = Database::default().table::<Alarm>();
    let east: ClusterName = "east".parse().unwrap();
    let key = wire::own::mesh_key(&east, &"west".parse().unwrap());
    store.put(key.into(), usable().encode().into(), None).await.unwrap();
    fs::write(&directory, "a file is in the way").unwrap();
    let story = async {
        shown.wait_for(|alarms| alarms.len() == 1).await;
        fs::remove_file(&directory).unwrap();
        shown.wait_for(|alarms| alarms.is_empty()).await;
        assert_eq!(found(&directory).len(), 1);
    };
    tokio::select! {
        () = follow_shared(Arc::new(store), east, directory.clone(), alarms) => {}
        done = tokio::time::timeout(Duration::from_secs(60), story) => done.expect("it is tried again"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_wiped_store_gets_back_what_was_connected_and_nothing_else() {
    let folder = tempfile::tempdir().unwrap();
    let (store, east): (_, ClusterName) = (Fake::new(), "east".parse().unwrap());
    let key = |name: &str| wire::own::mesh_key(&east, &name.parse().unwrap());
    let keys = async || {
        let listed = kvstore::list(&store, wire::own::mesh_prefix(&east), 0).await.unwrap().kvs;
        listed.into_iter().map(|kv| (String::from_utf8(kv.key.into()).unwrap(), kv.value.to_vec())).collect::<Vec<_>>()
    };
    let west = usable();
    for name in ["north", "west"] {
        west.install(folder.path(), &name.parse().unwrap()).unwrap();
    }
    fs::copy(folder.path().join("west"), folder.path().join("by-hand")).unwrap();
    store.put(key("north").into(), Vec::new().into(), None).await.unwrap();
    let story = async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(keys().await, [(key("north"), Vec::new()), (key("west"), west.encode())]);
        uninstall(folder.path(), &"north".parse().unwrap()).unwrap();
        store.wipe(true);
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert_eq!(keys().await, [(key("west"), west.encode())]);
    };
    let write_back = WriteBack { store: Arc::new(store.clone()), own: east.clone(), directory: folder.path().into() };
    tokio::select! {
        () = write_back.run() => unreachable!(),
        () = story => {}
    }
}
