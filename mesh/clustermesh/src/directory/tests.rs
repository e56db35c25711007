use super::*;

#[test]
fn files_with_endpoints_are_clusters() {
    let folder = tempfile::tempdir().unwrap();
    let good = "endpoints: [\"http://127.0.0.1:2379\"]\n";
    for (name, text) in [
        ("west", good),
        ("..data", good),
        (".west.swp", good),
        ("east", good),
        ("West", good),
        ("default", good),
        ("common-etcd-client.crt", "-----BEGIN"),
        ("north", "endpoints: 7"),
        ("misspelled", "endpoint: [http://127.0.0.1:2379]"),
        ("cut", ""),
        ("ca", "Certificate:\n-----BEGIN CERTIFICATE-----"),
        ("notes.txt", "no cluster's name"),
    ] {
        fs::write(folder.path().join(name), text).unwrap();
    }
    fs::create_dir(folder.path().join("south")).unwrap();
    std::os::unix::fs::symlink("/nowhere", folder.path().join("moved")).unwrap();
    let found = Directory::read(folder.path(), &"east".parse().unwrap()).unwrap();
    assert_eq!(found.remotes.keys().map(ClusterName::as_str).collect::<Vec<_>>(), ["west"]);
    assert_eq!(
        found.problems.keys().collect::<Vec<_>>(),
        ["West", "cut", "default", "east", "misspelled", "moved", "north"]
    );
    assert_eq!(found.keep.iter().map(ClusterName::as_str).collect::<Vec<_>>(), ["cut", "misspelled", "moved", "north"]);
    assert!(found.problems["misspelled"].contains("endpoint"), "{:?}", found.problems);
    let meant = client_files(folder.path()).unwrap();
    let meant: Vec<_> = meant.iter().map(|(name, _)| name.as_str()).collect();
    assert_eq!(meant, ["West", "cut", "default", "east", "misspelled", "moved", "north", "west"]);
    assert!(Directory::read(&folder.path().join("nowhere"), &"east".parse().unwrap()).is_err());
}

#[test]
fn ranges_lie_beside_the_file_of_their_cluster() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("west"), "endpoints: [\"http://127.0.0.1:2379\"]\n").unwrap();
    let check = |text: &str, expect: Result<&[&str], &str>| {
        fs::write(folder.path().join("west.cidrs"), text).unwrap();
        let found = Directory::read(folder.path(), &"east".parse().unwrap()).unwrap();
        let cidrs = found.remotes.values().flat_map(|file| &file.cidrs).map(Prefix::to_string);
        match expect {
            Ok(expect) => assert_eq!(
                (cidrs.collect::<Vec<_>>(), found.keep),
                (expect.iter().map(|it| (*it).to_owned()).collect(), vec![])
            ),
            Err(rule) => {
                assert!(found.problems["west"].ends_with(rule), "{:?}", found.problems);
                assert_eq!(found.keep, ["west".parse().unwrap()], "the cluster keeps what it had");
            }
        }
    };
    check("# pods\n10.2.0.0/16\n\nfd00:2::/48 # and IPv6\n", Ok(&["10.2.0.0/16", "fd00:2::/48"]));
    check("# of west\r10.2.0.0/16\r10.3.0.0/33\r", Err("west.cidrs:3: prefix length 33 is too long for 10.3.0.0"));
    check("10.2.0.0/16\n10.3.0.0/33\n", Err("west.cidrs:2: prefix length 33 is too long for 10.3.0.0"));
}
