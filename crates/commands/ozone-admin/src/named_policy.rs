//! `ozone admin named-policy`: policies that are attached to many users, groups and roles.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use om_proto::identity::{ATTACHED_PREFIX, Action, Holder, NamedPolicy};
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use s3_identities::Identities;
use s3_policy::PolicyKind;
use serde_json::{Value, json};

use super::{Service, document};

/// `ozone admin named-policy`.
#[derive(Args, Debug)]
pub struct NamedPolicyArgs {
    #[command(flatten)]
    service: Service,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// List the policies, the built-in ones too, with what they are attached to
    List {
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Print the document of a policy
    Show { policy: String },
    /// Create a policy, or replace its document wherever it is attached
    Set {
        policy: String,
        /// File with the IAM policy document; - reads standard input
        file: PathBuf,
        /// What the policy is for
        #[arg(long, value_name = "TEXT")]
        description: Option<String>,
    },
    /// Remove a policy that is not attached
    Remove { policy: String },
    /// Attach a policy to users, groups and roles
    Attach {
        policy: String,
        #[command(flatten)]
        holders: Holders,
    },
    /// Detach a policy from users, groups and roles
    Detach {
        policy: String,
        #[command(flatten)]
        holders: Holders,
    },
}

#[derive(Args, Debug)]
#[group(required = true, multiple = true)]
struct Holders {
    /// Name of a user; can be repeated
    #[arg(long)]
    user: Vec<String>,
    /// Name of a group; can be repeated
    #[arg(long)]
    group: Vec<String>,
    /// Name of a role; can be repeated
    #[arg(long)]
    role: Vec<String>,
}

impl Holders {
    fn all(self) -> impl Iterator<Item = Holder> {
        let users = self.user.into_iter().map(Holder::user);
        users
            .chain(self.group.into_iter().map(Holder::group))
            .chain(self.role.into_iter().map(Holder::role))
    }
}

fn view(policy: &NamedPolicy) -> Value {
    let named = |kind: &str| {
        let alike = policy.holders.iter().map(Holder::parts).filter(|it| it.0 == kind);
        alike.map(|it| it.1).collect::<Value>()
    };
    json!({
        "policy": policy.name,
        "arn": policy.arn(),
        "builtIn": policy.is_built_in,
        "description": policy.description,
        "users": named("user"),
        "groups": named("group"),
        "roles": named("role"),
    })
}

fn list(session: &Session, policies: &[NamedPolicy], as_json: bool) -> Result<(), Failure> {
    if as_json {
        return session.print_json(&policies.iter().map(view).collect());
    }
    policies.iter().try_for_each(|policy| {
        let holders: Vec<_> = policy.holders.iter().map(Holder::to_string).collect();
        session.print(format!("{}\t{}", policy.name, holders.join(", ")).trim_end())
    })
}

/// Returns the stored text of a named policy's default version.
pub async fn document_of(identities: Identities<'_>, name: &str) -> Result<String, Failure> {
    let missing = || Failure::new(format!("Policy {name} does not exist"));
    Ok(identities.policy(name).await?.ok_or_else(missing)?.document().to_owned())
}

pub fn run(session: &Session, args: NamedPolicyArgs) -> Result<(), Failure> {
    let client = session.client_of(&args.service.address(session)?)?;
    let identities = Identities(&client);
    session.block_on(async {
        match args.command {
            Command::List { json } => list(session, &identities.policies().await?, json)?,
            Command::Show { policy } => {
                session.print(
                    s3_policy::document(&document_of(identities, &policy).await?).trim_end(),
                )?;
            }
            Command::Set { policy, file, description } => {
                let policy = NamedPolicy {
                    description: description.unwrap_or_default(),
                    ..NamedPolicy::new(policy, document::read_policy(&file, PolicyKind::Named)?)
                };
                identities.put(Action::CreatePolicy(policy)).await?;
            }
            Command::Remove { policy } => identities.change(Action::DeletePolicy(policy)).await?,
            Command::Attach { policy, holders } => {
                for holder in holders.all() {
                    identities.attach(&policy, holder).await?;
                }
            }
            Command::Detach { policy, holders } => {
                for holder in holders.all() {
                    identities.detach(&policy, holder).await?;
                }
            }
        }
        Ok(())
    })
}

/// The names of inline policies, followed by those of attached ones, as listings show them.
pub fn titles<'a>(inline: impl Iterator<Item = &'a String>, attached: &[String]) -> Vec<String> {
    let attached = attached.iter().map(|name| format!("{ATTACHED_PREFIX}{name}"));
    inline.cloned().chain(attached).collect()
}
