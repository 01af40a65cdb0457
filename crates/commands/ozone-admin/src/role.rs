//! `ozone admin role`: who may assume a role. `ozone admin policy --role` says what it may do.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use om_proto::identity::{Action, Role, RoleChange};
use ozone_cli::failure::Failure;
use ozone_cli::{Session, stderr_line};
use s3_identities::{Identities, times};
use s3_policy::{PolicyKind, roles, validate_trust_policy};
use serde_json::{Map, Value, json};

use super::{Service, document, named_policy};

/// `ozone admin role`.
#[derive(Args, Debug)]
pub struct RoleArgs {
    #[command(flatten)]
    service: Service,
    #[command(subcommand)]
    command: Command,
}

#[derive(Args, Debug)]
struct Options {
    /// The longest lifetime of a session, from 1h to 12h
    #[arg(long, value_name = "DURATION", value_parser = times::session_seconds)]
    session_duration: Option<u32>,
    /// What the role is for
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// List the ARNs of the roles with the names of their policies
    List {
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Print a role with its trust policy, as JSON
    Show { role: String },
    /// Create a role without permissions, and print its ARN
    Add {
        role: String,
        /// File with the trust policy; - reads standard input
        #[arg(long, value_name = "FILE")]
        trust: PathBuf,
        #[command(flatten)]
        options: Options,
    },
    /// Change a role; its open sessions stay valid
    Update {
        role: String,
        /// File with the trust policy; - reads standard input
        #[arg(long, value_name = "FILE", required_unless_present_any = ["session_duration", "description"])]
        trust: Option<PathBuf>,
        #[command(flatten)]
        options: Options,
    },
    /// End all open sessions of a role
    Renew { role: String },
    /// Remove a role with its policies, and end its sessions; its buckets and objects are kept
    Remove { role: String },
}

fn view(role: &Role) -> Value {
    json!({
        "role": role.name,
        "arn": roles::arn(&role.path, &role.name),
        "created": times::format(role.created),
        "description": role.description,
        "sessionDurationSeconds": role.session_seconds_max,
        "trustPolicy": serde_json::from_str::<Value>(&role.trust_policy).unwrap_or_default(),
        "policies": role.policies.iter().map(|it| &it.name).collect::<Vec<_>>(),
        "attachedPolicies": role.attached_policies,
        "tags": role.tags.iter().map(|it| (it.name.clone(), it.value.as_str().into())).collect::<Map<_, _>>(),
    })
}

/// Warns of a trust policy that an earlier release has stored and that this release would reject.
fn warn_if_invalid(role: &Role) {
    if let Err(mistake) = validate_trust_policy(&role.trust_policy) {
        stderr_line!(
            "Warning: a statement in the trust policy of role {} is ignored: {mistake}",
            role.name
        );
    }
}

pub async fn existing(identities: Identities<'_>, name: &str) -> Result<Role, Failure> {
    identities.role(name).await?.ok_or_else(|| Failure::new(format!("Role {name} does not exist")))
}

pub fn run(session: &Session, args: RoleArgs) -> Result<(), Failure> {
    let client = session.client_of(&args.service.address(session)?)?;
    let identities = Identities(&client);
    let change = |action| session.block_on(async { Ok(identities.change(action).await?) });
    match args.command {
        Command::List { json } => {
            let all = session.block_on(async { Ok(identities.roles().await?) })?;
            all.iter().for_each(warn_if_invalid);
            if json {
                return session.print_json(&all.iter().map(view).collect());
            }
            all.iter().try_for_each(|role| {
                let policies = named_policy::titles(
                    role.policies.iter().map(|it| &it.name),
                    &role.attached_policies,
                );
                session.print(
                    format!("{}\t{}", roles::arn(&role.path, &role.name), policies.join(", "))
                        .trim_end(),
                )
            })
        }
        Command::Show { role } => {
            let role = session.block_on(existing(identities, &role))?;
            warn_if_invalid(&role);
            session.print_json(&view(&role))
        }
        Command::Add { role: name, trust, options } => {
            let (arn, trust_policy) =
                (roles::arn("/", &name), document::read_policy(&trust, PolicyKind::Trust)?);
            let (session_seconds_max, description) = (
                options.session_duration.unwrap_or_default(),
                options.description.unwrap_or_default(),
            );
            change(Action::CreateRole(Role {
                name,
                trust_policy,
                session_seconds_max,
                description,
                ..Role::default()
            }))?;
            session.print(&arn)
        }
        Command::Update { role: name, trust, options } => {
            let trust_policy =
                trust.map(|file| document::read_policy(&file, PolicyKind::Trust)).transpose()?;
            let Options { session_duration: session_seconds_max, description } = options;
            change(Action::UpdateRole(RoleChange {
                name,
                trust_policy,
                session_seconds_max,
                description,
                ..RoleChange::default()
            }))
        }
        Command::Renew { role: name } => change(Action::UpdateRole(RoleChange {
            name,
            secret: Some(String::new()),
            ..RoleChange::default()
        })),
        Command::Remove { role } => change(Action::DeleteRole(role)),
    }
}
