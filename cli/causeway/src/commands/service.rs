//! `causeway service`.

use std::process::ExitCode;

use anyhow::{Result, ensure};
use api::{Service, paths};
use cli_support::output::Cell;
use cli_support::view::View;

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    view: View,
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// List all service addresses with their backends
    List {
        /// Mark the backends that the affinity of a global service prefers
        #[arg(long)]
        clustermesh_affinity: bool,
    },
    /// Show one service, or one of its addresses
    Get {
        /// The ID from `list`, NAMESPACE/NAME, or an address with or without port
        #[arg(value_name = "SERVICE")]
        wanted: String,
    },
}

pub(crate) async fn run(args: Args) -> Result<ExitCode> {
    args.view.show(async || list(&args.view, &args.command).await).await
}

async fn list(view: &View, command: &Command) -> Result<ExitCode> {
    let mut services: Vec<Service> = view.socket.get(paths::SERVICE).await?;
    if let Command::Get { wanted } = command {
        services.retain(|service| is(service, wanted));
        ensure!(!services.is_empty(), "there is no service {wanted}; `causeway service list` shows them");
    }
    view.output.list(&["ID", "Frontend", "Service Type", "Name", "Backend"], &services, |service| {
        let frontend = &service.frontend_address;
        let backend = |(number, backend): (usize, &api::Backend)| {
            let cluster =
                if backend.cluster_id == 0 { String::new() } else { format!(" cluster {}", backend.cluster_id) };
            let address = address(&backend.ip, backend.port, &backend.protocol);
            let is_marked = backend.preferred && matches!(command, Command::List { clustermesh_affinity: true });
            let preferred = if is_marked { " (preferred)" } else { "" };
            format!("{} => {address} ({}){preferred}{cluster}", number + 1, backend.state)
        };
        let backends: Vec<String> = service.backend_addresses.iter().enumerate().map(backend).collect();
        vec![
            service.id.map(|id| id.to_string()).unwrap_or_default().into(),
            address(&frontend.ip, frontend.port, &frontend.protocol).into(),
            service.service_type.clone().into(),
            format!("{}/{}", service.namespace, service.name).into(),
            Cell::lines(backends),
        ]
    })?;
    Ok(ExitCode::SUCCESS)
}

fn address(ip: &str, port: u16, protocol: &str) -> String {
    if ip.contains(':') { format!("[{ip}]:{port}/{protocol}") } else { format!("{ip}:{port}/{protocol}") }
}

/// Whether this text names the service.
fn is(service: &Service, wanted: &str) -> bool {
    let frontend = &service.frontend_address;
    let full = address(&frontend.ip, frontend.port, &frontend.protocol);
    let names = [
        service.id.map(|id| id.to_string()).unwrap_or_default(),
        format!("{}/{}", service.namespace, service.name),
        frontend.ip.clone(),
        full.rsplit_once('/').map(|(socket, _)| socket.to_owned()).unwrap_or_default(),
        full,
    ];
    names.iter().any(|name| !name.is_empty() && name.eq_ignore_ascii_case(wanted))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_is_found_by_every_name() {
        let service = Service {
            id: Some(7),
            namespace: "shop".to_owned(),
            name: "cart".to_owned(),
            service_type: "ClusterIP".to_owned(),
            frontend_address: api::FrontendAddress { ip: "fd00::1".to_owned(), port: 80, protocol: "TCP".to_owned() },
            backend_addresses: Vec::new(),
        };
        for name in ["7", "shop/cart", "fd00::1", "[fd00::1]:80", "[fd00::1]:80/tcp"] {
            assert!(is(&service, name), "{name}");
        }
        assert!(!is(&service, "cart") && !is(&Service { id: None, ..service.clone() }, ""));
    }
}
