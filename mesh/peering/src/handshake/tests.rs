use certificates::Details;
use certificates::authority::Authority;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::facts::tests::facts;
use crate::{Outcome, Request, Response, Service, write_pair};

const HOUR: Duration = Duration::from_secs(3600);

struct Side {
    host: Host,
    endpoints: Vec<String>,
    _folder: tempfile::TempDir,
}

impl Side {
    fn new(name: &str, id: u8) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let pki = Pki { directory: folder.path().into(), users: folder.path().join("users.yaml") };
        for authority in ["ca", Pki::CLIENTS] {
            write_pair(&pki.pair(authority), &Authority::create(authority).unwrap().1).unwrap();
        }
        let host = Host { pki, facts: facts(name, id), connected: Vec::new(), now: SystemTime::now() };
        Self { host, endpoints: vec![format!("https://192.0.2.{id}:12479")], _folder: folder }
    }

    /// Files go through their text, as they do between clusters.
    fn invite(&self, to: &str) -> Invitation {
        let invitation = self.host.invite(&to.parse().unwrap(), &self.endpoints, 10 * HOUR).unwrap();
        Invitation::parse(&invitation.text().unwrap()).unwrap()
    }

    fn join(&self, invitation: &Invitation) -> Result<Reply> {
        Reply::parse(&self.host.join(invitation, &self.endpoints, 100 * HOUR)?.text()?)
    }

    fn ask(&self, request: &Request, client: Option<&str>) -> Outcome {
        let client = client.map(x509_der);
        let answer = Service(self.host.pki.clone()).answer(
            &serde_json::to_vec(request).unwrap(),
            client.as_deref(),
            self.host.now,
        );
        serde_json::from_slice::<Response>(&answer).unwrap().outcome
    }

    fn users(&self) -> Vec<String> {
        self.host.pki.users().unwrap().names().map(str::to_owned).collect()
    }
}

fn x509_der(text: &str) -> Vec<u8> {
    use rustls::pki_types::{CertificateDer, pem::PemObject};
    CertificateDer::from_pem_slice(text.as_bytes()).unwrap().to_vec()
}

#[track_caller]
fn refused<T>(result: Result<T>, part: &str) {
    let error = format!("{:#}", result.map(drop).unwrap_err());
    assert!(error.contains(part), "{part}: {error}");
}

/// Both sides after `accept`, and west's certificate.
fn met() -> (Side, Side, String) {
    let (east, west) = (Side::new("east", 1), Side::new("west", 2));
    let invitation = east.invite("west");
    let fetch = Request::Fetch { token: invitation.token.clone() };
    let reply = west.join(&invitation).unwrap();
    assert!(!invitation.text().unwrap().contains("PRIVATE") && !reply.text().unwrap().contains("PRIVATE"));
    assert!(!reply.text().unwrap().contains(&invitation.token));
    assert_eq!((east.ask(&fetch, None), east.users()), (Outcome::Open, vec![]), "nothing before `accept`");
    east.host.accept(&reply).unwrap();
    let Outcome::Granted { certificate: Some(certificate), .. } = east.ask(&fetch, None) else { panic!() };
    assert!(matches!(east.ask(&fetch, None), Outcome::Refused(why) if why.contains("was used on")), "once");
    refused(east.host.accept(&reply), "is valid once");
    refused(west.join(&invitation), "is valid once");
    (east, west, certificate)
}

#[test]
fn two_files_make_each_cluster_a_user_of_the_other() {
    let (east, west, certificate) = met();
    assert_eq!((east.users(), west.users()), (vec!["remote-west".to_owned()], vec!["remote-east".to_owned()]));
    let details = Details::first(&certificate).unwrap();
    assert_eq!((details.common_name.as_str(), details.validity()), ("remote-west", 10 * HOUR));
}

#[test]
fn an_invitation_that_is_old_or_for_others_is_refused_by_name() {
    let (east, mut west) = (Side::new("east", 1), Side::new("west", 2));
    refused(west.join(&east.invite("north")), "meant for cluster \"north\", and this is west");
    refused(east.join(&east.invite("west")), "this cluster wrote it");
    refused(Side::new("west", 1).join(&east.invite("west")), "both have cluster id 1");
    west.host.now += 25 * HOUR;
    refused(west.join(&east.invite("west")), "too old");
    west.host.now -= 25 * HOUR + HOUR / 2;
    refused(west.join(&east.invite("west")), "set the clocks");
    assert_eq!(west.users(), [""; 0]);
}

#[test]
fn a_reply_that_is_old_changed_or_from_others_is_refused_by_name() {
    let (mut east, west) = (Side::new("east", 1), Side::new("west", 2));
    let reply = west.join(&east.invite("west")).unwrap();
    refused(Side::new("north", 3).host.accept(&reply), "meant for cluster \"east\", and this is north");
    refused(Side::new("east", 1).host.accept(&reply), "an invitation that this host does not know");
    refused(east.host.accept(&Reply { invitation: "../ca.key".into(), ..reply.clone() }), "does not know");
    let mut changed = reply.clone();
    changed.from.certificate_request = authority::request().unwrap().1;
    refused(east.host.accept(&changed), "was changed after `join`");
    assert_ne!(changed.fingerprint(), reply.fingerprint());
    let passed_on = Invitation { to: "north".into(), ..east.invite("west") };
    refused(east.host.accept(&Side::new("north", 3).join(&passed_on).unwrap()), "the invitation was for west");
    east.host.now += 25 * HOUR;
    refused(east.host.accept(&reply), "too old");
    assert!(east.host.pki.revoke(&"west".parse().unwrap(), east.host.now).unwrap());
    refused(east.host.accept(&reply), "withdrawn");
    assert_eq!(east.users(), [""; 0]);
}

