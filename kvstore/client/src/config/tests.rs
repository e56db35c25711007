use super::*;

fn parse(text: &str) -> Result<EtcdConfig, String> {
    parse_config(Path::new("west"), text).map_err(|error| runtime::chain(&error))
}

#[test]
fn the_file_of_a_stock_mesh_is_understood() {
    let config = parse(
        "endpoints:\n- https://west.mesh.cilium.io:2379\n- https://10.0.0.1:2379\n\
         trusted-ca-file: /var/lib/cilium/clustermesh/common-etcd-client-ca.crt\n\
         cert-file: /c.crt\nkey-file: /c.key\n",
    );
    let config = config.unwrap();
    assert_eq!(config.endpoints.len(), 2);
    assert!(config.is_tls());
    assert!(!parse("endpoints: [\"http://127.0.0.1:2379\"]").unwrap().is_tls());
    assert!(parse("endpoints: [\"127.0.0.1:2379\"]\nca-file: /ca").unwrap().is_tls());
    assert!(parse("endpoints: [\"http://[fd00::1]:2379\", \"http://etcd:1/\"]").is_ok());
}

#[test]
fn a_field_that_is_hidden_from_0_2_counts() {
    let file = |line: &str| parse(&format!("endpoints: [\"http://store:1\"]\n{line}\n")).unwrap().address_file;
    assert_eq!(file("#+causeway address-file: /a"), Some("/a".into()));
    assert_eq!(file("# address-file: /a"), None);
    assert_eq!(file("# #+causeway address-file: /a"), None);
}

#[test]
fn a_host_has_the_addresses_of_its_alias() {
    let text = "endpoints: [\"https://west.mesh.cilium.io:32379\", \"https://10.0.0.1:1\"]\nca-file: /ca\n\
                cilium-host-aliases:\n- hostname: west.mesh.cilium.io\n  ips: [192.0.2.1, \"fd00::1\"]\n";
    let config = parse(text).unwrap();
    let authorities = |endpoint: &String| {
        let authority = |address| match address {
            Address::Tcp { authority, host } => format!("{authority} {host}"),
            Address::Unix(path) => path.display().to_string(),
        };
        config.addresses(endpoint).into_iter().map(authority).collect::<Vec<_>>().join(", ")
    };
    let expect = "192.0.2.1:32379 west.mesh.cilium.io, [fd00::1]:32379 west.mesh.cilium.io";
    assert_eq!(authorities(&config.endpoints[0]), expect, "certificates are checked for the name");
    assert_eq!(authorities(&config.endpoints[1]), "10.0.0.1:1 10.0.0.1");
}

#[test]
fn what_cannot_be_honoured_is_refused() {
    fn check(text: &str, part: &str) {
        let error = parse(text).unwrap_err();
        assert!(error.contains(part), "{text}: {error}");
    }
    check("endpoints: []", "no endpoints");
    check("endpoints: [\"http://a:1\"]\ntrust-ca-file: x", "trust-ca-file");
    check("endpoints: [\"ftp://a:1\"]", "ftp://a:1");
    check("endpoints: [\"http://a\"]", "http://a");
    check("endpoints: [\"http://a:1\", \"https://b:1\"]\nca-file: /x", "mix");
    check("endpoints: [\"https://a:1\"]", "trusted-ca-file");
    check("endpoints: [\"https://a:1\"]\nca-file: /x\ncert-file: /c", "key-file");
    check("endpoints: [\"http://a:1\"]\nusername: x", "password");
    check("endpoints: [\"https://a:1\"]\ninsecure-skip-tls-verify: true", "insecure-skip-tls-verify");
    check("endpoints: 7", "west:1:12 is no etcd client configuration");
    check("endpoints: [\"http://a:1\"]\nendpoints: [\"http://b:1\"]", "west:2:1");
    let alias = |text: &str| format!("endpoints: [\"http://a:1\"]\ncilium-host-aliases: [{text}]");
    check(&alias("{hostname: a, ips: []}"), "a has no ips");
    check(&alias("{hostname: a, ips: [b]}"), "invalid IP address");
    check(&alias("{hostname: a, ips: [::1]}, {hostname: a, ips: [::1]}"), "a is listed twice");
    check(" ", "is empty");
    check("endpoints: [\"http://fd00::1:2379\"]", "needs brackets");
    check("endpoints: [\"http://[fd00::1]\"]", "port is missing");
    check("endpoints: [\"http://a:0\"]", "1 to 65535");
    check("endpoints: [\"http://:1\"]", "host is missing");
    check("endpoints: [\"http://a:1/x\"]", "nothing but a host");
}

#[test]
fn a_password_in_an_endpoint_is_not_repeated() {
    for text in [
        "endpoints: [\"http://root:hunter@a:1\"]",
        "endpoints: [\"root:hunter@a:1\"]",
        "endpoints: http://root:hunter@a:1",
    ] {
        let error = parse(text).unwrap_err();
        assert!(!error.contains("hunter"), "{error}");
    }
}

#[test]
fn a_missing_certificate_is_named() {
    let config = parse("endpoints: [\"https://a:1\"]\ntrusted-ca-file: /nowhere/ca.crt").unwrap();
    let error = runtime::chain(&config.check_certificates(SystemTime::now()).unwrap_err());
    assert!(error.starts_with("cannot read /nowhere/ca.crt: No such file"), "{error}");
}

#[test]
fn a_file_that_was_saved_on_windows_is_understood() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("west");
    fs::write(&path, "\u{feff}endpoints:\r\n- http://192.0.2.1:2379\r\nusername: me\r\npassword: a b\r\n").unwrap();
    let config = load_config(&path).unwrap();
    assert_eq!(config.endpoints, ["http://192.0.2.1:2379"]);
    assert_eq!(config.password.as_deref(), Some("a b"));
}
