//! `ozone admin group`: S3 users who share policies. A group that was not created explicitly exists as long as it has members or policies.

use std::collections::BTreeSet;

use clap::{Args, Subcommand};
use om_proto::identity::{Action, Group};
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use s3_identities::Identities;
use serde_json::json;

use super::{Service, named_policy};

/// `ozone admin group`.
#[derive(Args, Debug)]
pub struct GroupArgs {
    #[command(flatten)]
    service: Service,
    #[command(subcommand)]
    command: GroupCommand,
}

#[derive(Subcommand, Debug)]
enum GroupCommand {
    /// Show groups with their members and policies
    List {
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Create a group without members
    Create { group: String },
    /// Delete a group with its memberships and policies; the users stay
    Delete { group: String },
    /// Add users to a group
    Add(Members),
    /// Remove users from a group
    Remove(Members),
}

#[derive(Args, Debug)]
struct Members {
    /// Name of the group
    group: String,
    /// Names of the users
    #[arg(required = true)]
    users: Vec<String>,
}

/// Runs `ozone admin group …`.
///
/// # Errors
/// What to print, and the exit code.
pub fn run(session: &Session, args: GroupArgs) -> Result<(), Failure> {
    let client = session.client_of(&args.service.address(session)?)?;
    let identities = Identities(&client);
    let (members, joins) = match args.command {
        GroupCommand::List { json } => return session.block_on(list(session, identities, json)),
        GroupCommand::Create { group: name } => {
            let action = Action::CreateGroup(Group { name, ..Group::default() });
            return session.block_on(async { Ok(identities.change(action).await?) });
        }
        GroupCommand::Delete { group } => {
            return session.block_on(async { Ok(identities.remove_group(&group).await?) });
        }
        GroupCommand::Add(members) => (members, true),
        GroupCommand::Remove(members) => (members, false),
    };
    session.block_on(async {
        for user in &members.users {
            client.set_s3_group_member(&members.group, user, joins).await?;
        }
        Ok(())
    })
}

async fn list(session: &Session, identities: Identities<'_>, json: bool) -> Result<(), Failure> {
    let groups = identities.groups().await?;
    let inline =
        |group: &Group| group.policies.iter().map(|it| it.name.clone()).collect::<BTreeSet<_>>();
    if json {
        let rows = groups.iter().map(|group| {
            json!({
                "group": group.name,
                "users": group.members,
                "policies": inline(group),
                "attachedPolicies": group.attached_policies,
            })
        });
        return session.print_json(&rows.collect());
    }
    groups.iter().try_for_each(|group| {
        let policies = named_policy::titles(inline(group).iter(), &group.attached_policies);
        session.print(&format!(
            "{}\t{}\t{}",
            group.name,
            group.members.join(", "),
            policies.join(", ")
        ))
    })
}
