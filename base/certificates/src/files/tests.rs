use std::{os::unix::fs::PermissionsExt, path::PathBuf, time::Duration};

use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, KeyPair};

use super::*;

const DAY: Duration = Duration::from_secs(86_400);

/// A certificate and its key, valid from a day before to a day after now.
fn make(folder: &Path, name: &str, usage: Option<ExtendedKeyUsagePurpose>) -> (PathBuf, PathBuf) {
    let mut params = CertificateParams::new(vec!["a.test".to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = (SystemTime::now() - DAY).into();
    params.not_after = (SystemTime::now() + DAY).into();
    params.extended_key_usages.extend(usage);
    let key = KeyPair::generate().unwrap();
    let cert = params.self_signed(&key).unwrap();
    let (cert_path, key_path) = (folder.join(format!("{name}.crt")), folder.join(format!("{name}.key")));
    fs::write(&cert_path, cert.pem()).unwrap();
    fs::write(folder.join(format!("{name}.der")), cert.der()).unwrap();
    fs::write(&key_path, key.serialize_pem()).unwrap();
    fs::set_permissions(&key_path, fs::Permissions::from_mode(0o600)).unwrap();
    (cert_path, key_path)
}

#[test]
fn each_fault_of_a_file_is_named() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let (good, good_key) = make(folder, "good", Some(ExtendedKeyUsagePurpose::ClientAuth));
    let (server, server_key) = make(folder, "server", Some(ExtendedKeyUsagePurpose::ServerAuth));
    let check = |cert: &Path, key: &Path, now: SystemTime, expected: &str| {
        let got = Authorities::read(&good, now).and_then(|_| Pair::read(cert, key, Purpose::Client, now));
        let got = got.map_or_else(|error| error.to_string(), |_| "ok".to_owned());
        assert!(got.contains(expected), "{got:?} lacks {expected:?}");
    };
    let now = SystemTime::now();
    check(&good, &good_key, now, "ok");
    check(&good, &server_key, now, "good.crt does not match key");
    check(&server, &server_key, now, "serverAuth only, and a client needs extended key usage clientAuth");
    let wrong = Pair::read(&good, &good_key, Purpose::Server, now).map(drop).unwrap_err().to_string();
    assert!(wrong.contains("clientAuth only, and a server needs extended key usage serverAuth"), "{wrong}");
    Pair::read(&server, &server_key, Purpose::Server, now).unwrap();
    check(&good, &good_key, now + 3 * DAY, "expired on ");
    check(&good, &good_key, now - 3 * DAY, "is not valid before ");
    check(&folder.join("good.der"), &good_key, now, "is DER");
    check(&good_key, &good, now, "but PRIVATE KEY: is it the right file?");
    check(&good, &good, now, "BEGIN PRIVATE KEY");
    check(folder, &good_key, now, "is no file");
    check(&folder.join("none"), &good_key, now, "cannot read");
    let variant = |name: &str, text: &str| {
        let path = folder.join(name);
        fs::write(&path, text).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
        path
    };
    check(
        &good,
        &variant("pw", "-----BEGIN ENCRYPTED PRIVATE KEY-----\nAA==\n-----END ENCRYPTED PRIVATE KEY-----"),
        now,
        "is encrypted",
    );
    check(
        &variant("cut", "-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----"),
        &good_key,
        now,
        "damaged certificate",
    );
    fs::set_permissions(&good_key, fs::Permissions::from_mode(0o644)).unwrap();
    check(&good, &good_key, now, "mode 0644");
    fs::set_permissions(&good_key, fs::Permissions::from_mode(0o640)).unwrap();
    check(&good, &good_key, now, "ok");
}

/// Made by `openssl x509 -req` without an extension.
const VERSION_1: &str = "-----BEGIN CERTIFICATE-----\n\
MIIBHjCBxAIUJZyF0FPKs17nCnM9OgosaThMs2EwCgYIKoZIzj0EAwIwEjEQMA4G\n\
A1UEAwwHbWVzaC1jYTAeFw0yNjEyMTkwMDA1MDBaFw0zNjEyMTYwMDA1MDBaMBEx\n\
DzANBgNVBAMMBnJlbW90ZTBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABLia+nuH\n\
KbqMWdqYOY98dIPOdMRHaukuuGqp0nRqAIpzuPalVql0uYlg0Hzbob/NnOsCADHW\n\
G3pk0Vufykd7BBQwCgYIKoZIzj0EAwIDSQAwRgIhAPO7f8EsRf1HPf2v7OtEXWi8\n\
j048oOQtYOkJiPxHmj3YAiEA+mi6Ym53RsfrGmDBCRZExpw9g2icstKHRTALzT9R\n\
mxA=\n\
-----END CERTIFICATE-----";

/// It was refused with "they were not made together", and people looked for another key.
#[test]
fn a_certificate_of_version_1_is_called_one() {
    let parse = |cert: &str, purpose: Purpose| {
        let key = KeyPair::generate().unwrap().serialize_pem();
        let (cert, key) = ((Path::new("a.crt"), cert.to_owned()), (Path::new("a.key"), key));
        Pair::parse(cert, key, purpose, SystemTime::now()).unwrap_err().to_string()
    };
    let error = parse(VERSION_1, Purpose::Client);
    assert!(error.contains("a.crt (CN=remote) is of X.509 version 1, and TLS takes version 3 only"), "{error}");
    assert!(error.contains("extendedKeyUsage=clientAuth"), "{error}");
    assert!(parse(VERSION_1, Purpose::Server).contains("extendedKeyUsage=serverAuth"));
}

/// A key on a curve that TLS here does not know was called damaged.
#[test]
fn a_key_of_another_kind_is_not_called_damaged() {
    let folder = tempfile::tempdir().unwrap();
    let (cert, _) = make(folder.path(), "good", None);
    let cert = (cert.as_path(), fs::read_to_string(&cert).unwrap());
    let key = "-----BEGIN PRIVATE KEY-----\n\
MIHuAgEAMBAGByqGSM49AgEGBSuBBAAjBIHWMIHTAgEBBEIBOXdDOTPIzP6qJaKE\n\
G2twgo7MaTB/ZP84vMIHaUKNPf72/KCyMV2wZqp9UZtO69/opMzKnzognDP2Rd0E\n\
OBtLYIOhgYkDgYYABAEdkPUiHbMZHTpdKLlEYuAvFXkeWqP5gwhicUFX1NtXweS3\n\
7x7bXwj46DJt6XBkeU74y7KUDcr6IoR4RgIUGQTXyQF13ZNrhDJ/u2DMsAUHt4tB\n\
t5HPRacMLtr594WYX2IDMY+HBqZTRBdRc9QK3Lu1pGHyzsMj13zWfEGYoHtZ0uAw\n\
rQ==\n\
-----END PRIVATE KEY-----";
    let error = Pair::parse(cert, (Path::new("a.key"), key.to_owned()), Purpose::Client, SystemTime::now());
    let error = error.map(drop).unwrap_err().to_string();
    assert!(error.contains("a.key cannot be used for TLS") && error.contains("P-256"), "{error}");
}

/// After a rotation the file with the old authority was refused, and with it every connection.
#[test]
fn an_expired_authority_of_a_bundle_is_named_and_left_out() {
    let folder = tempfile::tempdir().unwrap();
    let (old, _) = make(folder.path(), "old", None);
    let read = |path: &Path| fs::read_to_string(path).unwrap();
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, "new");
    params.not_after = (SystemTime::now() + 30 * DAY).into();
    let new = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
    let bundle = folder.path().join("ca.crt");
    fs::write(&bundle, read(&old) + &new.pem()).unwrap();
    let now = SystemTime::now();
    let both = Authorities::read(&bundle, now).unwrap();
    assert_eq!((both.certificates.len(), both.left_out.len()), (2, 0));
    let one = Authorities::read(&bundle, now + 3 * DAY).unwrap();
    assert_eq!(one.certificates, [new.der().clone()]);
    assert!(
        one.left_out[0].contains("ca.crt: authority CN=old expired on ") && one.left_out.len() == 1,
        "{:?}",
        one.left_out
    );
    let none = Authorities::read(&bundle, now + 300 * DAY).unwrap_err().to_string();
    assert!(none.contains("expired on "), "{none}");
}

#[test]
fn files_that_were_saved_on_windows_are_read() {
    let folder = tempfile::tempdir().unwrap();
    let (cert, key) = make(folder.path(), "good", None);
    for path in [&cert, &key] {
        let text = fs::read_to_string(path).unwrap().replace('\n', "\r\n");
        fs::write(path, format!("\u{feff}{text}")).unwrap();
    }
    let now = SystemTime::now();
    Authorities::read(&cert, now).unwrap();
    Pair::read(&cert, &key, Purpose::Client, now).unwrap();
}
