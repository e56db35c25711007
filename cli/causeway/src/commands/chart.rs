//! `causeway chart`: what the containers of the Helm chart run besides the processes. The image has no shell.

mod certificates;
mod coredns;
mod missing_objects;
mod mount;
mod store;
mod store_users;
mod uninstall;
mod wireguard;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use k8s::{ApiServerOptions, Connection};

pub(crate) use self::store::LABEL as STORE_LABEL;

#[derive(clap::Subcommand)]
pub(crate) enum Command {
    /// Issue the certificates that a ConfigMap lists, as Secrets in its namespace
    Certificates {
        #[command(flatten)]
        list: Object,
        /// Go on running, and issue them again whenever a Secret is missing
        #[arg(long)]
        replace_missing: bool,
    },
    /// Add the zone of ServiceImports to the Corefile of CoreDNS, and replace its pods
    Coredns(coredns::Args),
    /// Create the objects that a ConfigMap lists, unless they exist
    CreateMissing(Object),
    /// Mount a file system of the kernel, unless it is mounted
    Mount(mount::Mount),
    /// Choose the nodes for the members of the store, list them in a ConfigMap, and replace those that are lost
    PlaceStore(store::Placer),
    /// Run the member of the store that a ConfigMap lists for this node
    ServeStore(store::Serve),
    /// Wait until the store can do without the member of this node, if the node is drained
    HandOverStore(store::HandOver),
    /// Read a snapshot from standard input, and make the store go on from it
    RestoreStore(store::Restore),
    /// Save a snapshot of the store in a directory, and remove the oldest ones
    BackUpStore(store::BackUp),
    /// Keep a user of the store for each Node, and sign the certificates of the pods there
    AdmitNodes(store_users::Keeper),
    /// Get the certificate with which the pods of this node use the store
    RequestCertificate(store_users::Request),
    /// Keep the users of the cluster's store, and its authentication enabled
    StoreUsers {
        /// Client file of the store
        #[arg(long, value_name = "FILE")]
        store: PathBuf,
        /// Directory with root.crt, root.key, and the file hosts, which names the other users
        #[arg(long)]
        pki_dir: PathBuf,
        #[command(flatten)]
        log: runtime::LogOptions,
    },
    /// Wait until this node's agent has ended, then remove everything that it left. The node's pods lose their network
    CleanNode(uninstall::CleanNode),
    /// Wait until the DaemonSet that cleans the nodes is ready on all of them
    WaitForNodes {
        #[command(flatten)]
        set: Object,
        /// Then remove the store's label from the Nodes, and the operator's Lease, unless Causeway is installed
        #[arg(long)]
        remove_traces: bool,
        /// Then delete this Secret, unless Causeway is installed; may be given several times
        #[arg(long, value_name = "NAME")]
        delete_secret: Vec<String>,
    },
    /// Open a TCP connection to each address, and print as JSON what became of them, with the time
    Probe {
        /// Addresses, each as IP:PORT
        addresses: Vec<std::net::SocketAddr>,
    },
    /// Run wireguard-go for a device, unless the kernel has WireGuard
    Wireguard {
        /// Name of the device
        #[arg(value_parser = datapath::WIREGUARD_DEVICES)]
        device: String,
    },
    /// Do nothing until a signal arrives
    Pause,
}

/// An object of the release.
#[derive(clap::Args)]
pub(crate) struct Object {
    /// Namespace of the object
    namespace: String,
    /// Name of the object
    name: String,
    #[command(flatten)]
    api_server: ApiServerOptions,
}

pub(crate) async fn run(command: Command) -> Result<ExitCode> {
    match command {
        Command::Certificates { list: Object { namespace, name, api_server }, replace_missing } => {
            let connection = Connection::open(&api_server).await?;
            certificates::issue(&connection, &namespace, &name).await?;
            if replace_missing {
                tokio::select! {
                    failed = certificates::replace_missing(&connection, &namespace, &name) => failed?,
                    ended = runtime::terminated() => drop(ended?),
                }
            }
        }
        Command::Coredns(args) => coredns::configure(&args).await?,
        Command::CreateMissing(Object { namespace, name, api_server }) => {
            missing_objects::create(&Connection::open(&api_server).await?, &namespace, &name).await?;
        }
        Command::Mount(mount) => mount.run()?,
        Command::PlaceStore(placer) => return placer.run().await,
        Command::ServeStore(serve) => return serve.run().await,
        Command::HandOverStore(hand_over) => hand_over.run().await?,
        Command::RestoreStore(restore) => restore.run().await?,
        Command::BackUpStore(back_up) => back_up.run().await?,
        Command::AdmitNodes(keeper) => return keeper.run().await,
        Command::RequestCertificate(request) => request.run().await?,
        Command::StoreUsers { store, pki_dir, log } => {
            let process = runtime::Process::start(&log, &[])?;
            process.tasks.spawn("store-users", bootstrap::keep_users(pki_dir, kvstore::load_config(&store)?).await?);
            return Ok(process.until_end().await?);
        }
        Command::CleanNode(node) => node.run().await?,
        Command::WaitForNodes { set: Object { namespace, name, api_server }, remove_traces, delete_secret } => {
            let connection = Connection::open(&api_server).await?;
            uninstall::wait_for_nodes(&connection, &namespace, &name).await?;
            uninstall::delete_secrets(&connection, &namespace, &delete_secret).await?;
            if remove_traces {
                uninstall::remove_traces(&connection, &namespace).await?;
            }
        }
        Command::Probe { addresses } => clustermesh_commands::probe::run(&addresses).await?,
        Command::Wireguard { device } => wireguard::provide(&device).await?,
        Command::Pause => drop(runtime::terminated().await?),
    }
    Ok(ExitCode::SUCCESS)
}
