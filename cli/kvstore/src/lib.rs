//! `causeway kvstore`: a client for any etcd, and the embedded store.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{Context, Result, bail};
use cli_support::output::{Form, Output, print, print_exactly};
use kvstore::{Backend, Event, KeyValue, Range};

mod auth;
mod check;
mod member;
mod migrate;
mod operate;
mod password;
mod permission_error;
mod role;
mod serve;
mod snapshot;
mod status;
mod user;

pub use self::serve::gather as gather_serve_arguments;
pub use self::snapshot::receive as receive_snapshot;

#[derive(clap::Args)]
pub struct Args {
    /// Type of the store; only etcd is supported
    #[arg(long, global = true, default_value = "etcd")]
    kvstore: String,
    /// How to connect to the store: etcd.address=URL or etcd.config=FILE, as pairs or JSON; may be given several times
    /// [default: /etc/causeway/store-admin.yaml on the cluster's first host, /etc/causeway/store-client.yaml on the
    /// others, else etcd.address=http://127.0.0.1:2379]
    #[arg(long, global = true, env = "CAUSEWAY_KVSTORE_OPT", hide_env_values = true)]
    kvstore_opt: Vec<String>,
    #[command(flatten)]
    login: password::Login,
    /// CA certificates that verify the store's certificate, PEM
    #[arg(long, env = "ETCDCTL_CACERT")]
    cacert: Option<PathBuf>,
    /// Client certificate, PEM
    #[arg(long, env = "ETCDCTL_CERT", requires = "key")]
    cert: Option<PathBuf>,
    /// Key of the client certificate, PEM
    #[arg(long, env = "ETCDCTL_KEY", requires = "cert")]
    key: Option<PathBuf>,
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Print the value of a key, or of all keys with a prefix
    Get {
        /// Apply to all keys that begin with KEY
        #[arg(long)]
        recursive: bool,
        /// Name of the key
        key: String,
        #[command(flatten)]
        output: Output,
    },
    /// Write a key
    Set {
        /// Name of the key
        #[arg(long)]
        key: String,
        /// Value of the key
        #[arg(long)]
        value: String,
    },
    /// Delete a key, or all keys with a prefix
    Delete {
        /// Apply to all keys that begin with KEY
        #[arg(long)]
        recursive: bool,
        /// Name of the key
        key: String,
    },
    /// Print all keys that begin with PREFIX, and then every change to them
    Watch {
        /// Prefix of the keys
        prefix: String,
    },
    /// Run the embedded store: an etcd v3 server
    Serve(Box<serve::Args>),
    /// Show the status of the store: member, version, size, leader and indices
    Status(Output),
    /// Delete the history of keys before a revision
    Compact {
        /// Oldest revision to keep
        revision: i64,
        /// Wait until the space has been freed
        #[arg(long)]
        physical: bool,
    },
    /// Return free space to the file system, if the store supports it
    Defrag,
    /// List or clear the alarms of the store
    #[command(subcommand)]
    Alarm(operate::Alarm),
    /// Grant, revoke and list leases
    #[command(subcommand)]
    Lease(operate::Lease),
    /// Check the endpoint: status, health and hash
    #[command(subcommand)]
    Endpoint(operate::Endpoint),
    /// List, add, promote and remove members of the store
    #[command(subcommand)]
    Member(member::Command),
    /// Measure the performance and the memory use of the store
    #[command(subcommand)]
    Check(check::Command),
    /// Save, check and restore snapshots
    #[command(subcommand)]
    Snapshot(snapshot::Command),
    /// Migrate a store to another one: copy keys, leases, users and roles, follow changes, then cut over
    Migrate(migrate::Args),
    /// Manage the users of the store
    #[command(subcommand)]
    User(user::Command),
    /// Manage roles and their permissions
    #[command(subcommand)]
    Role(role::Command),
    /// Enable or disable authentication
    #[command(subcommand)]
    Auth(auth::Command),
}

