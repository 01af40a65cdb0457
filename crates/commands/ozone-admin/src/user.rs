//! `ozone admin user`: who has a key for S3.

use clap::{Args, Subcommand};
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_cli::output::stderr_line;
use ozone_cli::s3_secret;
use ozone_client::s3_secret::Identity;
use s3_identities::Identities;
use serde_json::{Value, json};

use super::Service;

/// `ozone admin user`.
#[derive(Args, Debug)]
pub struct UserArgs {
    /// What to do.
    #[command(subcommand)]
    pub command: UserCommand,
}

/// Verbs of `ozone admin user`.
#[derive(Subcommand, Debug)]
pub enum UserCommand {
    /// List users with the names of their policies
    List {
        #[command(flatten)]
        service: Service,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Create a user's access key, and print its secret once
    Add {
        #[command(flatten)]
        service: Service,
        /// Name of the user, which is the access key
        user: String,
        /// Print `export` lines, for eval $(ozone admin user add -e …)
        #[arg(short)]
        export: bool,
    },
    /// Replace the secret of the key with the user's name; the old one stays valid for 10 seconds
    Renew {
        #[command(flatten)]
        service: Service,
        /// Name of the user
        user: String,
        /// Print `export` lines
        #[arg(short)]
        export: bool,
    },
    /// Remove a user with their access keys and policies; buckets and objects are kept
    Remove {
        #[command(flatten)]
        service: Service,
        /// Name of the user
        user: String,
    },
}

/// Runs `ozone admin user …`.
///
/// # Errors
/// What to print, and the exit code.
pub fn run(session: &Session, command: UserCommand) -> Result<(), Failure> {
    let (UserCommand::List { service, .. }
    | UserCommand::Add { service, .. }
    | UserCommand::Renew { service, .. }
    | UserCommand::Remove { service, .. }) = &command;
    let client = session.client_of(&service.address(session)?)?;
    match command {
        UserCommand::List { json, .. } => {
            let users = session.block_on(async { Ok(client.all_s3_identities(false).await?) })?;
            if json {
                let rows = users.iter().map(|Identity { name, policies, groups, .. }| {
                    let policies: Vec<_> = policies.keys().collect();
                    json!({"user": name, "policies": policies, "groups": groups})
                });
                return session.print_json(&rows.collect::<Value>());
            }
            for Identity { name, policies, .. } in &users {
                let policies: Vec<&str> = policies.keys().map(String::as_str).collect();
                let policies = policies.join(", ");
                let gap = if policies.is_empty() { "" } else { "\t" };
                session.print(&format!("{name}{gap}{policies}"))?;
            }
            Ok(())
        }
        UserCommand::Add { user, export, .. } => {
            om_proto::identity::check_user_name(&user).map_err(Failure::usage)?;
            if !s3_secret::checks_keys(&session.conf)? {
                stderr_line!(
                    "Access keys are not verified: set ozonide.s3.access.control for the gateways"
                );
            }
            let secret = session.block_on(async { Ok(client.get_s3_secret(&user).await?) })?;
            s3_secret::show(session, &secret, export)
        }
        UserCommand::Renew { user, export, .. } => {
            let secret =
                session.block_on(async { Ok(Identities(&client).renew_secret(&user).await?) })?;
            s3_secret::show(session, &secret, export)
        }
        UserCommand::Remove { user, .. } => {
            let others =
                session.block_on(async { Ok(Identities(&client).remove_user(&user).await?) })?;
            if !others.is_empty() {
                ozone_cli::stderr_line!(
                    "Warning: {user} is the same user as {}, whose access keys still work; the policies stay",
                    others.join(", ")
                );
            }
            Ok(())
        }
    }
}
