//! What is wrong with this server, and the store does not tell.

use diagnostics::doctor::ServerFault;

pub(crate) fn server_fault() -> Option<ServerFault> {
    let layout = bootstrap::Layout::default();
    let needs_join = retired_member(&layout).map(str::to_owned).or_else(|| lost_key(&layout));
    needs_join
        .map(|problem| ServerFault { problem, fix: "causeway token --server    # on another server: prints the TOKEN" })
        .or_else(|| Some(ServerFault { problem: full_disk(&layout)?, fix: "df -h /etc/causeway" }))
}

fn lost_key(layout: &bootstrap::Layout) -> Option<String> {
    let lost = bootstrap::lost_key(layout)?;
    Some(format!(
        "this server has lost {}: run `causeway join ADDRESS TOKEN --server` with another one",
        lost.display()
    ))
}

fn full_disk(layout: &bootstrap::Layout) -> Option<String> {
    let pki = layout.pki();
    let space = nix::sys::statvfs::statvfs(&pki).ok().filter(|_| layout.store().exists())?;
    // Some file systems tell no size.
    (space.blocks() > 0 && space.blocks_available() == 0).then(|| {
        format!(
            "the disk of {} is full, so this server may miss new tokens and revocations: make room there",
            pki.display()
        )
    })
}

fn retired_member(layout: &bootstrap::Layout) -> Option<&'static str> {
    let data = super::downgrade::data_dir(layout).ok().filter(|_| layout.store().exists())?;
    if kvstore_server::has_writes_that_others_lack(&data) {
        return Some(
            "this server's member has stopped for good, with acknowledged writes that the others have forgotten: keep them by \
             `causeway recover --force`, or lose them by `causeway join ADDRESS TOKEN --server --force`",
        );
    }
    kvstore_server::is_retired(&data)
        .then_some("this server's member has stopped for good: run `causeway join ADDRESS TOKEN --server`")
}
