//! `ozone admin policy`: what users of S3 may do in all buckets.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use om_proto::Status;
use om_proto::identity::{ATTACHED_PREFIX, Action, Entry, RoleChange};
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_client::OzoneClient;
use s3_gateway::explain::{Attempt, Explainer, Sender, Verdict};
use s3_identities::{Identities, is_unsupported};
use s3_policy::PolicyKind;

use super::{Service, document, named_policy, role, stored_policies};

/// `ozone admin policy`.
#[derive(Args, Debug)]
pub struct PolicyArgs {
    #[command(flatten)]
    service: Service,
    /// USER is a group
    #[arg(long, global = true)]
    group: bool,
    /// USER is a role
    #[arg(long, global = true, conflicts_with = "group")]
    role: bool,
    /// What to do.
    #[command(subcommand)]
    command: PolicyCommand,
}

/// Verbs of `ozone admin policy`.
#[derive(Subcommand, Debug)]
enum PolicyCommand {
    /// Show the names of a user's policies; those of attached ones begin with named:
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
    /// Validate all stored policies, such as after an upgrade; the exit code is 0 if all are valid
    Validate,
}

#[derive(Args, Debug)]
struct CheckArgs {
    /// Name of the user, one of their access keys, or * for an anonymous client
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

/// What a policy is attached to.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Holder {
    User,
    Group,
    Role,
}

/// Runs `ozone admin policy …`.
///
/// # Errors
/// What to print, and the exit code.
pub fn run(session: &Session, args: PolicyArgs) -> Result<(), Failure> {
    let client = session.client_of(&args.service.address(session)?)?;
    let holder = if args.group {
        Holder::Group
    } else if args.role {
        Holder::Role
    } else {
        Holder::User
    };
    match args.command {
        PolicyCommand::List { user } => {
            let (inline, attached) = session.block_on(policies(&client, &user, holder))?;
            named_policy::titles(inline.keys(), &attached).iter().try_for_each(|name| session.print(name))
        }
        PolicyCommand::Show { user, name } => {
            let (mut inline, attached) = session.block_on(policies(&client, &user, holder))?;
            let named = attached.iter().find(|it| name.strip_prefix(ATTACHED_PREFIX) == Some(it));
            let document = match (inline.remove(&name), named) {
                (Some(document), _) => document,
                (None, Some(name)) => session.block_on(named_policy::document_of(Identities(&client), name))?,
                (None, None) => return Err(Failure::new(format!("{user} has no policy {name}"))),
            };
            session.print(document.trim_end())
        }
        PolicyCommand::Set { user, name, file } => session.block_on(async {
            let kind = if args.role { PolicyKind::Role } else { PolicyKind::User };
            set(&client, holder, &user, name, Some(document::read_policy(&file, kind)?)).await?;
            if args.group && !has_members(&client, &user).await? {
                ozone_cli::stderr_line!("Warning: the group {user} has no members; `ozone admin group list` shows all groups");
            }
            Ok(())
        }),
        PolicyCommand::Remove { user, name } => session.block_on(set(&client, holder, &user, name, None)),
        PolicyCommand::Validate => session.block_on(stored_policies::validate(session, &client)),
        PolicyCommand::Check(_) if args.group => Err(Failure::usage("A group cannot be checked; specify one of its members")),
        PolicyCommand::Check(asked) => session.block_on(check(session, &client, &asked, holder)),
    }
}

/// Sets an inline policy, or removes it if `document` is `None`.
async fn set(
    client: &OzoneClient,
    holder: Holder,
    whose: &str,
    name: String,
    document: Option<String>,
) -> Result<(), Failure> {
    let mut change = RoleChange { name: whose.to_owned(), ..RoleChange::default() };
    match (holder, document) {
        (Holder::User, document) => {
            return Ok(client.set_s3_user_policy(whose, &name, document).await?);
        }
        (Holder::Group, document) => {
            return Ok(client.set_s3_group_policy(whose, &name, document).await?);
        }
        (Holder::Role, Some(value)) => change.policies.push(Entry { name, value }),
        (Holder::Role, None) => change.removed_policies.push(name),
    }
    Ok(Identities(client).change(Action::UpdateRole(change)).await?)
}

async fn check(
    session: &Session,
    client: &OzoneClient,
    args: &CheckArgs,
    holder: Holder,
) -> Result<(), Failure> {
    let path = args.path.trim_start_matches("s3://").trim_start_matches('/');
    let sender = match &*args.user {
        role if holder == Holder::Role => Sender::Role(role),
        "*" => Sender::Anonymous,
        user => Sender::User(user),
    };
    let attempt = Attempt { sender, action: &args.action, path, conditions: &args.conditions };
    let found = async { Explainer::new(&session.conf, client.clone())?.explain(&attempt).await };
    let found = found.await.map_err(|error| Failure::new(format!("{error:#}")))?;
    session.print(&format!("{}: {}", found.verdict.name(), found.reason))?;
    if args.explain {
        found.details.iter().try_for_each(|line| session.print(&format!("  {line}")))?;
    }
    if found.verdict == Verdict::Allowed { Ok(()) } else { Err(Failure::Said) }
}

async fn has_members(client: &OzoneClient, group: &str) -> Result<bool, Failure> {
    let users = client.all_s3_identities(false).await?;
    Ok(users.iter().flat_map(|user| &user.groups).any(|own| own == group))
}

/// Returns the inline policies of a user, group or role, and the names of its attached policies.
async fn policies(
    client: &OzoneClient,
    whose: &str,
    holder: Holder,
) -> Result<(BTreeMap<String, String>, Vec<String>), Failure> {
    let by_name =
        |policies: Vec<Entry>| policies.into_iter().map(|it| (it.name, it.value)).collect();
    match holder {
        Holder::Role => {
            let role = role::existing(Identities(client), whose).await?;
            Ok((by_name(role.policies), role.attached_policies))
        }
        Holder::Group => {
            let group = Identities(client).group(whose).await?.unwrap_or_default();
            Ok((by_name(group.policies), group.attached_policies))
        }
        Holder::User => {
            let inline =
                client.s3_user_policies(whose).await.map_err(|error| match error.status() {
                    Some(Status::AccessIdNotFound) => {
                        Failure::new(format!("{whose} has no access key"))
                    }
                    _ => error.into(),
                })?;
            match Identities(client).user(whose).await {
                Err(error) if is_unsupported(&error) => Ok((inline, Vec::new())),
                found => Ok((inline, found?.0.attached_policies)),
            }
        }
    }
}
