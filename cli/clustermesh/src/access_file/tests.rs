use certificates::Purpose;
use certificates::authority::Authority;

use super::*;

fn own(name: &str, id: &str) -> Own {
    Own { name: name.parse().unwrap(), id: id.parse().unwrap(), layout: ClusterIdLayout::default() }
}

fn remote(name: &str, id: u32) -> Remote {
    Remote { name: name.parse().unwrap(), id: ClusterId::try_new(id).unwrap() }
}

/// What alpha hands to beta.
fn good() -> AccessFile {
    let (authority, _) = Authority::create("alpha").unwrap();
    let made = authority.issue("remote-beta", &[], Purpose::Client).unwrap();
    AccessFile {
        cluster_name: "alpha".to_owned(),
        cluster_id: 1,
        max_connected_clusters: 255,
        options: None,
        reader: "beta".to_owned(),
        endpoints: vec!["https://192.0.2.1:12479".to_owned(), "https://[2001:db8::1]:12479".to_owned()],
        authority: authority.certificate().to_owned(),
        certificate: made.certificate,
        key: made.key,
    }
}

#[test]
fn what_is_printed_is_read_and_a_later_version_may_add_to_it() {
    let good = good();
    let text = format!("{}further: 1\n", good.text());
    let read = AccessFile::parse(&text).unwrap();
    assert_eq!(read.endpoints, good.endpoints);
    assert_eq!((read.authority, read.certificate, &read.key), (good.authority, good.certificate, &good.key));
    assert!(text.starts_with("# Lets cluster beta read cluster alpha. It holds a private key"), "{text}");
}

#[test]
fn another_file_is_refused_without_showing_what_is_in_it() {
    for text in ["", "apiVersion: v1\n", "key: |\n  secret-7d1f\n", "key: [secret-7d1f", "\u{0}secret-7d1f"] {
        let error = format!("{:#}", AccessFile::parse(text).map(drop).unwrap_err());
        assert!(error.starts_with("it is not what `causeway clustermesh access` prints: "), "{text:?}: {error}");
        assert!(!error.contains("secret-7d1f"), "{error}");
    }
    let error = AccessFile::parse(&"#".repeat(MAX_BYTES as usize + 1)).map(drop).unwrap_err().to_string();
    assert!(error.contains("more than 65536 bytes"), "{error}");
}

#[test]
fn each_rule_is_named_when_it_is_broken() {
    let good = good();
    let now = SystemTime::now();
    let connected = [remote("gamma", 3), remote("delta", 0)];
    let us = own("beta", "2");
    assert_eq!(good.check(&us, &connected, now).unwrap(), remote("alpha", 1));
    let again = [remote("alpha", 1)];
    good.check(&us, &again, now).expect("who is connected gets a new certificate");

    let refused = |file: &AccessFile, own: &Own, connected: &[Remote], part: &str| {
        let error = format!("{:#}", file.check(own, connected, now).unwrap_err());
        assert!(error.contains(part), "{part}: {error}");
    };
    refused(&good, &own("alpha", "2"), &[], "a cluster does not read itself");
    refused(&good, &own("west", "2"), &[], "it is for cluster \"beta\", and this host is of west");
    refused(&good, &own("beta", "1"), &[], "alpha and beta both have cluster-id 1");
    refused(&good, &own("beta", "0"), &[], "this cluster cannot be in a mesh");
    refused(&good, &us, &[remote("gamma", 1)], "alpha and gamma, which is connected, both have cluster-id 1");
    refused(&good, &us, &[remote("alpha", 7)], "disconnect alpha` first");

    let check = |change: &dyn Fn(&mut AccessFile), part: &str| {
        let mut file = good.clone();
        change(&mut file);
        refused(&file, &us, &[], part);
    };
    check(&|file| file.cluster_name = "../alpha".to_owned(), "../alpha");
    check(&|file| file.cluster_name = "default".to_owned(), "\"default\" is reserved");
    check(&|file| file.cluster_id = 0, "ClusterID 0 is reserved");
    check(&|file| file.cluster_id = 512, "512");
    check(&|file| file.max_connected_clusters = 511, "all clusters of a mesh must have the same");
    check(&|file| file.max_connected_clusters = 7, "neither 255 nor 511");
    check(&|file| file.endpoints.clear(), "0 endpoints");
    check(&|file| file.endpoints = vec!["https://a:1".to_owned(); 17], "17 endpoints");
    check(&|file| file.endpoints.push("http://192.0.2.1:1".to_owned()), "\"http://192.0.2.1:1\" is not https://");
    check(&|file| file.endpoints = vec!["https://192.0.2.1".to_owned()], "the port is missing");
    check(&|file| file.authority = file.key.clone(), "authority holds no PEM block");
    check(&|file| file.certificate.clear(), "certificate holds no PEM block");
    check(&|file| file.key = self::good().key, "certificate certificate does not match key key");
    let (authority, _) = Authority::create("x").unwrap();
    let server = authority.issue("x", &[], Purpose::Server).unwrap();
    let server =
        |file: &mut AccessFile| (file.certificate, file.key) = (server.certificate.clone(), server.key.clone());
    check(&server, "a client needs extended key usage clientAuth");
    let late = now + std::time::Duration::from_secs(20 * 365 * 86_400);
    assert!(good.check(&us, &[], late).unwrap_err().to_string().contains("expired on"));
}
