//! What stands in for RocksDB: tables in memory and a write-ahead log on the simulated disk.
//!
//! As in RocksDB, recovery keeps the writes before the first torn one and stores them in a new file, and after an I/O error other
//! than a full disk no write succeeds until the database is opened again.

use std::hash::{DefaultHasher, Hasher};
use std::io;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use container_store::OpenDatabase;
use ozone_db::{Batch, DbError, Durability, Edit, MemoryStore, Range, Store, Visitor};
use ozone_host::{File, Host, OpenMode};
use parking_lot::Mutex;

/// The log; the store recognizes a database by this name.
const LOG: &str = "CURRENT";

struct Database {
    host: Host,
    path: PathBuf,
    tables: Vec<&'static str>,
    rows: MemoryStore,
    /// The log and its end; `None` after an error.
    log: Mutex<Option<(File, u64)>>,
}

/// Opens databases on this host.
pub fn opener(host: Host) -> OpenDatabase {
    Arc::new(move |path, tables| {
        let (host, rows, log) = (host.clone(), MemoryStore::default(), Mutex::default());
        let database = Database { host, path: path.to_owned(), tables: tables.to_vec(), rows, log };
        database.recover().map_err(|error| database.failed(&error))?;
        Ok(Arc::new(database) as Arc<dyn Store>)
    })
}

fn checksum(bytes: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(bytes);
    hasher.finish()
}

impl Database {
    fn recover(&self) -> io::Result<()> {
        let (host, path) = (&self.host, self.path.join(LOG));
        host.create_dir_durably(&self.path)?;
        let mut log =
            Bytes::from(if host.try_exists(&path)? { host.read(&path)? } else { Vec::new() });
        while let Some(batch) = self.decode(&mut log) {
            self.rows.write(batch, Durability::Memory).map_err(io::Error::other)?;
        }
        let mut all = Batch::default();
        self.tables.iter().for_each(|table| all.append(self.read(table, Range::ALL)));
        let content = self.encode(&all);
        host.replace(&path, &path.with_extension("tmp"), &content)?;
        *self.log.lock() = Some((host.open(&path, OpenMode::Write)?, content.len() as u64));
        Ok(())
    }

    fn read(&self, table: &'static str, range: Range<'_>) -> Batch {
        let mut batch = Batch::default();
        let visited = self.rows.visit(table, range, &mut |key, value| {
            batch.put(table, key.to_vec(), value.to_vec());
            ControlFlow::Continue(())
        });
        visited.expect("a store in memory does not fail");
        batch
    }

    /// Length, checksum, and for each edit its kind, its table and two byte strings.
    fn encode(&self, batch: &Batch) -> Vec<u8> {
        let mut body = Vec::new();
        for edit in &batch.edits {
            let (kind, table, first, second) = match edit {
                Edit::Put { table, key, value } => (0, table, key, value),
                Edit::Delete { table, key } => (1, table, key, &Bytes::new()),
                Edit::DeleteRange { table, from, to } => (2, table, from, to),
            };
            body.put_u8(kind);
            body.put_u8(self.tables.iter().position(|it| it == table).unwrap_or(0) as u8);
            for part in [first, second] {
                body.put_u32(part.len() as u32);
                body.put_slice(part);
            }
        }
        [&(body.len() as u32).to_be_bytes()[..], &checksum(&body).to_be_bytes(), &body].concat()
    }

    fn decode(&self, log: &mut Bytes) -> Option<Batch> {
        let (len, sum) = (log.try_get_u32().ok()? as usize, log.try_get_u64().ok()?);
        let mut body =
            (len <= log.len()).then(|| log.split_to(len)).filter(|it| checksum(it) == sum)?;
        let mut batch = Batch::default();
        while body.has_remaining() {
            let (kind, table) = (body.get_u8(), body.get_u8());
            let table = *self.tables.get(usize::from(table))?;
            let [first, second] = [(); 2].map(|()| {
                let len = body.get_u32() as usize;
                body.split_to(len)
            });
            match kind {
                0 => batch.put(table, first, second),
                1 => batch.delete(table, first),
                _ => batch.delete_range(table, first, second),
            }
        }
        Some(batch)
    }

    fn failed(&self, error: &io::Error) -> DbError {
        let message = match error.kind() {
            io::ErrorKind::StorageFull => "IO error: No space left on device".to_owned(),
            _ => format!("IO error: {error}"),
        };
        DbError::Engine { path: self.path.display().to_string(), message }
    }
}

impl Store for Database {
    fn get(&self, table: &'static str, key: &[u8]) -> Result<Option<Bytes>, DbError> {
        self.rows.get(table, key)
    }

    fn visit(
        &self,
        table: &'static str,
        range: Range<'_>,
        visitor: Visitor<'_>,
    ) -> Result<(), DbError> {
        self.rows.visit(table, range, visitor)
    }

    fn write(&self, batch: Batch, durability: Durability) -> Result<(), DbError> {
        let mut log = self.log.lock();
        let Some((file, end)) = &mut *log else {
            return Err(self.failed(&io::Error::other("an earlier write failed")));
        };
        let record = if batch.is_empty() { Vec::new() } else { self.encode(&batch) };
        file.write_all_at(&record, *end).map_err(|error| self.failed(&error))?;
        *end += record.len() as u64;
        if durability == Durability::Synced
            && let Err(error) = file.sync_data()
        {
            *log = None;
            return Err(self.failed(&error));
        }
        self.rows.write(batch, durability)
    }

    fn flush(&self) -> Result<(), DbError> {
        self.write(Batch::default(), Durability::Synced)
    }

    fn checkpoint(&self, _: &Path) -> Result<(), DbError> {
        Err(self.failed(&io::ErrorKind::Unsupported.into()))
    }

    fn estimated_rows(&self, table: &'static str) -> Result<u64, DbError> {
        self.rows.estimated_rows(table)
    }

    fn export_rows(
        &self,
        table: &'static str,
        range: Range<'_>,
        file: &Path,
    ) -> Result<(), DbError> {
        // A file of rows names no table: these get the number 0.
        let mut batch = self.read(table, range);
        for edit in &mut batch.edits {
            if let Edit::Put { table, .. } = edit {
                *table = self.tables[0];
            }
        }
        let content = if batch.is_empty() { Vec::new() } else { self.encode(&batch) };
        self.host.write(file, &content).map_err(|error| self.failed(&error))
    }

    fn import_rows(&self, table: &'static str, file: &Path) -> Result<(), DbError> {
        assert_eq!(self.tables, [table], "rows are imported into a scratch database");
        let mut content = Bytes::from(self.host.read(file).map_err(|error| self.failed(&error))?);
        let corrupt = || self.failed(&io::ErrorKind::InvalidData.into());
        self.write(self.decode(&mut content).ok_or_else(corrupt)?, Durability::Logged)
    }
}
