//! `ozone repair om|scm update-transaction`: sets the term and index up to which a database claims to have applied the
//! Raft log (`TransactionInfoRepair`).

use std::path::PathBuf;

use anyhow::ensure;
use clap::{Args, value_parser};
use om_core::{Applied, GroupLevel};
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_daemon::recovery::Repair;
use ozone_db::{Batch, Durability, Store};

use super::database;
use crate::Mode;

/// Java reads both numbers as signed.
const NUMBER_MAX: u64 = i64::MAX.cast_unsigned();

/// Where a daemon has its transaction info.
pub(crate) struct Daemon {
    name: &'static str,
    table: &'static str,
    key: &'static [u8],
    index_max: u64,
}

pub(crate) const OM: Daemon = Daemon {
    name: "OM",
    table: om_core::tables::TRANSACTION_INFO,
    key: om_core::tables::TRANSACTION_INFO_KEY,
    // Object ids have 54 bits for the index (`OmUtils.MAX_TRXN_ID`).
    index_max: (1 << 54) - 2,
};

pub(crate) const SCM: Daemon = Daemon {
    name: "SCM",
    table: scm_core::tables::TRANSACTION_INFO.name,
    key: scm_core::tables::TRANSACTION_INFO_KEY.as_bytes(),
    index_max: NUMBER_MAX,
};

/// Options of `update-transaction`.
#[derive(Args, Debug)]
pub struct UpdateArgs {
    /// The directory of the database
    #[arg(long, value_name = "dbPath")]
    db: PathBuf,
    /// The term to set
    #[arg(long, value_parser = value_parser!(u64).range(1..=NUMBER_MAX))]
    term: u64,
    /// The index to set
    #[arg(long, value_parser = value_parser!(u64).range(1..))]
    index: u64,
    #[command(flatten)]
    mode: Mode,
}

pub(crate) fn run(session: &Session, daemon: &Daemon, args: &UpdateArgs) -> Result<(), Failure> {
    args.mode.run(session, |repair| update(daemon, args, repair))
}

/// As Java prints a `TermIndex`.
pub(super) fn text(at: Applied) -> String {
    format!("(t:{}, i:{})", at.term, at.index)
}

fn update(daemon: &Daemon, args: &UpdateArgs, repair: &mut Repair<'_>) -> anyhow::Result<()> {
    let Daemon { name, table, key, index_max } = *daemon;
    let new = Applied { term: args.term, index: args.index };
    ensure!(new.index <= index_max, "--index must be at most {index_max}, got {}", new.index);
    let store = database::open(args.mode, name, &args.db, table, &[])?;
    let row = store.get(table, key)?;
    let old = row.as_deref().and_then(Applied::from_row);
    let shown = match (old, &row) {
        (Some(old), _) => text(old),
        (None, Some(row)) => format!("corrupt: {}", row.escape_ascii()),
        (None, None) => "missing".to_owned(),
    };
    repair.note(&format!("The original highest transaction Info was {shown}"));
    database::keep(&store, repair)?;
    repair.step(&format!("Updating transaction info to {}", text(new)), || {
        let mut batch = Batch::default();
        om_core::snapshots::keep_valid(&store, new.index, &mut batch)?;
        if table == om_core::tables::TRANSACTION_INFO
            && store.estimated_rows(om_core::usage::USAGE_TABLE).is_ok()
        {
            om_core::usage::invalidate(&mut batch);
        }
        if let Some(old) = old.filter(|_| table == om_core::tables::TRANSACTION_INFO) {
            GroupLevel::keep_valid(&store, old.index, new.index, &mut batch);
        }
        batch.put(table, key, new.to_row());
        Ok(store.write(batch, Durability::Synced)?)
    })?;
    if !args.mode.dry_run {
        repair.note(&format!("The highest transaction info has been updated to: {}", text(new)));
    }
    if let Some(old) = old.filter(|old| old.index != new.index) {
        let effect = if new.index > old.index { "skip" } else { "apply again" };
        repair.note(&format!(
            "This {name} will {effect} the log entries {} to {}. Unless they have no effect, its tables then differ from \
             those of the other members: run `ozone repair restore --{} --state 1` here, and replace them (docs/recover/repair.md).",
            old.index.min(new.index) + 1,
            old.index.max(new.index),
            name.to_lowercase()
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use ozone_db_rocks::{RocksSettings, RocksStore};

    use super::super::output_of;
    use super::*;

    /// The transaction info of each database in a directory, the one in use first.
    fn infos(home: &Path, daemon: &Daemon) -> Vec<Vec<u8>> {
        let mut paths: Vec<_> = home.read_dir().unwrap().map(|it| it.unwrap().path()).collect();
        paths.sort();
        let open = |path: &PathBuf| database::inspect(path, daemon.table, &[]).unwrap();
        paths
            .iter()
            .map(|path| open(path).get(daemon.table, daemon.key).unwrap().unwrap().to_vec())
            .collect()
    }

    #[test]
    fn the_transaction_info_is_replaced_and_the_old_database_is_kept() {
        for (daemon, other) in [(&OM, &SCM), (&SCM, &OM)] {
            let home = tempfile::tempdir().unwrap();
            let db = home.path().join("x.db");
            let mut batch = Batch::default();
            batch.put(daemon.table, daemon.key, "1#5");
            let store = RocksStore::open(&db, &[daemon.table], &RocksSettings::default()).unwrap();
            store.write(batch, Durability::Synced).unwrap();
            drop(store);
            let run = |daemon, dry_run| {
                let mode = Mode { dry_run, force: false };
                let args = UpdateArgs { db: db.join(""), term: 2, index: 9, mode };
                output_of(mode, |repair| update(daemon, &args, repair))
            };

            let error = run(other, false).unwrap_err().to_string();
            assert!(error.contains("is not in a column family"), "{error}");
            let output = run(daemon, true).unwrap();
            assert!(output.contains("was (t:1, i:5)"), "{output}");
            assert!(output.contains("will skip the log entries 6 to 9"), "{output}");
            assert_eq!(infos(home.path(), daemon), [b"1#5"]);
            run(daemon, false).unwrap();
            assert_eq!(infos(home.path(), daemon), [b"2#9", b"1#5"]);
        }
    }

    #[test]
    fn a_directory_without_a_database_does_not_get_one() {
        let home = tempfile::tempdir().unwrap();
        let args = UpdateArgs { db: home.path().into(), term: 1, index: 1, mode: Mode::default() };
        output_of(args.mode, |repair| update(&OM, &args, repair)).unwrap_err();
        assert_eq!(home.path().read_dir().unwrap().count(), 0);
    }
}
