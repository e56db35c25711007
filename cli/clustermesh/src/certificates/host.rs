//! `causeway certificates issue` and `rotate` on the first host of a cluster. Its API server takes the new files by
//! itself, and tells the clusters that read it.

use anyhow::{Context, Result, ensure};
use bootstrap::{Layout, files};
use certificates::{Details, Purpose};
use cli_support::output::print;
use peering::{Pki, read_pair, write_pair};

use super::issue::{Issue, with_further};
use super::place::Kind;
use super::rotate;

/// The name of the API server's certificate.
const API_SERVER: &str = "apiserver";

fn pki() -> Result<Pki> {
    let pki = Pki::of(&Layout::default());
    ensure!(
        pki.pair(Pki::CLIENTS).1.exists(),
        "this host has no authority of a mesh: run the command where `causeway clustermesh enable` or `invite` ran, or give \
         --dir or --context"
    );
    Ok(pki)
}

pub(super) fn issue(args: &Issue) -> Result<()> {
    let is_of_server = args.kinds.iter().all(|kind| *kind == Kind::Server);
    ensure!(
        is_of_server && args.cluster_name.is_none() && args.auth_mode.is_none(),
        "on plain hosts this issues the API server's certificate; for others give --dir or --context"
    );
    let pki = pki()?;
    let (_turn, files) = (pki.lock()?, pki.pair(API_SERVER));
    let old = Details::first(&read_pair(&files)?.certificate).context("the present certificate is damaged")?;
    let authority = pki.server_authority()?.valid_for(args.valid_for.unwrap_or(old.validity()));
    write_pair(&files, &authority.issue(&old.common_name, &with_further(old.hosts, &args.host), Purpose::Server)?)?;
    print(&format!("Issued {}. The API server renews it when half of its validity has passed.\n", files.0.display()))
}

pub(super) fn rotate(args: &rotate::Args) -> Result<()> {
    let pki = pki()?;
    let turn = pki.lock()?;
    let both = [(Pki::CLIENTS, pki.authority(Pki::CLIENTS)?), (Pki::SERVER, pki.server_authority()?)];
    if !args.finish {
        for (name, authority) in both.iter().filter(|(_, authority)| !authority.is_rotating()) {
            write_pair(&pki.pair(name), &authority.rotate()?)?;
        }
        drop(turn);
        pki.renew_server_certificate(&pki.pair(API_SERVER))?;
        return print(
            "Both the old and the new authorities are trusted. Clusters that read this one fetch new certificates within a \
             minute.\nThen run `causeway certificates rotate --finish`.\n",
        );
    }
    if !both.iter().any(|(_, authority)| authority.is_rotating()) {
        return print("Nothing was changed: no rotation is under way.\n");
    }
    let behind = if args.force { Vec::new() } else { pki.users_behind()? };
    ensure!(
        behind.is_empty(),
        "nothing was changed: {} still use the old authorities. Wait a minute, or give a cluster that renews nothing new \
         files with `causeway clustermesh access`, and add --force",
        behind.join(", ")
    );
    for (name, authority) in both.iter().filter(|(_, authority)| authority.is_rotating()) {
        files::write(&pki.pair(name).0, &authority.without_predecessor(), files::PUBLIC)?;
    }
    // Without the link to the old authority.
    let files = pki.pair(API_SERVER);
    write_pair(&files, &pki.server_authority()?.renew(&read_pair(&files)?.certificate)?)?;
    print("The old authorities are no longer trusted.\n")
}
