//! Loads the replicated state from `scm.db` at startup, and initializes the id sequences.

use std::ops::ControlFlow;

use bytes::Bytes;
use hdds_proto::hdds::DeletedBlocksTransactionSummary;
use hdds_types::ContainerId;
use ozone_db::{Batch, CodecError, DbError, Durability, Range, Store};
use prost::Message;

use super::{Container, Ledger, Pipeline, sequence};
use crate::{Millis, tables};

/// The certificate serial numbers that a new cluster has used already: the root CA's and the first
/// SCM's.
const CERTIFICATES_AT_FIRST: i64 = 2;

impl Ledger {
    /// Reads every table.
    ///
    /// # Errors
    /// A row does not decode, or the engine failed.
    pub fn load(store: &dyn Store, now: Millis) -> Result<Self, DbError> {
        let mut ledger = Self::default();
        ledger.load_containers(store)?;
        for (id, wire) in tables::PIPELINES.rows(store, Range::ALL)? {
            match Pipeline::from_proto(&wire, now) {
                Some(pipeline) => ledger.insert_pipeline(pipeline),
                None => {
                    ledger.kept.pipelines.insert(id);
                }
            }
        }
        let finalizing = tables::META.get(store, &tables::FINALIZING_KEY.to_owned())?;
        ledger.finalizing = finalizing.is_some();
        ledger.sequences = tables::SEQUENCE_IDS.rows(store, Range::ALL)?.into_iter().collect();
        let deleted = tables::DELETED_BLOCKS.rows(store, Range::ALL)?;
        ledger.deleted.transactions = deleted.into_iter().collect();
        for (service, value) in tables::SERVICE_SETTINGS.rows(store, Range::ALL)? {
            ledger.settings.insert(service, Bytes::from(value));
        }
        if let Some(bytes) = ledger.settings.get(tables::DELETED_BLOCKS_SUMMARY_KEY) {
            ledger.deleted.summary = DeletedBlocksTransactionSummary::decode(bytes.as_ref())
                .map_err(|e| {
                    let key = tables::DELETED_BLOCKS_SUMMARY_KEY;
                    broken(tables::SERVICE_SETTINGS.name, key, &e.to_string())
                })?;
        }
        Ok(ledger)
    }

    fn load_containers(&mut self, store: &dyn Store) -> Result<(), DbError> {
        tables::CONTAINERS.visit(store, Range::ALL, |id, info| {
            match Container::from_proto(&info, self) {
                Some(container) => self.insert_container(container),
                None => {
                    self.kept.containers.insert(ContainerId(id.max(0).cast_unsigned()));
                }
            }
            ControlFlow::Continue(())
        })
    }

    /// Initializes the id sequences that the database lacks
    /// (`SequenceIdGenerator.upgradeToSequenceId`). `local_id_start` is above all ids that older
    /// software derived from the clock, see [`local_id_start`]. This is not replicated: every SCM
    /// of a new Raft group computes the same values.
    ///
    /// # Errors
    /// The database failed to read or write.
    pub fn start_sequences(
        &mut self,
        store: &dyn Store,
        local_id_start: i64,
    ) -> Result<(), DbError> {
        let starts = [
            (sequence::LOCAL_ID, local_id_start),
            (sequence::DELETED_TRANSACTION_ID, self.last_deletion()),
            (sequence::CONTAINER_ID, self.last_container().map_or(0, |id| id.0.cast_signed())),
            (sequence::CERTIFICATE_ID, last_certificate(store)?.max(CERTIFICATES_AT_FIRST)),
        ];
        let mut batch = Batch::default();
        for (name, start) in starts {
            if !self.sequences.contains_key(name) {
                self.sequences.insert(name.to_owned(), start);
                tables::SEQUENCE_IDS.put(&mut batch, &name.to_owned(), &start);
            }
        }
        if batch.is_empty() { Ok(()) } else { store.write(batch, Durability::Synced) }
    }
}

impl Ledger {
    /// Returns the highest deletion transaction id ever used. New ids must be higher, since
    /// datanodes skip transactions at or below a container's last one. Software that predates the
    /// sequences kept the last id in row 0.
    fn last_deletion(&self) -> i64 {
        let noted = self.deleted.get(0).map(|transaction| transaction.tx_id);
        let waiting = self.deleted.last_id();
        let seen = self.containers.values().map(|container| container.delete_transaction).max();
        noted.max(waiting).max(seen).unwrap_or(0).max(0)
    }
}

/// The highest serial number of a certificate.
fn last_certificate(store: &dyn Store) -> Result<i64, DbError> {
    let mut last = 0;
    for table in [&tables::VALID_CERTIFICATES, &tables::SCM_CERTIFICATES] {
        for (serial, _) in table.rows(store, Range::ALL)? {
            // Skip the random serial numbers of externally issued certificates, which are longer
            // than any sequence id.
            if serial.len() <= size_of::<i64>() {
                let number = serial.iter().fold(0_i64, |sum, byte| (sum << 8) | i64::from(*byte));
                last = last.max(number);
            }
        }
    }
    Ok(last)
}

/// Returns the initial value of the local id sequence for a cluster created at `now`: January 1 of
/// the next year (UTC) in milliseconds, shifted like the clock-based ids of older software. The
/// first local id is one higher.
pub fn local_id_start(now: Millis) -> i64 {
    const DAY_MS: u64 = 86_400_000;
    let mut day = 0;
    let mut year = 1970_u64;
    // At most a few hundred steps; no calendar crate for one number a cluster needs once.
    while day * DAY_MS <= now {
        let leap =
            year.is_multiple_of(4) && (!year.is_multiple_of(100) || year.is_multiple_of(400));
        day += if leap { 366 } else { 365 };
        year += 1;
    }
    (day * DAY_MS).cast_signed() << 16
}

fn broken(table: &'static str, key: impl ToString, what: &str) -> DbError {
    let source = CodecError(format!("{what} missing or invalid"));
    DbError::Codec { table, key: key.to_string(), source }
}
