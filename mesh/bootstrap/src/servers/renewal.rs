//! Renews the certificates of this server's member, and those that a wrong clock has made. The store uses changed files for its next connection.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::Result;
use certificates::Details;

use super::{MEMBERS_CA, authority};
use crate::accounts::ROOT;
use crate::first_host::Writer;
use crate::{Layout, files, hubble};

const PAIRS: [&str; 2] = ["member", "member-client"];
/// Those of a server that the cluster's authority has signed.
const OF_CLUSTER: [&str; 4] = ["store", "client", ROOT, hubble::PAIR];
const EVERY: Duration = Duration::from_secs(20);

/// Never returns.
pub(crate) async fn keep_renewing(pki: PathBuf) {
    let mut said = None;
    loop {
        let problem = renew(&pki, runtime::wall()).err().map(|error| format!("{error:#}"));
        if let Some(problem) = problem.as_ref().filter(|_| problem != said) {
            tracing::warn!("cannot renew the certificates of this server's member: {problem}");
        }
        said = problem;
        tokio::time::sleep(EVERY).await;
    }
}

/// Renews a server's certificates that were issued while its clock was ahead. Neither store nor join server starts with those.
///
/// # Errors
///
/// When a file cannot be read or written.
pub fn renew_early_certificates(layout: &Layout) -> Result<()> {
    renew_early(layout, runtime::wall())
}

fn renew_early(layout: &Layout, now: SystemTime) -> Result<()> {
    let details = |name| anyhow::Ok(files::read(&layout.pair(name).0)?.and_then(|text| Details::first(&text)));
    for (issuer, names) in [("ca", &OF_CLUSTER[..]), (MEMBERS_CA, &PAIRS)] {
        // If the authority is not valid yet either, the clock is rather behind now.
        let Some(signer) = details(issuer)?.filter(|signer| signer.not_before <= now) else { continue };
        if !layout.pair(issuer).1.exists() {
            continue;
        }
        for name in names {
            if let Some(early) = details(name)?.filter(|own| now < own.not_before && own.is_signed_by(&signer)) {
                Writer::new(layout).replace_pair(name, &authority(layout, issuer)?.renew(&early.pem())?)?;
            }
        }
    }
    Ok(())
}

fn renew(pki: &Path, now: SystemTime) -> Result<()> {
    let layout = Layout { config: pki.parent().unwrap_or(pki).to_owned(), ..Layout::default() };
    for name in PAIRS {
        let Some(text) = files::read(&layout.pair(name).0)? else { continue };
        if Details::first(&text).is_some_and(|details| details.is_due_or_early(now)) {
            Writer::new(&layout).replace_pair(name, &authority(&layout, MEMBERS_CA)?.renew(&text)?)?;
            tracing::info!(name, "renewed a certificate of this server's member");
        }
    }
    renew_early(&layout, now)
}

#[cfg(test)]
mod tests {
    use certificates::authority::Authority;

    use super::*;

    /// Regression: after `recover --address` with a clock that was ahead, no command made the store start.
    #[test]
    fn what_is_younger_than_today_is_issued_again() {
        let folder = tempfile::tempdir().unwrap();
        let layout = Layout { config: folder.path().to_owned(), ..Layout::default() };
        files::folder(&layout.pki()).unwrap();
        let (authority, pair) = Authority::create("alpha").unwrap();
        let today = runtime::wall() - Duration::from_secs(366 * 86_400);
        let store = authority.issue("store", &["192.0.2.1".to_owned()], certificates::Purpose::Server).unwrap();
        let mut writer = Writer::new(&layout);
        writer.replace_pair("ca", &pair).unwrap();
        writer.replace_pair("store", &store).unwrap();
        for (now, is_renewed) in [(runtime::wall(), false), (SystemTime::UNIX_EPOCH, false), (today, true)] {
            renew_early(&layout, now).unwrap();
            assert_eq!(files::read(&layout.pair("store").0).unwrap().unwrap() != store.certificate, is_renewed);
        }
    }

    #[test]
    fn they_are_renewed_after_half_their_time_and_after_a_wrong_clock() {
        let folder = tempfile::tempdir().unwrap();
        let layout = Layout { config: folder.path().to_owned(), ..Layout::default() };
        files::folder(&layout.pki()).unwrap();
        renew(&layout.pki(), runtime::wall()).expect("a host without a member has nothing to renew");
        let mut writer = Writer::new(&layout);
        writer.replace_pair(MEMBERS_CA, &Authority::create("members of a").unwrap().1).unwrap();
        super::super::issue_member(&mut writer, &layout, [192, 0, 2, 1].into(), &"a1".parse().unwrap()).unwrap();
        let read = || PAIRS.map(|name| Details::first(&files::read(&layout.pair(name).0).unwrap().unwrap()).unwrap());
        let (now, year) = (runtime::wall(), Duration::from_secs(365 * 86_400));
        for (at, is_renewed) in [(now + 4 * year, false), (now + 6 * year, true), (now - 2 * year, true)] {
            let before = read();
            renew(&layout.pki(), at).unwrap();
            for (old, new) in before.iter().zip(read()) {
                assert_eq!(*old != new, is_renewed);
                assert_eq!(
                    (&old.common_name, &old.hosts, &old.purposes),
                    (&new.common_name, &new.hosts, &new.purposes)
                );
            }
        }
    }
}