#[test]
fn a_certificate_is_renewed_when_it_is_due_and_while_its_user_lasts() {
    let (mut east, _, certificate) = met();
    let trusts = crate::protocol::fingerprint_of(east.host.pki.server_authority().unwrap().certificate());
    let renew = Request::Renew { request: authority::request().unwrap().1, trusts };
    let is_renewed = |east: &Side| match east.ask(&renew, Some(&certificate)) {
        Outcome::Granted { certificate, .. } => certificate.is_some(),
        other => panic!("{other:?}"),
    };
    assert_eq!(east.host.pki.users_behind().unwrap(), ["remote-west"]);
    assert!(!is_renewed(&east) && east.host.pki.users_behind().unwrap().is_empty());
    assert!(matches!(east.ask(&renew, None), Outcome::Refused(_)));
    east.host.now += 6 * HOUR;
    assert!(is_renewed(&east));

    east.host.now -= 6 * HOUR;
    let pki = east.host.pki.clone();
    write_pair(&pki.pair(Pki::CLIENTS), &pki.authority(Pki::CLIENTS).unwrap().rotate().unwrap()).unwrap();
    assert!(is_renewed(&east) && pki.users_behind().unwrap() == ["remote-west"], "after a rotation");
    pki.revoke(&"west".parse().unwrap(), east.host.now).unwrap();
    assert_eq!(east.ask(&renew, Some(&certificate)), Outcome::Refused("the access of remote-west has ended".into()));
}

#[test]
fn an_interrupted_rotation_leaves_an_authority_that_works() {
    let east = Side::new("east", 1);
    let (pki, (certificate, key)) = (&east.host.pki, east.host.pki.pair("ca"));
    let new = pki.authority("ca").unwrap().rotate().unwrap();
    std::fs::write(key.with_extension("key.next"), &new.key).unwrap();
    assert!(!pki.authority("ca").unwrap().is_rotating());
    std::fs::write(certificate, &new.certificate).unwrap();
    assert!(pki.authority("ca").unwrap().is_rotating());
}

/// A damaged file is refused, or says the same as before, or has another fingerprint.
#[test]
fn no_change_of_a_file_goes_unnoticed() {
    let (east, west) = (Side::new("east", 1), Side::new("west", 2));
    let invitation = east.invite("west");
    let reply = west.join(&invitation).unwrap();
    let (text, facts) = (reply.text().unwrap(), east.host.check_reply(&reply).unwrap().0);
    assert_eq!(Reply::parse(&text.replace('\n', "\r\n")).unwrap().fingerprint(), reply.fingerprint());
    refused(Invitation::parse(&text), "it is a reply");
    refused(Reply::parse(&invitation.text().unwrap()), "it is an invitation");
    refused(Reply::parse(&"#".repeat(crate::MAX_BYTES + 1)), "more than");
    let mut random = rand::rngs::StdRng::seed_from_u64(24);
    for _ in 0..300 {
        let mut bytes = text.clone().into_bytes();
        let at = random.random_range(0..bytes.len());
        match random.random_range(0..3) {
            0 => bytes.truncate(at),
            1 => drop(bytes.remove(at)),
            _ => bytes[at] = random.random(),
        }
        let Ok(changed) = Reply::parse(&String::from_utf8_lossy(&bytes)) else { continue };
        if let Ok((found, _)) = east.host.check_reply(&changed) {
            // They are outside the proof, which release 0.3.0 must be able to check.
            let found = Facts { options: facts.options.clone(), ..found };
            assert_eq!((found, changed.fingerprint()), (facts.clone(), reply.fingerprint()));
        }
    }
}

/// People paste these files into mail and chat, which refused them in the words of a YAML parser.
#[test]
fn a_pasted_file_is_the_same_file() {
    fn each_line(text: &str, change: impl Fn(&str) -> String) -> String {
        text.lines().map(|line| change(line) + "\n").collect()
    }
    let wrap = |line: &str| match line.get(..72).filter(|_| line.len() > 72).and_then(|start| start.rfind(' ')) {
        Some(at) => format!("{}\n{}", &line[..at], &line[at + 1..]),
        None => line.to_owned(),
    };
    let forms = |text: String| {
        let quoted = each_line(&text, |line| format!("> {line}"));
        [
            each_line(&text, wrap),
            each_line(&quoted, wrap),
            each_line(&quoted, |line| format!(">{line}\n>>")),
            each_line(&text, |line| format!("    {line}")),
            each_line(&text, |line| line.replace("  ", "\u{a0} ")),
            text.replace('\n', "\r\n\r\n"),
            format!("```yaml\n{text}```\n"),
            format!("Hello,\n\nhere it is:\n{text}\nRegards\n-- \nphone: 1\n"),
            format!("On Monday you wrote:\n{quoted}\nThanks\n"),
        ]
    };
    let (east, west) = (Side::new("east", 1), Side::new("west", 2));
    let invitation = east.invite("west");
    let reply = west.join(&invitation).unwrap();
    for text in forms(invitation.text().unwrap()) {
        assert!(Invitation::parse(&text).expect(&text) == invitation, "{text}");
        refused(Reply::parse(&text), "it is an invitation");
    }
    for text in forms(reply.text().unwrap()) {
        assert!(Reply::parse(&text).expect(&text) == reply, "{text}");
    }
    let text = invitation.text().unwrap();
    assert!(text.lines().all(|line| line.len() <= 70), "mail wraps longer lines: {text}");
    refused(Invitation::parse(&text.repeat(2)), "keep only the one that is meant");
    refused(Invitation::parse(&text[..text.len() / 2]), "was it cut off or wrapped?");
}
