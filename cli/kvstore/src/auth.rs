//! `causeway kvstore auth`: enables and disables authentication.

use std::process::ExitCode;

use anyhow::{Context, Result};
use cli_support::output::print;
use etcd_client::Client;

use super::role;

#[derive(clap::Subcommand)]
pub(crate) enum Command {
    /// Require clients to authenticate; the user root must exist, and gets the role root
    Enable,
    /// Stop requiring authentication
    Disable,
    /// Print whether authentication is enabled, and the revision of users and roles
    Status,
}

pub(crate) async fn run(mut client: Client, command: &Command, config: &kvstore::EtcdConfig) -> Result<ExitCode> {
    let text = match command {
        Command::Enable => {
            if let Err(error) = client.auth_enable().await {
                // As etcdctl does: create the role root and grant it to the user root.
                if !error.to_string().contains("root user does not have root role") {
                    return Err(error).context("enable authentication");
                }
                // The role may exist without being granted.
                let _ = client.role_add(role::ROOT).await;
                client.user_grant_role(role::ROOT, role::ROOT).await.context("grant root its role")?;
                client.auth_enable().await.context("enable authentication")?;
            }
            "Authentication Enabled\n".to_owned()
        }
        Command::Disable => {
            client.auth_disable().await.context("disable authentication")?;
            "Authentication Disabled\n".to_owned()
        }
        Command::Status => {
            let status = kvstore::auth_status(config).await.context("ask for the status")?;
            format!("Authentication Status: {}\nAuthRevision: {}\n", status.enabled, status.revision)
        }
    };
    print(&text)?;
    Ok(ExitCode::SUCCESS)
}
