//! `ozone admin access-key`: the access keys of one S3 user.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use om_proto::identity::{AccessKey, Action, Change, KeyChange};
use ozone_cli::failure::Failure;
use ozone_cli::output::stderr_line;
use ozone_cli::{Session, s3_secret};
use ozone_client::s3_secret::S3Secret;
use s3_identities::{Identities, new_key, times};
use serde_json::{Value, json};

use super::{Service, document};

/// `ozone admin access-key`.
#[derive(Args, Debug)]
pub struct AccessKeyArgs {
    #[command(flatten)]
    service: Service,
    /// The user whose keys to manage (default: yourself)
    #[arg(short, long, global = true)]
    user: Option<String>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// List the keys with their state and expiry
    List {
        /// Print JSON
        #[arg(long)]
        json: bool,
        /// Also show when each key was last used; JSON always includes this
        #[arg(long)]
        last_used: bool,
    },
    /// Create an additional key, and print its secret once
    Add {
        /// When the key expires: 90d, 2030-01-31 or 2030-01-31T12:00:00Z
        #[arg(long, value_name = "WHEN", value_parser = times::expiry)]
        expires: Option<u64>,
        /// File with a policy; the key can do only what both it and the user's permissions allow
        #[arg(long, value_name = "FILE")]
        policy: Option<PathBuf>,
        /// What the key is for
        #[arg(long, value_name = "TEXT")]
        description: Option<String>,
        /// Print `export` lines
        #[arg(short)]
        export: bool,
    },
    /// Disable a key, and the temporary credentials that it has requested, until it is enabled again
    Disable { key: String },
    /// Enable a disabled key
    Enable { key: String },
    /// Remove a key; the user and their other keys stay
    Remove { key: String },
}

fn state(key: &AccessKey) -> &'static str {
    match key.expires {
        Some(expires) if expires <= times::now() => "expired",
        _ if key.is_disabled => "disabled",
        _ => "active",
    }
}

fn list(
    session: &Session,
    keys: &[AccessKey],
    as_json: bool,
    shows_use: bool,
) -> Result<(), Failure> {
    if as_json {
        let row = |key: &AccessKey| {
            json!({
                "accessKey": key.id,
                "state": state(key),
                "created": (key.id != key.user).then(|| times::format(key.created)),
                "expires": key.expires.map(times::format),
                "lastUsed": key.last_used.map(times::format),
                "policy": key.policy.as_deref().map(s3_policy::document),
                "description": key.description,
            })
        };
        return session.print_json(&keys.iter().map(row).collect::<Value>());
    }
    keys.iter().try_for_each(|key| {
        let (expiry, limit) = (
            key.expires.map(|it| format!("until {}", times::format(it))),
            key.policy.as_ref().map(|_| "with a policy".to_owned()),
        );
        let cells = [
            Some(key.id.clone()),
            Some(state(key).to_owned()),
            expiry,
            limit,
            Some(key.description.clone()).filter(|it| !it.is_empty()),
            shows_use.then(|| {
                key.last_used.map_or("no use recorded".to_owned(), |used_ms| {
                    format!("last used {}", times::format(used_ms))
                })
            }),
        ];
        session.print(cells.into_iter().flatten().collect::<Vec<_>>().join("\t").trim_end())
    })
}

pub fn run(session: &Session, args: AccessKeyArgs) -> Result<(), Failure> {
    let client = session.client_of(&args.service.address(session)?)?;
    let (identities, is_own) = (Identities(&client), args.user.is_none());
    let user = args.user.map_or_else(|| ozone_client::user::full(&session.conf), Ok)?;
    let change = |id, is_disabled| KeyChange { user: user.clone(), id, is_disabled };
    let action = match args.command {
        Command::List { json, last_used } => {
            let (record, keys) = session.block_on(async { Ok(identities.user(&user).await?) })?;
            if record.is_disabled {
                stderr_line!("{user} is disabled, so none of these keys works");
            }
            return list(session, &keys, json, last_used);
        }
        Command::Add { expires, policy, description, export } => {
            let policy = policy
                .map(|file| document::read_policy(&file, s3_policy::PolicyKind::User))
                .transpose()?;
            let key = AccessKey {
                expires,
                policy,
                description: description.unwrap_or_default(),
                ..new_key(&user)?
            };
            let secret = S3Secret { access_id: key.id.clone(), secret: key.secret.clone() };
            let change = Change {
                action: Some(Action::CreateKey(key)),
                creates_user: is_own,
                ..Change::default()
            };
            session.block_on(async { Ok(identities.submit(change).await?) })?;
            return s3_secret::show(session, &secret, export);
        }
        Command::Disable { key } => Action::UpdateKey(change(key, true)),
        Command::Enable { key } => Action::UpdateKey(change(key, false)),
        Command::Remove { key } => Action::DeleteKey(change(key, false)),
    };
    session.block_on(async { Ok(identities.change(action).await?) })
}
