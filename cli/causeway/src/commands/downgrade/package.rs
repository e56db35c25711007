//! What the package does when an older one replaces it, or may follow its removal.
//!
//! dpkg would ignore a refusal. So this keeps the applied policies in force, and warns of what a preparation would have changed.

use anyhow::Result;
use bootstrap::Layout;
use cli_support::output::visible;
use model::Defaults;

use super::marked_lines::MarkedFile;
use super::options_file::{self, OptionsFile};
use super::store_files::StoreOptions;
use super::{applied, policies};

/// The package that comes next.
#[derive(Clone, Copy, clap::ValueEnum)]
pub(super) enum Next {
    #[value(name = "0.2.0")]
    V0_2,
    #[value(name = "0.3.0")]
    V0_3,
    /// This one is being removed.
    Unknown,
}

pub(super) async fn make_way(layout: &Layout, next: Next) -> Result<()> {
    match next {
        Next::V0_2 => make_way_for_0_2(layout).await,
        Next::V0_3 => {
            warn_of_options(layout, Defaults::V0_3);
            if applied::remove(layout)? {
                eprintln!(
                    "causeway: removed the applied objects that were kept for 0.2.0, because 0.3.0 reads them from the store. If you \
                     go on from 0.3.0 to 0.2.0, THEIR PODS ARE OPEN unless you write them into files first"
                );
            }
            Ok(())
        }
        Next::Unknown if !applied::has_copy(layout)? && bootstrap::membership(layout)?.is_none() => Ok(()),
        Next::Unknown => {
            warn_of_options(layout, Defaults::V0_3);
            make_way_for_0_2(layout).await
        }
    }
}

async fn make_way_for_0_2(layout: &Layout) -> Result<()> {
    warn_of_options(layout, Defaults::V0_2);
    warn_of_store(layout);
    let Some(plan) = applied::Plan::of_host(layout).await? else { return Ok(()) };
    for loss in plan.doubt().into_iter().chain(policies::loss(&plan.all_objects())) {
        eprintln!("causeway: under 0.2.0: {}", visible(&loss.text));
    }
    if plan.is_needed() {
        plan.carry_out()?;
        eprintln!("causeway: under 0.2.0: {}", plan.loss().text);
    }
    Ok(())
}

fn warn_of_options(layout: &Layout, older: Defaults) {
    for path in options_file::paths(layout) {
        match OptionsFile::read(&path, older).map(|file| file.refused_names()) {
            Ok(None) => {}
            Ok(Some(names)) => {
                eprintln!("causeway: {older} may not start until you remove these from {}: {names}", path.display());
            }
            Err(error) => eprintln!("causeway: cannot check the options for {older}: {error:#}"),
        }
    }
}

/// To remove its options would not do for a store that has had several members.
fn warn_of_store(layout: &Layout) {
    match MarkedFile::read(&layout.store()).and_then(StoreOptions::of) {
        Ok(options) if options.file.has_changed() => eprintln!(
            "causeway: the store of 0.2.0 does not start with {}. To go back to it, install this package again, and run `causeway \
             prepare-downgrade 0.2.0` first",
            layout.store().display()
        ),
        Ok(_) => {}
        Err(error) => eprintln!("causeway: cannot check the store's options for 0.2.0: {error:#}"),
    }
}
