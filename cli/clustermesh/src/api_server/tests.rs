use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use certificates::authority::Authority;
use certificates::{Authorities, Pair, Purpose};

use super::*;

/// The first host of alpha, as `causeway up` leaves it.
pub(in super::super) fn first_host(folder: &tempfile::TempDir) -> Layout {
    let layout = Layout { config: folder.path().join("etc"), ..Default::default() };
    fs::create_dir_all(layout.pki()).unwrap();
    let (_, made) = Authority::create("alpha").unwrap();
    let (certificate, key) = layout.pair("ca");
    files::write(&certificate, &made.certificate, files::PUBLIC).unwrap();
    files::write(&key, &made.key, files::PRIVATE).unwrap();
    files::write(&layout.cluster(), "cluster-name: \"alpha\"\ncluster-id: 1\n", files::PUBLIC).unwrap();
    layout
}

/// What `enable` writes there.
pub(in super::super) fn enabled(layout: &Layout, cluster: &str, address: IpAddr) -> Result<()> {
    write(layout, cluster, address)
}

#[test]
fn only_the_first_host_of_a_cluster_gives_access() {
    let folder = tempfile::tempdir().unwrap();
    let layout = first_host(&folder);
    assert_eq!(super::first_host(&layout).unwrap().own.name.as_str(), "alpha");
    fs::remove_file(layout.pair("ca").1).unwrap();
    let error = super::first_host(&layout).map(drop).unwrap_err().to_string();
    assert!(error.contains("run the command on the first host of cluster alpha"), "{error}");
    fs::remove_file(layout.cluster()).unwrap();
    let error = super::first_host(&layout).map(drop).unwrap_err().to_string();
    assert!(error.contains("this host is in no cluster yet"), "{error}");
}

/// With a certificate of the cluster's own authority, another cluster could write to its store.
#[test]
fn clients_of_other_clusters_have_an_authority_of_their_own() {
    let folder = tempfile::tempdir().unwrap();
    let layout = first_host(&folder);
    assert_eq!(urls(&layout).unwrap(), None);
    write(&layout, "alpha", "2001:db8::1".parse().unwrap()).unwrap();
    assert_eq!(urls(&layout).unwrap().unwrap(), ["https://[2001:db8::1]:12479"]);
    let now = std::time::SystemTime::now();
    let (certificate, key) = layout.pair(PROCESS);
    Pair::read(&certificate, &key, Purpose::Server, now).unwrap();
    let subject = |path: &PathBuf| {
        let read = Authorities::read(path, now).unwrap();
        certificates::subject_of(&read.certificates[0]).unwrap()
    };
    assert_eq!(subject(&layout.pair("ca").0), "CN=alpha");
    assert_eq!(subject(&layout.pair(Pki::CLIENTS).0), "CN=alpha-mesh");
    let text = files::read(&layout.process(PROCESS)).unwrap().unwrap();
    assert!(text.contains("/pki/mesh-ca.crt\n") && !text.contains("/pki/ca.crt"), "{text}");
    let mode = |path: PathBuf| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!((mode(key), mode(layout.pair(Pki::CLIENTS).1)), (0o600, 0o600));
}

#[test]
fn the_address_is_the_one_at_which_hosts_reach_the_store() {
    let check = |endpoints: &[&str], expected: Option<&str>| {
        let endpoints: Vec<String> = endpoints.iter().map(|endpoint| (*endpoint).to_owned()).collect();
        assert_eq!(address_of(&endpoints), expected.map(|address| address.parse().unwrap()), "{endpoints:?}");
    };
    check(&["https://127.0.0.1:2379", "https://192.0.2.1:2379"], Some("192.0.2.1"));
    check(&["https://[2001:db8::1]:2379"], Some("2001:db8::1"));
    check(&["https://store.example:2379", "unix:///run/store.sock"], None);
    check(&[], None);
}
