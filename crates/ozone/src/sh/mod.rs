//! `ozone sh`: volumes, buckets and keys.
//!
//! ```text
//!  arguments (clap) ─► address ─► Session: client, runtime, output ─► one file per command
//! ```
//! Output, order of JSON fields, messages and exit codes match the Java Ozone shell, as checked by the
//! recorded transcripts in `golden/transcripts`.

pub mod acl;
pub mod bucket;
pub mod convert;
pub mod key;
mod modes;
pub mod options;
pub mod snapshot;
pub mod token;
pub mod volume;

use clap::{Args, Subcommand};
use ozone_cli::{Failure, GlobalArgs, Session, model};

use crate::interactive::ManyArgs;

/// `ozone sh`.
#[derive(Args, Debug)]
pub struct ShArgs {
    /// How to take commands, if none is here.
    #[command(flatten)]
    pub many: ManyArgs,
    /// What to work on.
    #[command(subcommand)]
    pub command: Option<ShCommand>,
}

/// Nouns of `ozone sh`.
#[derive(Subcommand, Debug)]
pub enum ShCommand {
    /// Manage volumes, which contain buckets
    #[command(visible_alias = "vol")]
    Volume(volume::VolumeArgs),
    /// Manage buckets, which contain keys
    Bucket(bucket::BucketArgs),
    /// Manage keys: the objects and files of a bucket
    Key(key::KeyArgs),
    /// Manage snapshots: read-only, point-in-time images of a bucket
    Snapshot(snapshot::SnapshotArgs),
    /// Manage the ACLs of key prefixes
    Prefix(acl::PrefixArgs),
    /// Manage delegation tokens in a secure cluster
    Token(token::TokenArgs),
}

/// Runs `ozone sh …`.
///
/// # Errors
/// What to print, and the exit code.
pub fn run(global: &GlobalArgs, command: ShCommand) -> Result<(), Failure> {
    let session = Session::new(global.configuration()?, global.verbose);
    match command {
        ShCommand::Volume(args) => volume::run(&session, args.command),
        ShCommand::Bucket(args) => bucket::run(&session, args.command),
        ShCommand::Key(args) => key::run(&session, args.command),
        ShCommand::Snapshot(args) => snapshot::run(&session, &args.command),
        ShCommand::Prefix(args) => acl::run_prefix(&session, args.command),
        ShCommand::Token(args) => token::run(&session, args.command),
    }
}
