//! `causeway encrypt`.

use std::fmt::Write as _;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use api::{EncryptionOfNode, EncryptionStatus, WireguardStatus, paths};
use cli_support::output::{Form, columns, print, width};
use cli_support::view::View;

const POLL: Duration = Duration::from_millis(250);

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    view: View,
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Show the encryption in use, its keys, and how each other node is reached
    Status,
    /// Give this node new WireGuard keys, without losing a packet
    RotateKey {
        /// Do not wait for nodes that do not follow: they lose this node until they have read its new key
        #[arg(long)]
        force: bool,
        /// How long to wait, in seconds; the agent goes on afterwards
        #[arg(long, default_value_t = 120, value_name = "SECONDS")]
        timeout: u64,
    },
}

pub(crate) async fn run(args: Args) -> Result<ExitCode> {
    match args.command {
        Command::Status => args.view.show(async || status(&args.view).await).await,
        Command::RotateKey { force, timeout } => rotate(&args.view, force, Duration::from_secs(timeout)).await,
    }
}

async fn status(view: &View) -> Result<ExitCode> {
    // Agents of releases without encryption do not know the path.
    let status: Option<EncryptionStatus> = view.socket.find(paths::ENCRYPTION).await?;
    let status =
        status.unwrap_or_else(|| EncryptionStatus { mode: "Disabled".to_owned(), ..EncryptionStatus::default() });
    match view.output.output {
        Form::Table => print(&text(&status)?)?,
        _ => view.output.value(&status)?,
    }
    Ok(ExitCode::SUCCESS)
}

async fn rotate(view: &View, force: bool, timeout: Duration) -> Result<ExitCode> {
    let began = runtime::now();
    let before: Option<EncryptionStatus> = view.socket.find(paths::ENCRYPTION).await?;
    // A rotation that is under way may have replaced the key already.
    let old_key = before.and_then(|it| it.wireguard).filter(|it| it.rotation.is_empty()).map(|it| main_key(&it));
    let mut status: EncryptionStatus =
        view.socket.post(&format!("{}?force={force}", paths::ENCRYPTION_ROTATION)).await?;
    while let Some(wireguard) = &status.wireguard {
        ensure!(wireguard.rotation_error.is_empty(), "{}", wireguard.rotation_error);
        if wireguard.rotation.is_empty() {
            break;
        }
        if runtime::now() - began > timeout {
            ensure!(!wireguard.rotation_waits_for.is_empty(), "the rotation is not done yet, and goes on by itself");
            bail!(
                "the rotation is not done yet, and goes on when these have followed: {}. Their agents and this one must run, and reach the store. \
                 With --force they lose this node until then",
                awaited(wireguard)
            );
        }
        runtime::sleep(POLL).await;
        status = view.socket.get(paths::ENCRYPTION).await?;
    }
    let key = status.wireguard.as_ref().map(main_key);
    ensure!(key != old_key, "the node still has its old key, perhaps because its agent has restarted: try again");
    match view.output.output {
        Form::Table => print(&format!("the node's public key is now {}\n", key.unwrap_or_default()))?,
        _ => view.output.value(&status)?,
    }
    Ok(ExitCode::SUCCESS)
}

fn main_key(wireguard: &WireguardStatus) -> String {
    wireguard.interfaces.first().map(|main| main.public_key.clone()).unwrap_or_default()
}

fn awaited(wireguard: &WireguardStatus) -> String {
    let (first, rest) = wireguard.rotation_waits_for.split_at(wireguard.rotation_waits_for.len().min(5));
    match (first.join(", "), rest.len()) {
        (first, _) if first.is_empty() => "no node".to_owned(),
        (first, 0) => first,
        (first, more) => format!("{first} and {more} more"),
    }
}

/// The first lines are those of `cilium-dbg encrypt status`.
fn text(status: &EncryptionStatus) -> Result<String> {
    let mut text = format!("Encryption: {}\n", status.mode);
    let main = status.wireguard.as_ref().and_then(|it| it.interfaces.first());
    if let Some((wireguard, main)) = status.wireguard.as_ref().zip(main) {
        writeln!(
            text,
            "Interface: {}\n\tPublic key: {}\n\tNumber of peers: {}",
            main.name, main.public_key, main.peer_count
        )?;
        writeln!(text, "Implementation: {}\nNode encryption: {}", wireguard.implementation, wireguard.node_encryption)?;
        if !wireguard.rotation.is_empty() {
            writeln!(text, "Key rotation: {}, waits for {}", wireguard.rotation, awaited(wireguard))?;
        }
    }
    if let Some(ipsec) = &status.ipsec {
        writeln!(text, "Keys in use: {}\nMax Seq. Number: {}", ipsec.keys_in_use, ipsec.max_seq_number)?;
        writeln!(text, "Errors: {}", ipsec.error_count)?;
        ipsec.xfrm_errors.iter().try_for_each(|(name, count)| writeln!(text, "\t{name}: {count}"))?;
        writeln!(text, "Newest key: {}", ipsec.key_id)?;
    }
    let peers = main.iter().flat_map(|it| &it.peers).map(|peer| (peer.public_key.as_str(), peer));
    let peers: std::collections::BTreeMap<_, _> = peers.collect();
    let row = |node: &EncryptionOfNode| {
        let mut cells = vec![node.name.clone(), node.state.clone(), node.key.clone()];
        if main.is_some() {
            let peer = peers.get(node.key.as_str());
            let cell = |it: &&api::WireguardPeer| {
                [it.last_handshake_time.clone(), it.transfer_rx.to_string(), it.transfer_tx.to_string()]
            };
            cells.extend(peer.map(cell).unwrap_or_default());
        }
        cells.push(node.reason.clone());
        cells
    };
    if !status.nodes.is_empty() {
        let of_wireguard = if main.is_some() { &["Handshake", "Received", "Sent"][..] } else { &[] };
        let head = [&["Node", "State", "Key"], of_wireguard, &["Reason"]].concat();
        write!(text, "\n{}", columns(&head, status.nodes.iter().map(row), width()))?;
    }
    Ok(text)
}
