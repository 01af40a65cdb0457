//! `ozone admin policy`: what users of S3 may do in all buckets.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use om_proto::Status;
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_client::OzoneClient;
use ozone_config::decode_text;
use s3_gateway::explain::{Attempt, explain};

use super::Service;

/// `ozone admin policy`.
#[derive(Args, Debug)]
pub struct PolicyArgs {
    #[command(flatten)]
    service: Service,
    /// USER is a group
    #[arg(long, global = true)]
    group: bool,
    /// What to do.
    #[command(subcommand)]
    command: PolicyCommand,
}

/// Verbs of `ozone admin policy`.
#[derive(Subcommand, Debug)]
enum PolicyCommand {
    /// Show the names of a user's policies
    List {
        /// Name of the user
        user: String,
    },
    /// Show a policy
    Show {
        /// Name of the user
        user: String,
        /// Name of the policy
        name: String,
    },
    /// Create or replace a policy of a user
    Set {
        /// Name of the user
        user: String,
        /// Name of the policy
        name: String,
        /// File with the IAM policy document; - reads standard input
        file: PathBuf,
    },
    /// Remove a policy
    Remove {
        /// Name of the user
        user: String,
        /// Name of the policy
        name: String,
    },
    /// Check whether a user's request would be allowed; the exit code is 0 if so
    Check(CheckArgs),
}

#[derive(Args, Debug)]
struct CheckArgs {
    /// Name of the user
    user: String,
    /// The action, e.g. s3:GetObject
    action: String,
    /// BUCKET or BUCKET/KEY
    path: String,
    /// A condition key and its value, e.g. aws:SourceIp=192.0.2.1
    #[arg(long = "with", value_name = "KEY=VALUE", value_parser = condition)]
    conditions: Vec<(String, String)>,
    /// Show the decision of each policy
    #[arg(long)]
    explain: bool,
}

fn condition(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
}

/// Runs `ozone admin policy …`.
///
/// # Errors
/// What to print, and the exit code.
pub fn run(session: &Session, args: PolicyArgs) -> Result<(), Failure> {
    let client = session.client_of(&args.service.address(session)?)?;
    let set = async |whose: String, name: String, document| match args.group {
        true => Ok(client.set_s3_group_policy(&whose, &name, document).await?),
        false => Ok(client.set_s3_user_policy(&whose, &name, document).await?),
    };
    match args.command {
        PolicyCommand::List { user } => {
            let policies = session.block_on(policies(&client, &user, args.group))?;
            policies.keys().try_for_each(|name| session.print(name))
        }
        PolicyCommand::Show { user, name } => {
            let policies = session.block_on(policies(&client, &user, args.group))?;
            let missing = || Failure::new(format!("{user} has no policy {name}"));
            session.print(policies.get(&name).ok_or_else(missing)?.trim_end())
        }
        PolicyCommand::Set { user, name, file } => {
                        session.block_on(async {
                set(user.clone(), name, Some(document(&file)?)).await?;
                if args.group && !has_members(&client, &user).await? {
                    ozone_cli::stderr_line!("Warning: the group {user} has no members; `ozone admin group list` shows all groups");
                }
                Ok(())
            })
        }
        PolicyCommand::Remove { user, name } => session.block_on(set(user, name, None)),
        PolicyCommand::Check(_) if args.group => {
            Err(Failure::usage("A group cannot be checked; specify one of its members"))
        }
        PolicyCommand::Check(asked) => session.block_on(check(session, &client, &asked)),
    }
}

async fn check(session: &Session, client: &OzoneClient, args: &CheckArgs) -> Result<(), Failure> {
    let path = args.path.trim_start_matches("s3://").trim_start_matches('/');
    let attempt =
        Attempt { access_id: &args.user, action: &args.action, path, conditions: &args.conditions };
    let found = explain(&session.conf, client.clone(), &attempt)
        .await
        .map_err(|error| Failure::new(format!("{error:#}")))?;
    let verdict = found
        .is_allowed
        .map_or("undecided", |is_allowed| if is_allowed { "allowed" } else { "denied" });
    session.print(&format!("{verdict}: {}", found.reason))?;
    if args.explain {
        found.details.iter().try_for_each(|line| session.print(&format!("  {line}")))?;
    }
    if found.is_allowed == Some(true) { Ok(()) } else { Err(Failure::Said) }
}

async fn has_members(client: &OzoneClient, group: &str) -> Result<bool, Failure> {
    let users = client.all_s3_identities(false).await?;
    Ok(users.iter().flat_map(|user| &user.groups).any(|own| own == group))
}

async fn policies(
    client: &OzoneClient,
    user: &str,
    is_group: bool,
) -> Result<BTreeMap<String, String>, Failure> {
    if is_group {
        let groups = client.all_s3_identities(true).await?;
        return Ok(groups
            .into_iter()
            .find(|group| group.name == user)
            .unwrap_or_default()
            .policies);
    }
    client.s3_user_policies(user).await.map_err(|error| match error.status() {
        Some(Status::AccessIdNotFound) => Failure::new(format!("{user} has no access key")),
        _ => error.into(),
    })
}

/// A policy that gateways will understand.
fn document(file: &Path) -> Result<String, Failure> {
    let named =
        |error: &dyn std::fmt::Display| Failure::new(format!("{}: {error}", file.display()));
    let bytes = if file == Path::new("-") {
        let mut bytes = Vec::new();
        std::io::stdin().lock().read_to_end(&mut bytes).map(|_| bytes)
    } else {
        std::fs::read(file)
    };
    let text =
        decode_text(&bytes.map_err(|error| named(&error))?).map_err(|error| named(&error))?;
    s3_gateway::check_user_policy(&text).map_err(|error| named(&error))
}
