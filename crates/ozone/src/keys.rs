//! `ozone keys`: what names prove themselves with in a secure cluster without Kerberos.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use hadoop_auth::Login;
use hadoop_auth::keys::{KEY_FILE, Keys};
use ozone_cli::GlobalArgs;
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_client::OmAddress;
use s3_identities::Identities;

/// `ozone keys`.
#[derive(Args, Debug)]
pub struct KeysArgs {
    /// What to do.
    #[command(subcommand)]
    pub command: KeysCommand,
}

/// Verbs of `ozone keys`.
#[derive(Subcommand, Debug)]
pub enum KeysCommand {
    /// Generate the cluster key, which the daemons' hosts share
    New {
        /// Key file to create; it must not exist
        file: PathBuf,
    },
    /// Derive a user's key from the cluster key
    Give {
        /// User name, or dn for datanodes that must not hold the cluster key
        name: String,
        /// Output file [default: standard output]
        #[arg(short, long, value_name = "FILE")]
        out: Option<PathBuf>,
    },
    /// Invalidate the key files, delegation tokens and sessions that a user has got so far
    Revoke {
        /// User name
        name: String,
    },
    /// Print a short-lived Authorization header for the daemons' HTTP endpoints
    Header,
}

/// Runs `ozone keys …`.
///
/// # Errors
/// What to print, and the exit code.
pub fn run(global: &GlobalArgs, command: &KeysCommand) -> Result<(), Failure> {
    let session = || Ok::<_, Failure>(Session::new(global.configuration()?, global.verbose));
    match command {
        KeysCommand::New { file } => save(file, &Keys::new_cluster()),
        KeysCommand::Give { name, out } => {
            let session = session()?;
            let keys = Keys::of_conf(&session.conf)?;
            let keys = keys.ok_or_else(|| Failure::new(format!("{KEY_FILE} is not set")))?;
            let line = keys.give(name).ok_or_else(|| {
                Failure::new(format!(
                    "{KEY_FILE} has no cluster key (*), or {name:?} is not a valid user name"
                ))
            })?;
            match out {
                Some(file) => save(file, &line),
                None => session.print(line.trim_end()),
            }
        }
        KeysCommand::Revoke { name } => {
            let session = session()?;
            let client = session.client_of(&OmAddress::default())?;
            session.block_on(async { Ok(Identities(&client).revoke_logins(name).await?) })
        }
        KeysCommand::Header => {
            let session = session()?;
            let login = Login::shared(&session.conf)?;
            let failed = |error: hadoop_auth::AuthError| Failure::new(error.to_string());
            if login.key().map_err(failed)?.is_none() {
                return Err(Failure::new(format!("{KEY_FILE} is not set")));
            }
            let header = login.authorization("").map_err(failed)?;
            session.print(&format!("Authorization: {header}"))
        }
    }
}

/// Writes a file that only its owner may read, and none over another.
///
/// # Errors
/// It exists, or cannot be written.
pub fn save(path: &Path, text: &str) -> Result<(), Failure> {
    let written = ozone_daemon::durable::create_private(path, text.as_bytes());
    written.map_err(|error| Failure::new(format!("{}: {error}", path.display())))
}
