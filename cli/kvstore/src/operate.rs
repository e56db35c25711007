//! Commands to operate an etcd v3 store: compaction, alarms, leases, and the status of endpoints.

use std::process::ExitCode;
use std::time::Instant;

use anyhow::{Context, Result};
use cli_support::output::{Output, print, print_names, visible};
use etcd_client::{AlarmAction, AlarmType, Client, CompactionOptions, LeaseGrantOptions, LeaseTimeToLiveOptions};

#[derive(clap::Subcommand)]
pub(crate) enum Alarm {
    /// Print the active alarms
    List,
    /// Clear all alarms
    Disarm,
}

#[derive(clap::Subcommand)]
pub(crate) enum Lease {
    /// Grant a lease
    Grant {
        /// TTL in seconds
        ttl: i64,
        /// ID of the lease, in hexadecimal; chosen by the store by default
        #[arg(long, value_parser = id)]
        id: Option<i64>,
    },
    /// Revoke a lease, and delete its keys
    Revoke {
        /// ID of the lease, in hexadecimal
        #[arg(value_parser = id)]
        lease: i64,
    },
    /// Renew a lease once
    KeepAlive {
        /// ID of the lease, in hexadecimal
        #[arg(value_parser = id)]
        lease: i64,
    },
    /// Print the remaining time of a lease
    Timetolive {
        /// ID of the lease, in hexadecimal
        #[arg(value_parser = id)]
        lease: i64,
        /// Print the keys that are attached to it
        #[arg(long)]
        keys: bool,
    },
    /// Print all leases
    List,
}

#[derive(clap::Subcommand)]
pub(crate) enum Endpoint {
    /// Print version, size, leader and indices
    Status(Output),
    /// Check whether the store answers a linearizable read, and how fast
    Health,
    /// Print the hash of all keys at a revision
    Hashkv {
        /// Revision; 0 is the current one
        #[arg(long, default_value_t = 0)]
        rev: i64,
    },
}

fn id(text: &str) -> Result<i64, String> {
    i64::from_str_radix(text.trim_start_matches("0x"), 16).map_err(|_| format!("{text:?} is not a hexadecimal number"))
}

pub(crate) async fn compact(mut client: Client, revision: i64, physical: bool) -> Result<ExitCode> {
    let options = if physical { CompactionOptions::new().with_physical() } else { CompactionOptions::new() };
    client.compact(revision, Some(options)).await.context("compact")?;
    print(&format!("compacted revision {revision}\n"))?;
    Ok(ExitCode::SUCCESS)
}

pub(crate) async fn defrag(mut client: Client) -> Result<ExitCode> {
    client.defragment().await.context("defragment")?;
    print("defragmented\n")?;
    Ok(ExitCode::SUCCESS)
}

pub(crate) async fn alarm(mut client: Client, command: &Alarm) -> Result<ExitCode> {
    let raised = client.alarm(AlarmAction::Get, AlarmType::None, None).await.context("list alarms")?;
    let mut lines = String::new();
    for alarm in raised.alarms() {
        let name = match alarm.alarm() {
            AlarmType::Nospace => "NOSPACE",
            AlarmType::Corrupt => "CORRUPT",
            AlarmType::None => "NONE",
        };
        if let Alarm::Disarm = command {
            let mut of = etcd_client::AlarmOptions::new();
            of.with_member(alarm.member_id());
            client.alarm(AlarmAction::Deactivate, alarm.alarm(), Some(of)).await.context("clear an alarm")?;
        }
        lines.push_str(&format!("memberID:{} alarm:{name}\n", alarm.member_id()));
    }
    print(&lines)?;
    Ok(ExitCode::SUCCESS)
}

pub(crate) async fn lease(mut client: Client, command: Lease) -> Result<ExitCode> {
    let text = match command {
        Lease::Grant { ttl, id } => {
            let options = id.map(|id| LeaseGrantOptions::new().with_id(id));
            let granted = client.lease_grant(ttl, options).await.context("grant a lease")?;
            format!("lease {:016x} granted with TTL({}s)\n", granted.id(), granted.ttl())
        }
        Lease::Revoke { lease } => {
            client.lease_revoke(lease).await.with_context(|| format!("revoke lease {lease:016x}"))?;
            format!("lease {lease:016x} revoked\n")
        }
        Lease::KeepAlive { lease } => {
            let (mut keeper, mut answers) = client.lease_keep_alive(lease).await.context("keep the lease alive")?;
            keeper.keep_alive().await.context("keep the lease alive")?;
            let answer = answers.message().await.context("keep the lease alive")?;
            match answer.map_or(0, |answer| answer.ttl()) {
                0 => anyhow::bail!("lease {lease:016x} expired or was revoked"),
                ttl => format!("lease {lease:016x} kept alive with TTL({ttl})\n"),
            }
        }
        Lease::Timetolive { lease, keys } => {
            let options = if keys { LeaseTimeToLiveOptions::new().with_keys() } else { LeaseTimeToLiveOptions::new() };
            let left = client.lease_time_to_live(lease, Some(options)).await.context("ask for the lease")?;
            if left.ttl() < 0 {
                anyhow::bail!("lease {lease:016x} does not exist: it expired, or was never granted");
            }
            let names: Vec<_> = left.keys().iter().map(|key| visible(&String::from_utf8_lossy(key))).collect();
            let held = if keys { format!(", attached keys({})", names.join(" ")) } else { String::new() };
            format!("lease {lease:016x} granted with TTL({}s), remaining({}s){held}\n", left.granted_ttl(), left.ttl())
        }
        Lease::List => {
            let leases = client.leases().await.context("list leases")?;
            let lines = leases.leases().iter().map(|lease| format!("{:016x}\n", lease.id()));
            format!("found {} leases\n{}", leases.leases().len(), lines.collect::<String>())
        }
    };
    print_names(&text)?;
    Ok(ExitCode::SUCCESS)
}

pub(crate) async fn endpoint(mut client: Client, command: &Endpoint) -> Result<ExitCode> {
    let text = match command {
        Endpoint::Status(output) => return super::status::show(client, *output).await.map(|()| ExitCode::SUCCESS),
        Endpoint::Health => {
            let began = Instant::now();
            // As etcdctl does: a denied read is reported only after consensus, so it also proves that the store works.
            if let Err(error) = client.get("health", None).await
                && !error.to_string().contains(super::permission_error::DENIED)
            {
                return Err(error).context("unhealthy: a linearizable read failed");
            }
            let raised = client.alarm(AlarmAction::Get, AlarmType::None, None).await.context("list alarms")?;
            if !raised.alarms().is_empty() {
                anyhow::bail!(
                    "unhealthy: {} alarms are raised, see `causeway kvstore alarm list`",
                    raised.alarms().len()
                );
            }
            format!("healthy: a linearizable read took {:.1} ms\n", began.elapsed().as_secs_f64() * 1e3)
        }
        Endpoint::Hashkv { rev } => {
            let hash = client.hash_kv(*rev).await.context("ask for the hash")?;
            format!("{:x}, compact revision {}\n", hash.hash(), hash.compact_version())
        }
    };
    print_names(&text)?;
    Ok(ExitCode::SUCCESS)
}
