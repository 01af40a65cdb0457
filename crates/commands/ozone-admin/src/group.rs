//! `ozone admin group`: users of S3 who share policies. A group is there while it has members or policies.

use std::collections::BTreeMap;

use clap::{Args, Subcommand};
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_client::OzoneClient;
use serde_json::json;

use super::Service;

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
    let (members, joins) = match args.command {
        GroupCommand::List { json } => return session.block_on(list(session, &client, json)),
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

async fn list(session: &Session, client: &OzoneClient, json: bool) -> Result<(), Failure> {
    let mut groups: BTreeMap<String, (Vec<String>, Vec<String>)> = BTreeMap::new();
    for group in client.all_s3_identities(true).await? {
        groups.insert(group.name, (Vec::new(), group.policies.into_keys().collect()));
    }
    for user in client.all_s3_identities(false).await? {
        for group in user.groups {
            groups.entry(group).or_default().0.push(user.name.clone());
        }
    }
    if json {
        let rows = groups.iter().map(|(name, (users, policies))| json!({"group": name, "users": users, "policies": policies}));
        return session.print_json(&rows.collect());
    }
    groups.iter().try_for_each(|(name, (users, policies))| {
        session.print(&format!("{name}\t{}\t{}", users.join(", "), policies.join(", ")))
    })
}