pub async fn run(args: Args) -> Result<ExitCode> {
    if args.kvstore != "etcd" {
        bail!("--kvstore {:?} is not supported; supported is etcd", args.kvstore);
    }
    let command = match args.command {
        Command::Serve(args) => return serve::run(*args).await,
        Command::Migrate(args) => return migrate::run(args).await,
        Command::Snapshot(snapshot::Command::Save { file, data_dir: Some(data_dir), .. }) => {
            return snapshot::save_of_stopped(&data_dir, &file).await;
        }
        Command::Snapshot(command) if command.is_on_kubernetes()? => {
            let names_store = !args.kvstore_opt.is_empty() || args.cacert.is_some() || args.cert.is_some();
            if names_store || args.login.user()?.is_some() {
                bail!("--context names the store and its user: leave out --kvstore-opt, --user and the certificates");
            }
            return snapshot::on_kubernetes(command).await;
        }
        Command::Snapshot(command @ (snapshot::Command::Status { .. } | snapshot::Command::Restore { .. })) => {
            return tokio::task::block_in_place(|| snapshot::offline(command));
        }
        command => command,
    };
    let files = kvstore::ClientFiles { ca: args.cacert, cert: args.cert, key: args.key };
    let chosen = args.kvstore_opt.iter().map(|text| runtime::pairs(text)).collect::<Vec<_>>().join(",,");
    let chosen = if chosen.is_empty() { default_store() } else { chosen };
    let options = kvstore::Options { files, user: args.login.user()?, ..kvstore::Options::parse(&chosen)? };
    let at = format!("use the store at {chosen} (--kvstore-opt chooses another)");
    let done = match command {
        Command::Get { .. }
        | Command::Set { .. }
        | Command::Delete { recursive: false, .. }
        | Command::Watch { .. } => execute(command, options.connect().await?).await,
        command => {
            let config = options.etcd_config()?;
            let mut client = kvstore::etcd_client(&config).await?;
            let done = match command {
                Command::Status(output) if lacks_leader(&mut client).await => {
                    let member = kvstore::member_client(&config).await?;
                    status::show(member, output).await.map(|()| ExitCode::FAILURE)
                }
                Command::Auth(command) => auth::run(client, &command, &config).await,
                Command::Check(command) => check::run(command, &config).await,
                Command::Snapshot(snapshot::Command::Save { file, .. }) => snapshot::save(client, &config, &file).await,
                command => operate(command, client).await,
            };
            done.map_err(|error| with_handshake_fault(error, &config))
        }
    };
    done.context(at).map_err(|error| permission_error::explained(error, &chosen))
}

/// Such a member refuses all that this client asks, but tells a `member_client` what it has.
pub async fn lacks_leader(client: &mut etcd_client::Client) -> bool {
    client.status().await.is_err_and(|error| error.to_string().contains("no leader"))
}

/// Says what is wrong with the certificates, if that is why there is no connection: the transport does not say.
fn with_handshake_fault(error: anyhow::Error, config: &kvstore::EtcdConfig) -> anyhow::Error {
    let is_about_request = error.chain().any(|cause| cause.is::<etcd_client::Error>());
    let is_answer = format!("{error:#}").contains("etcdserver:");
    let look = || tokio::task::block_in_place(|| kvstore::handshake_fault(config));
    match (is_about_request && !is_answer).then(look).flatten() {
        Some(fault) => error.context(fault),
        None => error,
    }
}

/// The default store: that of this host's cluster if its certificate is readable (as root), else one on this machine.
pub fn default_store() -> String {
    let admin = bootstrap::Layout::default().store_admin();
    if std::fs::File::open(&admin).is_ok() {
        return format!("etcd.config={}", admin.display());
    }
    match Path::new(kvstore::CLIENT_FILE).is_file() {
        true => format!("etcd.config={}", kvstore::CLIENT_FILE),
        false => "etcd.address=http://127.0.0.1:2379".to_owned(),
    }
}

/// Commands that need more of etcd's API than agents do.
async fn operate(command: Command, mut client: etcd_client::Client) -> Result<ExitCode> {
    match command {
        // At one revision, so that readers hold the deletes. One by one, they would take each for a pod that has ended.
        Command::Delete { key, .. } => {
            let done = client.delete(key, Some(etcd_client::DeleteOptions::new().with_prefix())).await;
            print(&format!("{} keys deleted\n", done.context("delete the keys")?.deleted())).map(|()| ExitCode::SUCCESS)
        }
        Command::Status(output) => status::show(client, output).await.map(|()| ExitCode::SUCCESS),
        Command::Compact { revision, physical } => operate::compact(client, revision, physical).await,
        Command::Defrag => operate::defrag(client).await,
        Command::Alarm(command) => operate::alarm(client, &command).await,
        Command::Lease(command) => operate::lease(client, command).await,
        Command::Endpoint(command) => operate::endpoint(client, &command).await,
        Command::Member(command) => member::run(client, command).await,
        Command::User(command) => user::run(client, command).await,
        Command::Role(command) => role::run(client, command).await,
        other => unreachable!("{} is taken elsewhere", other.name()),
    }
}

