//! `ozone repair ldb compact` (`RocksDBManualCompaction`). It changes no row, so it keeps no checkpoint.

use std::path::PathBuf;
use std::time::Instant;

use clap::Args;
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_db::Store;

use super::{confirm, database};
use crate::Mode;

/// Options of `ozone repair ldb compact`.
#[derive(Args, Debug)]
pub struct CompactArgs {
    /// The directory of the database
    #[arg(long, value_name = "dbPath")]
    db: PathBuf,
    /// The column family
    #[arg(long, visible_aliases = ["column_family", "cf"], value_name = "columnFamilyName")]
    column_family: String,
    #[command(flatten)]
    mode: Mode,
}

pub(crate) fn run(session: &Session, args: &CompactArgs) -> Result<(), Failure> {
    let family: &'static str = args.column_family.clone().leak();
    args.mode.run(session, |repair| {
        if !args.mode.dry_run {
            confirm(
                "WARNING: Ensure the related service is stopped before compacting this database. \
                 Do you want to continue (y/N)? ",
            )?;
        }
        let store = database::open(args.mode, "a daemon", &args.db, family, &[])?;
        let begun = Instant::now();
        repair.step(&format!("Running compaction on {family}"), || Ok(store.compact(family)?))?;
        repair.note(&format!("Compaction completed in {}ms.", begun.elapsed().as_millis()));
        Ok(())
    })
}
