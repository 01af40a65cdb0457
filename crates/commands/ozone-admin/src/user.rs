//! `ozone admin user`: manages the users who have S3 access keys.

use std::collections::BTreeMap;

use clap::{Args, Subcommand};
use om_proto::identity::{Action, WebIdentity, provider_name};
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_cli::output::stderr_line;
use ozone_cli::s3_secret;
use ozone_client::OzoneClient;
use s3_identities::{Identities, Removal, is_unsupported};
use serde_json::{Value, json};

use super::{Service, named_policy};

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
    /// Create a user with an access key, and print its secret once
    Add {
        #[command(flatten)]
        service: Service,
        /// Name of the user, which is the access key
        user: String,
        /// Give the user what the name already has: an administrator's role, or the data and grants of a former user
        #[arg(long)]
        inherit: bool,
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
    /// Lock a user out of every interface, until the user is enabled again
    Disable {
        #[command(flatten)]
        service: Service,
        /// Name of the user
        user: String,
    },
    /// Enable a disabled user and their credentials
    Enable {
        #[command(flatten)]
        service: Service,
        /// Name of the user
        user: String,
    },
    /// End the temporary credentials of one person, also those of roles; access keys stay
    EndSessions {
        #[command(flatten)]
        service: Service,
        /// Name of the user; with --provider, the claim `sub`, `preferred_username` or `email` of their tokens
        user: String,
        /// Issuer of the OpenID Connect provider at which the person logs in
        #[arg(long, value_name = "ISSUER")]
        provider: Option<String>,
    },
    /// Remove a user with their access keys and policies, and lock the name out; buckets and objects are kept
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
    | UserCommand::Disable { service, .. }
    | UserCommand::Enable { service, .. }
    | UserCommand::EndSessions { service, .. }
    | UserCommand::Remove { service, .. }) = &command;
    let address = service.address(session)?;
    let client = session.client_of(&address)?;
    match command {
        UserCommand::List { json, .. } => session.block_on(list(session, &client, json)),
        UserCommand::Disable { user, .. } => {
            warn_if_unverified(session, &address)?;
            session.block_on(async { Ok(Identities(&client).set_disabled(&user, true).await?) })
        }
        UserCommand::Enable { user, .. } => {
            session.block_on(async { Ok(Identities(&client).set_disabled(&user, false).await?) })
        }
        UserCommand::EndSessions { user, provider: None, .. } => {
            session.block_on(async { Ok(Identities(&client).end_sessions(&user).await?) })
        }
        UserCommand::EndSessions { user: subject, provider: Some(issuer), .. } => {
            // The cluster keeps no list of a provider's users, so it cannot reject a misspelled name.
            stderr_line!(
                "Ending the sessions of tokens whose claim `sub`, `preferred_username` or `email` is exactly {subject:?}"
            );
            let person = WebIdentity { provider: provider_name(&issuer).to_owned(), subject };
            session.block_on(async {
                Ok(Identities(&client).change(Action::EndSessions(person)).await?)
            })
        }
        UserCommand::Add { user, inherit, export, .. } => {
            om_proto::identity::check_user_name(&user).map_err(Failure::usage)?;
            warn_if_unverified(session, &address)?;
            let secret = session
                .block_on(async { Ok(Identities(&client).add_user(&user, inherit).await?) })?;
            s3_secret::show(session, &secret, export)?;
            if inherit { Ok(()) } else { warn_of_buckets(session, &client, &user, "already") }
        }
        UserCommand::Renew { user, export, .. } => {
            let secret =
                session.block_on(async { Ok(Identities(&client).renew_secret(&user).await?) })?;
            s3_secret::show(session, &secret, export)
        }
        UserCommand::Remove { user, .. } => {
            let guards = session.block_on(async { Ok(client.guards().await?.guards) })?;
            let Removal { principals, others } =
                session.block_on(async { Ok(Identities(&client).remove_user(&user).await?) })?;
            if !principals.is_empty() {
                stderr_line!("Also removed {}, the same user", principals.join(", "));
            }
            if guards.is_some_and(|it| it.administrator == user) {
                stderr_line!(
                    "Warning: {user} was the cluster's stored administrator; a start with OZONIDE_ACCESS_KEY stores one again"
                );
            }
            if !others.is_empty() {
                ozone_cli::stderr_line!(
                    "Warning: {user} is the same user as {}, whose access keys still work; the policies stay",
                    others.join(", ")
                );
                return Ok(());
            }
            warn_of_buckets(session, &client, &user, "still")
        }
    }
}

fn warn_of_buckets(
    session: &Session,
    client: &OzoneClient,
    user: &str,
    adverb: &str,
) -> Result<(), Failure> {
    let volume = session.conf.string("ozone.s3g.volume.name", "s3v")?;
    // The user has been changed, so the command succeeds even if the caller may not list the buckets.
    let (owned, buckets) = session.block_on(async {
        let owned = Identities(client).buckets_of(&volume, user).await;
        let naming = Identities(client).buckets_naming(&volume, user).await;
        Ok((owned.unwrap_or_default(), naming.unwrap_or_default()))
    })?;
    if !owned.is_empty() {
        stderr_line!("Warning: these buckets {adverb} belong to {user}: {}", owned.join(", "));
    }
    if !buckets.is_empty() {
        stderr_line!(
            "Warning: the policies of these buckets {adverb} name {user}: {}",
            buckets.join(", ")
        );
    }
    Ok(())
}

fn warn_if_unverified(session: &Session, address: &ozone_client::OmAddress) -> Result<(), Failure> {
    if !s3_secret::checks_keys(session, Some(address))? {
        stderr_line!(
            "Access keys are not verified: run `ozone admin guard enable access-control`, or set ozonide.s3.access.control for the gateways"
        );
    }
    Ok(())
}

async fn list(session: &Session, client: &OzoneClient, as_json: bool) -> Result<(), Failure> {
    let users = client.all_s3_identities(false).await?;
    let records = match Identities(client).users().await {
        Err(error) if is_unsupported(&error) => Vec::new(),
        found => found?,
    };
    let mut records: BTreeMap<_, _> = records.into_iter().map(|it| (it.name.clone(), it)).collect();
    let mut users = users.iter().map(|user| (user, records.remove(&user.name).unwrap_or_default()));
    if as_json {
        let rows = users.map(|(user, record)| {
            json!({
                "user": user.name,
                "policies": user.policies.keys().collect::<Vec<_>>(),
                "groups": user.groups,
                "attachedPolicies": record.attached_policies,
                "disabled": record.is_disabled,
            })
        });
        return session.print_json(&rows.collect::<Value>());
    }
    users.try_for_each(|(user, record)| {
        let policies =
            named_policy::titles(user.policies.keys(), &record.attached_policies).join(", ");
        let state = if record.is_disabled { "disabled" } else { "" };
        session.print(format!("{}\t{policies}\t{state}", user.name).trim_end_matches('\t'))
    })
}