async fn execute(command: Command, store: Arc<kvstore::Client>) -> Result<ExitCode> {
    match command {
        Command::Get { recursive, key, output } => {
            let range = if recursive { Range::prefix(key.clone()) } else { Range::key(key.clone()) };
            let found = all(&*store, range).await?;
            if found.is_empty() && !recursive {
                bail!("there is no key {key}");
            }
            let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
            match (output.output, &found[..]) {
                (Form::Table, _) => print_exactly(found.iter().map(line))?,
                // Only the value, as Cilium prints it.
                (_, [one]) if !recursive => output.value(&text(&one.value))?,
                _ => output
                    .value(&found.iter().map(|kv| (text(&kv.key), text(&kv.value))).collect::<BTreeMap<_, _>>())?,
            }
        }
        Command::Set { key, value } => {
            store.put(key.into(), value.into(), None).await.context("write the key")?;
        }
        Command::Delete { key, .. } => {
            let (_, deleted) = store.delete(key.into()).await.context("delete the key")?;
            print(&format!("{deleted} keys deleted\n"))?;
        }
        Command::Watch { prefix } => {
            let (mut follower, driver) = kvstore::follow(store, prefix);
            let show = async {
                while let Some(events) = follower.next().await {
                    print_exactly(events.iter().map(shown))?;
                }
                anyhow::Ok(())
            };
            tokio::select! {
                () = driver => {}
                done = show => done?,
            }
        }
        other => unreachable!("{} is taken elsewhere", other.name()),
    }
    Ok(ExitCode::SUCCESS)
}

impl Command {
    fn name(&self) -> &'static str {
        match self {
            Self::Get { .. } => "get",
            Self::Set { .. } => "set",
            Self::Delete { .. } => "delete",
            Self::Watch { .. } => "watch",
            Self::Serve(_) => "serve",
            Self::Status(_) => "status",
            Self::Compact { .. } => "compact",
            Self::Defrag => "defrag",
            Self::Alarm(_) => "alarm",
            Self::Lease(_) => "lease",
            Self::Endpoint(_) => "endpoint",
            Self::Migrate(_) => "migrate",
            Self::Member(_) => "member",
            Self::Check(_) => "check",
            Self::Snapshot(_) => "snapshot",
            Self::User(_) => "user",
            Self::Role(_) => "role",
            Self::Auth(_) => "auth",
        }
    }
}

/// Reads all keys of a range at one revision, in pages.
async fn all(store: &dyn Backend, range: Range) -> Result<Vec<KeyValue>> {
    let mut found: Vec<KeyValue> = Vec::new();
    let mut next = range.clone().limit(1000);
    loop {
        let page = store.range(next.clone()).await.context("read keys")?;
        let last = page.kvs.last().map(|kv| kv.key.clone());
        found.extend(page.kvs);
        let Some(last) = last.filter(|_| page.more) else { return Ok(found) };
        next.key = [&last[..], b"\0"].concat().into();
        next.revision = if next.revision == 0 { page.header.revision } else { next.revision };
    }
}

fn line(kv: &KeyValue) -> Vec<u8> {
    [&kv.key[..], b" => ", &kv.value[..]].concat()
}

fn shown(event: &Event) -> Vec<u8> {
    match event {
        Event::Created(kv) => [&b"create "[..], &line(kv)].concat(),
        Event::Modified(kv) => [&b"modify "[..], &line(kv)].concat(),
        Event::Deleted { key, .. } => [&b"delete "[..], &key[..]].concat(),
        Event::ListDone => b"listdone".to_vec(),
        Event::StoreUnknown => b"the store may be another one: missing keys do not count as deleted".to_vec(),
        Event::Relisted { unproven } => format!("listed again, {unproven} keys are missing").into_bytes(),
    }
}
