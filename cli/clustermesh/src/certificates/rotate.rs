//! `causeway certificates rotate`, for Secrets. A run that was interrupted is completed by the same command.

use anyhow::{Result, ensure};
use certificates::Details;
use certificates::authority::{Authority, CertifiedKey};
use cli_support::output::print;

use super::place::{AUTHORITY, Kind, OF_HUBBLE, Place};

#[derive(clap::Args)]
#[group(id = "rotate")]
pub(super) struct Args {
    /// End the overlap: the old authority is no longer trusted, and peers must know the new one
    #[arg(long)]
    pub(super) finish: bool,
    /// With --finish: also if connected clusters are not known to have the new authority
    #[arg(long, requires = "finish")]
    pub(super) force: bool,
}

pub(super) async fn run(places: &[Place], args: &Args) -> Result<()> {
    let mut present = Vec::new();
    for place in places {
        present.push(place.authority().await?);
    }
    let rotating = present.iter().find(|(authority, _)| authority.is_rotating());
    let (authority, pair) = rotating.unwrap_or(&present[0]);
    let known = Details::all(&pair.certificate);
    for (place, (_, other)) in places.iter().zip(&present) {
        let is_known = Details::first(&other.certificate).is_some_and(|first| known.contains(&first));
        ensure!(is_known, "nothing was changed: {place} has another authority than the rest; rotate it by itself");
    }
    let wanted = match (args.finish, rotating) {
        (true, _) => CertifiedKey { certificate: authority.without_predecessor(), key: pair.key.clone() },
        (false, Some(_)) => pair.clone(),
        (false, None) => authority.rotate()?,
    };
    let new = Authority::load(&wanted)?;
    if args.finish && rotating.is_some() {
        let is_everywhere = present.iter().all(|(_, pair)| pair.key == wanted.key);
        ensure!(is_everywhere, "nothing was changed: not all have the new authority; run `rotate` without --finish");
        let others = if args.force { Vec::new() } else { clusters_left_out(places).await? };
        ensure!(
            others.is_empty(),
            "nothing was changed: connected are also {}. If they share the authority, name them in --destination-context. \
             If not, let them trust the new one (`causeway clustermesh connect --allow-mismatching-ca`), and add --force",
            others.join(", ")
        );
    }
    let mut is_changed = false;
    for (place, (_, pair)) in
        places.iter().zip(&present).filter(|(_, (_, pair))| pair.certificate != wanted.certificate)
    {
        place.write_authority(&wanted).await?;
        print(&format!("{place}: {} {AUTHORITY}\n", if pair.key == wanted.key { "pruned" } else { "replaced" }))?;
        is_changed = true;
    }
    for place in places {
        is_changed |= renew_all(place, &new).await?;
    }
    for place in places {
        match place.record_in_helm().await {
            Ok(Some(revision)) => print(&format!(
                "{place}: do not roll back to Helm's revisions before {revision}, which have the former certificates\n"
            ))?,
            Ok(None) => {}
            Err(error) => eprintln!(
                "warning: {place}: run `helm upgrade`, or a rollback brings back the former certificates: {error:#}"
            ),
        }
    }
    print(match (args.finish, is_changed) {
        (true, true) => "The old authority is no longer trusted.\n",
        (true, false) => "Nothing was changed: no rotation is under way.\n",
        (false, _) => "Both authorities are trusted. When every peer has the new ca.crt, run the same with --finish.\n",
    })
}

/// Issues the certificates again whose authorities differ. Returns whether there were any.
async fn renew_all(place: &Place, authority: &Authority) -> Result<bool> {
    let mut is_changed = false;
    let ours = Details::all(authority.certificate());
    for secret in Kind::ALL.map(Kind::secret).into_iter().chain(OF_HUBBLE.map(str::to_owned)) {
        let Some(present) = place.text(&secret, "tls.crt").await? else { continue };
        let trusted = place.text(&secret, "ca.crt").await?;
        // Hubble may have certificates of another authority, which is none of our business.
        let is_of_ours = trusted.iter().flat_map(|text| Details::all(text)).any(|one| ours.contains(&one));
        if OF_HUBBLE.contains(&secret.as_str()) && !is_of_ours {
            continue;
        }
        if !authority.has_issued(&present) || trusted.as_deref() != Some(authority.certificate()) {
            place.write_certificate(&secret, &authority.renew(&present)?, authority.certificate()).await?;
            print(&format!("{place}: issued {secret}\n"))?;
            is_changed = true;
        }
    }
    Ok(is_changed)
}

/// The clusters that are connected to these, and are not among them. A directory does not know any.
async fn clusters_left_out(places: &[Place]) -> Result<Vec<String>> {
    let (mut named, mut connected) = (Vec::new(), std::collections::BTreeSet::new());
    for place in places {
        let Place::Cluster(cluster) = place else { continue };
        if let Some(secret) = cluster.secret("causeway-remote-clusters").await? {
            named.push(cluster.config().await?["data"]["cluster-name"].as_str().unwrap_or_default().to_owned());
            connected.extend(secret["data"].as_object().into_iter().flatten().map(|(name, _)| name.clone()));
        }
    }
    Ok(connected.into_iter().filter(|name| !name.contains('.') && !named.contains(name)).collect())
}
