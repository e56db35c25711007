//! Prepares what a member needs to talk to others.

use std::sync::Arc;

use super::StartError;
use crate::{
    config::Config,
    core::{Options, members::Member},
    edge::{Listener, Tls, TlsConfig},
    metrics::Metrics,
};

pub(super) fn options(config: &Config) -> Options {
    let replication = &config.replication;
    let ticks = replication.election_timeout.as_nanos() / replication.heartbeat_interval.as_nanos().max(1);
    Options {
        own: Member {
            name: config.name.clone(),
            peer_urls: config.initial_advertise_peer_urls.clone(),
            ..Member::default()
        },
        listens: false,
        tick: replication.heartbeat_interval,
        election_ticks: (ticks as usize).max(2),
        catch_up_entries: replication.snapshot_catchup_entries,
        max_learners: replication.max_learners,
        strict_changes: replication.strict_reconfig_check,
        hash_every: replication.corrupt_check_time,
        token_key: rand::random::<[u8; 32]>().to_vec().into(),
        ..Options::default()
    }
}

pub(super) fn tls(config: &Config, metrics: &Metrics) -> Result<Option<Arc<Tls>>, StartError> {
    let Some(files) = config.replication.tls.clone() else { return Ok(None) };
    let files = TlsConfig {
        trusted_ca_file: Some(files.trusted_ca_file),
        client_crl_file: files.crl_file,
        allowed_hostnames: files.allowed_hostnames,
        ..TlsConfig::new(files.cert_file, files.key_file)
    };
    Ok(Some(Arc::new(Tls::new(files, metrics.peer_connections.clone()).map_err(StartError::PeerTls)?)))
}

/// A member that is alone listens only where it is told to, and starts even if it cannot.
pub(super) fn listen(config: &Config, tls: Option<&Arc<Tls>>, is_alone: bool) -> Result<Vec<Listener>, StartError> {
    let given = &config.replication.listen_peer_urls;
    let urls = if given.is_empty() && !is_alone { &config.initial_advertise_peer_urls } else { given };
    let bind = |url: &String| {
        let refused = |rule: String| StartError::PeerUrl { url: url.clone(), rule };
        match (url.starts_with("https://"), tls) {
            (true, None) => return Err(refused("https:// needs --peer-cert-file and --peer-key-file".to_owned())),
            (false, Some(_)) => return Err(refused("with --peer-cert-file it must begin with https://".to_owned())),
            (true, Some(_)) => {}
            (false, None) if url.contains("://127.") || url.contains("://localhost") => {}
            (false, None) => tracing::warn!(
                url,
                "once there are several members, whoever reaches this URL can act as one: use https://"
            ),
        }
        Listener::bind(url, tls).map_err(|error| refused(error.cause()))
    };
    urls.iter().map(bind).collect::<Result<_, _>>().or_else(|error| {
        tracing::warn!(%error, "no member can be added");
        if is_alone { Ok(Vec::new()) } else { Err(error) }
    })
}
