//! `causeway kvstore member`: lists and changes the members of any etcd v3 store.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use cli_support::output::{print, visible};
use etcd_client::{Client, Member, MemberAddOptions};

/// Time between two attempts to promote a learner that still catches up.
const PAUSE: Duration = Duration::from_millis(250);

#[derive(clap::Subcommand)]
pub(crate) enum Command {
    /// Print ID, status, name, peer URLs and client URLs of each member, and whether it is a learner
    List,
    /// Add a learner, and print the flags to start it with
    ///
    /// A learner gets all data and has no vote, so a mistake in its URL costs nothing.
    Add {
        /// Name of the new member
        name: String,
        /// URLs at which the other members reach it, separated by commas
        #[arg(long, required = true, value_delimiter = ',')]
        peer_urls: Vec<String>,
    },
    /// Give a learner a vote, once it has caught up
    Promote {
        /// Name, or ID in hexadecimal
        member: String,
        /// How long to wait for it to catch up
        #[arg(long, default_value = "1m", value_parser = kvstore::time)]
        wait: Duration,
    },
    /// Remove a member for good; it stops if it runs
    Remove {
        /// Name, or ID in hexadecimal
        member: String,
    },
    /// Set the peer URLs of a member
    Update {
        /// Name, or ID in hexadecimal
        member: String,
        /// URLs at which the other members reach it, separated by commas
        #[arg(long, required = true, value_delimiter = ',')]
        peer_urls: Vec<String>,
    },
    /// Let another member lead
    MoveLeader {
        /// Name, or ID in hexadecimal
        member: String,
    },
}

pub(crate) async fn run(mut client: Client, command: Command) -> Result<ExitCode> {
    let text = match command {
        Command::List => list(&mut client).await?.iter().map(line).collect(),
        Command::Add { name, peer_urls } => add(&mut client, &name, peer_urls).await?,
        Command::Promote { member, wait } => promote(&mut client, &member, wait).await?,
        Command::Remove { member } => {
            let id = find(&list(&mut client).await?, &member)?;
            let left = client.member_remove(id).await.context("remove the member")?;
            warn_at_two_voters(left.members());
            format!("member {id:x} is removed\n")
        }
        Command::Update { member, peer_urls } => {
            let id = find(&list(&mut client).await?, &member)?;
            client.member_update(id, peer_urls).await.context("update the member")?;
            format!("member {id:x} is updated\n")
        }
        Command::MoveLeader { member } => {
            let id = find(&list(&mut client).await?, &member)?;
            client.move_leader(id).await.context("move the leader")?;
            format!("member {id:x} leads\n")
        }
    };
    print(&text)?;
    Ok(ExitCode::SUCCESS)
}

async fn list(client: &mut Client) -> Result<Vec<Member>> {
    Ok(client.member_list().await.context("list the members")?.members().to_vec())
}

/// Formats a member as etcdctl does. A member that has not started has no name yet.
fn line(member: &Member) -> String {
    let status = if member.name().is_empty() { "unstarted" } else { "started" };
    let (peers, clients) = (member.peer_urls().join(","), member.client_urls().join(","));
    visible(&format!("{:x}, {status}, {}, {peers}, {clients}, {}", member.id(), member.name(), member.is_learner()))
        + "\n"
}

fn find(members: &[Member], wanted: &str) -> Result<u64> {
    let is_meant = |member: &&Member| {
        // `alarm list` has IDs in decimal, as in etcdctl.
        member.name() == wanted || [u64::from_str_radix(wanted, 16), wanted.parse()].contains(&Ok(member.id()))
    };
    match members.iter().filter(is_meant).collect::<Vec<_>>()[..] {
        [one] => Ok(one.id()),
        [] => bail!("there is no member {wanted:?}: `causeway kvstore member list` shows names and IDs"),
        _ => bail!("several members are called {wanted:?}: give the ID that `causeway kvstore member list` shows"),
    }
}

async fn add(client: &mut Client, name: &str, peer_urls: Vec<String>) -> Result<String> {
    if let Ok(id) = find(&list(client).await?, name) {
        bail!("member {id:x} is called {name:?}: remove it first, or choose another name");
    }
    let own = peer_urls.join(",");
    let added = client
        .member_add(peer_urls, Some(MemberAddOptions::new().with_is_learner()))
        .await
        .context("add the member")?;
    let id = added.member().map_or(0, Member::id);
    let known = added.member_list().iter().filter(|member| member.id() == id || !member.name().is_empty());
    let named = known.flat_map(|member| {
        let name = if member.id() == id { name } else { member.name() };
        member.peer_urls().iter().map(move |url| format!("{name}={url}"))
    });
    eprintln!(
        "member {id:x} is added as a learner; start it with an empty data directory and these flags, then promote it:"
    );
    let all = named.collect::<Vec<_>>().join(",");
    let flags = format!(
        "--name={name} --initial-advertise-peer-urls={own} --initial-cluster={all} --initial-cluster-state=existing"
    );
    Ok(visible(&flags) + "\n")
}

/// A learner has its name only once it has started, and a vote only once it is in sync: waits for both.
async fn promote(client: &mut Client, member: &str, wait: Duration) -> Result<String> {
    let began = Instant::now();
    loop {
        let members = list(client).await?;
        let early = match find(&members, member) {
            Ok(id) => match client.member_promote(id).await {
                Ok(promoted) => {
                    warn_at_two_voters(promoted.members());
                    return Ok(format!("member {id:x} is a voter\n"));
                }
                Err(error) if error.to_string().contains("in sync with leader") => error.into(),
                Err(error) => return Err(error).context("promote the member"),
            },
            Err(error) if members.iter().any(|member| member.name().is_empty()) => error,
            Err(error) => return Err(error),
        };
        if began.elapsed() >= wait {
            return Err(early)
                .with_context(|| format!("the learner has not caught up in {} s: see its log", wait.as_secs()));
        }
        tokio::time::sleep(PAUSE).await;
    }
}

fn warn_at_two_voters(members: &[Member]) {
    if members.iter().filter(|member| !member.is_learner()).count() == 2 {
        eprintln!("warning: with two voters the store stops if either fails: add a third");
    }
}
