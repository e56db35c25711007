use super::*;
use crate::names_of;

fn der(pem: &str) -> Vec<u8> {
    x509_parser::pem::parse_x509_pem(pem.as_bytes()).unwrap().1.contents
}

/// A client must not choose the name in its certificate.
#[test]
fn who_asks_gets_the_name_that_the_authority_gives() {
    let (_, made) = Authority::create("east").unwrap();
    let authority = Authority::load(&made).unwrap();
    let key = KeyPair::generate().unwrap();
    let mut greedy = CertificateParams::new(vec!["store.example".to_owned()]).unwrap();
    greedy.distinguished_name.push(DnType::CommonName, "root");
    let greedy = greedy.serialize_request(&key).unwrap().pem().unwrap();
    let signed = der(&authority.sign(&greedy, "node").unwrap());
    let (_, parsed) = x509_parser::parse_x509_certificate(&signed).unwrap();
    assert_eq!(parsed.subject().to_string(), "CN=node");
    assert_eq!(names_of(&parsed), ["no name"]);
    let (_, issuer) = x509_parser::pem::parse_x509_pem(made.certificate.as_bytes()).unwrap();
    let issuer = issuer.parse_x509().unwrap();
    parsed.verify_signature(Some(issuer.public_key())).unwrap();
}

#[test]
fn what_is_no_request_is_refused() {
    let (authority, _) = Authority::create("east").unwrap();
    let error = authority.sign("-----BEGIN NONSENSE-----", "node").unwrap_err();
    assert_eq!(error.to_string(), "this is no certificate signing request in PEM");
    assert_eq!(fingerprint(b"").len(), 64);
}

const DAY: Duration = Duration::from_secs(86_400);

/// Whether a server that trusts these authorities accepts a client.
fn is_accepted(client: &CertifiedKey, trusted: &str) -> bool {
    use rustls::pki_types::{CertificateDer, UnixTime, pem::PemObject};
    let all = |text: &str| CertificateDer::pem_slice_iter(text.as_bytes()).flatten().collect::<Vec<_>>();
    let mut roots = rustls::RootCertStore::empty();
    roots.add_parsable_certificates(all(trusted));
    let provider = crate::crypto_provider().into();
    let verifier = rustls::server::WebPkiClientVerifier::builder_with_provider(roots.into(), provider).build().unwrap();
    let chain = all(&client.certificate);
    verifier.verify_client_cert(&chain[0], &chain[1..], UnixTime::now()).is_ok()
}

#[test]
fn during_a_rotation_both_generations_accept_each_other() {
    let client = |authority: &Authority| authority.issue("remote", &[], Purpose::Client).unwrap();
    let (old, _) = Authority::create("Cilium CA").unwrap();
    let made = old.rotate().unwrap();
    let new = Authority::load(&made).unwrap();
    assert!(new.is_rotating() && !old.is_rotating());
    assert!(is_accepted(&client(&new), old.certificate()), "a peer that was not told accepts the new certificates");
    assert!(is_accepted(&client(&old), new.certificate()), "its own certificate stays valid");

    let done = Authority::load(&CertifiedKey { certificate: new.without_predecessor(), ..made }).unwrap();
    assert!(!done.is_rotating() && is_accepted(&client(&new), done.certificate()));
    assert!(!is_accepted(&client(&old), done.certificate()) && !is_accepted(&client(&done), old.certificate()));
    assert!(done.has_issued(&client(&new).certificate) && !done.has_issued(&client(&old).certificate));
    assert_eq!(Details::first(&done.rotate().unwrap().certificate).unwrap().common_name, "Cilium CA #3");
}

#[test]
fn a_renewed_certificate_differs_in_key_and_dates_only() {
    let authority = Authority::create("east").unwrap().0.valid_for(20 * DAY);
    let hosts = ["*.mesh.cilium.io", "192.0.2.1", "2001:db8::1"].map(str::to_owned);
    let old = authority.issue("server", &hosts, Purpose::Server).unwrap();
    let new = authority.valid_for(DAY).renew(&old.certificate).unwrap();
    let [old, new] = [old, new].map(|made| Details::first(&made.certificate).unwrap());
    assert_eq!((&*new.common_name, &*new.hosts, &*new.purposes), ("server", &hosts[..], &[Purpose::Server][..]));
    assert!(new.validity() == 20 * DAY && new.public_key != old.public_key);
    assert!(!new.is_due(SystemTime::now() + 9 * DAY) && new.is_due(SystemTime::now() + 11 * DAY));
    assert!(!new.is_due_or_early(SystemTime::now()) && new.is_due_or_early(new.not_before - DAY));
}

#[test]
fn an_authority_with_the_key_of_another_one_is_refused() {
    let [one, other] = ["one", "other"].map(|name| Authority::create(name).unwrap().1);
    let mixed = Authority::load(&CertifiedKey { certificate: one.certificate, key: other.key });
    assert!(matches!(mixed, Err(AuthorityError::Mismatch)));
}

/// Helm writes RSA keys as PKCS #1, and cfssl writes those on a curve as SEC 1.
#[test]
fn keys_in_the_forms_of_other_tools_sign() {
    let folder = tempfile::tempdir().unwrap();
    for generate in ["genrsa -traditional 2048", "ecparam -genkey -name prime256v1", "ecparam -genkey -name secp384r1"]
    {
        let script = format!("openssl {generate} >key && openssl req -x509 -key key -subj /CN=theirs >certificate");
        let run = std::process::Command::new("sh").args(["-c", &script]).current_dir(&folder).output().unwrap();
        assert!(run.status.success(), "{run:?}");
        let [certificate, key] = ["certificate", "key"].map(|name| std::fs::read_to_string(folder.path().join(name)));
        let authority =
            Authority::load(&CertifiedKey { certificate: certificate.unwrap(), key: key.unwrap() }).unwrap();
        let successor = Authority::load(&authority.rotate().unwrap()).unwrap();
        let client = successor.issue("remote", &[], Purpose::Client).unwrap();
        assert!(is_accepted(&client, authority.certificate()), "{generate}");
    }
}
