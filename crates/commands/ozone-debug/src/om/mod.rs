//! `ozone debug om`: questions about the namespace in an `om.db` (`OMDebug`).

mod container_keys;
mod prefix;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use om_core::tables;
use ozone_cli::Failure;

use crate::database::{self, Database};

/// `ozone debug om`.
#[derive(Args, Debug)]
pub struct OmArgs {
    /// The directory om.db (required)
    #[arg(long, global = true, value_name = "dbPath")]
    db: Option<PathBuf>,
    #[command(subcommand)]
    command: OmCommand,
}

#[derive(Subcommand, Debug)]
enum OmCommand {
    /// List the keys that have blocks in containers
    #[command(visible_alias = "ckm")]
    ContainerKeyMapping(container_keys::MappingArgs),
    /// Print the rows along a path of a FILE_SYSTEM_OPTIMIZED bucket, and its children
    Prefix(prefix::PrefixArgs),
}

pub(crate) fn run(args: &OmArgs) -> Result<(), Failure> {
    let given = database::required(args.db.as_deref())?;
    // Java's `prefix` takes the directory above.
    let below = given.join("om.db");
    let path = if below.is_dir() { &below } else { given };
    if !database::column_families(path)?.iter().any(|name| name == tables::VOLUME.def.name) {
        return Err(Failure::new(format!("Error: {} is not an om.db", path.display())));
    }
    let database = Database::open(path, &tables::ALL)?;
    match &args.command {
        OmCommand::ContainerKeyMapping(args) => container_keys::run(&database, args),
        OmCommand::Prefix(args) => prefix::run(&database, args),
    }
}
