//! `ozone debug ldb scan` (`DBScanner`). Each row is written before the next is read.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::ops::{Bound, ControlFlow};
use std::path::{Path, PathBuf};

use clap::{ArgAction, Args};
use container_store::tables::{prefix, prefix_end};
use hdds_types::ContainerId;
use ozone_cli::output::stderr_line;
use ozone_cli::{Failure, json, output};
use ozone_db::Range;
use serde_json::{Value, json};

use super::keys::KeyType;
use super::query::Query;
use super::tables::Table;
use super::{TableArgs, schema};
use crate::database::{self, Database};

/// Options of `ozone debug ldb scan`.
#[derive(Args, Debug)]
pub(super) struct ScanArgs {
    #[command(flatten)]
    table: TableArgs,
    /// Print an object of keys and values; with false, an array of values
    #[arg(long, action = ArgAction::Set, num_args = 0..=1, value_name = "true|false")]
    #[arg(default_value_t = true, default_missing_value = "true")]
    with_keys: bool,
    /// Print at most this many rows; -1 for all
    #[arg(short = 'l', long, visible_alias = "limit", value_name = "limit")]
    #[arg(default_value_t = -1, allow_negative_numbers = true)]
    length: i64,
    /// Write to this file
    #[arg(short = 'o', long, value_name = "fileName")]
    out: Option<PathBuf>,
    /// With --out: write FILE.0, FILE.1, … with this many rows each
    #[arg(long, default_value_t = 0, value_name = "count")]
    max_records_per_file: u64,
    /// The first key, as a scan prints it
    #[arg(short = 's', long, visible_alias = "sk", value_name = "startKey")]
    startkey: Option<String>,
    /// The last key, inclusive
    #[arg(short = 'e', long, visible_alias = "ek", value_name = "endKey")]
    endkey: Option<String>,
    /// Print only these fields, such as keyName,acls.type
    #[arg(long, value_delimiter = ',', value_name = "fields")]
    fields: Vec<String>,
    /// Print only rows that meet all of FIELD:OPERATOR:VALUE,…; operators are equals, lesser, greater, regex
    #[arg(long, value_delimiter = ',', value_name = "filter")]
    filter: Vec<String>,
    /// Only the rows of this container, in a container.db of schema V3
    #[arg(long, visible_alias = "cid", allow_negative_numbers = true, value_name = "containerId")]
    container_id: Option<i64>,
    /// Print RocksDB's estimate of the number of rows in the table
    #[arg(long, visible_alias = "show-count")]
    count: bool,
    /// Print each row on one line
    #[arg(long)]
    compact: bool,
    /// Accepted for compatibility; rows are not batched
    #[arg(long, hide = true)]
    batch_size: Option<u32>,
    /// Accepted for compatibility; one thread decodes
    #[arg(long, hide = true)]
    thread_count: Option<u32>,
}

pub(super) fn run(path: &Path, args: &ScanArgs) -> Result<(), Failure> {
    if args.length < 1 && args.length != -1 {
        return Err(Failure::new(format!(
            "List length should be a positive number, or -1 for the entire table, got {}",
            args.length
        )));
    }
    let table = args.table.find(path)?;
    let query = Query::parse(&args.filter, &args.fields, &schema::of(table.value))?;
    let (from, to) = bounds(path, table, args)?;
    let database = Database::open(path, &[table.name])?;
    if args.count {
        let rows = database.store().estimated_rows(table.name).map_err(database::failed)?;
        return output::line(&rows.to_string());
    }
    let range =
        Range { from: from.as_ref().map(Vec::as_slice), to: to.as_ref().map(Vec::as_slice) };
    let mut writer = RowWriter::new(args, path)?;
    let mut corrupt = 0_u64;
    let scanned = database.visit(table.name, range, |key, value| {
        let shown = table.value.decode(key, value).map(|value| query.apply(value));
        let shown = shown.unwrap_or_else(|error| {
            stderr_line!("Failed to decode row {}: {error}", table.key.show(key));
            corrupt += 1;
            Some(json!({"error": error, "hex": hex::encode(value)}))
        });
        if let Some(value) = shown {
            writer.write(table.key.show(key), &value)?;
        }
        let is_done = i64::try_from(writer.rows) == Ok(args.length);
        Ok(if is_done { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    });
    scanned.and(writer.end_file())?;
    match corrupt {
        0 => Ok(()),
        _ => Err(Failure::new(format!("Error: {corrupt} rows of {} are corrupt", table.name))),
    }
}

type KeyBound = Bound<Vec<u8>>;

fn bounds(path: &Path, table: Table, args: &ScanArgs) -> Result<(KeyBound, KeyBound), Failure> {
    let is_shared = matches!(table.key, KeyType::InContainer | KeyType::Transaction)
        && !path.file_name().unwrap_or_default().to_string_lossy().ends_with("-dn-container.db");
    let container = args.container_id.filter(|id| *id > 0 && is_shared);
    let container = container.map(|id| ContainerId(id.cast_unsigned()));
    let parse = |option: &str, text: &Option<String>| {
        let Some(text) = text else { return Ok(None) };
        table.key.parse(text, container).map(Some).map_err(|expected| {
            Failure::usage(format!(
                "Invalid value for option '{option}': '{text}' is not {expected}"
            ))
        })
    };
    let (start, end) = (parse("--startkey", &args.startkey)?, parse("--endkey", &args.endkey)?);
    let from = start.max(container.map(|id| prefix(id).to_vec()));
    let behind = container.map(|id| prefix_end(id).to_vec());
    let to = match (end, behind) {
        (Some(end), behind) if behind.as_ref().is_none_or(|behind| end < *behind) => {
            Bound::Included(end)
        }
        (_, behind) => behind.map_or(Bound::Unbounded, Bound::Excluded),
    };
    Ok((from.map_or(Bound::Unbounded, Bound::Included), to))
}

/// Writes rows as the Java tool lays them out. Each file is a JSON document of its own.
struct RowWriter<'a> {
    args: &'a ScanArgs,
    out: BufWriter<Box<dyn Write>>,
    rows: u64,
    /// Rows in a file at most; 0 for one file.
    file_rows: u64,
}

impl<'a> RowWriter<'a> {
    fn new(args: &'a ScanArgs, database: &Path) -> Result<Self, Failure> {
        if let Some(out) = &args.out {
            let absolute = std::path::absolute(out)?;
            let existing = absolute.ancestors().find_map(|path| path.canonicalize().ok());
            if existing
                .zip(database.canonicalize().ok())
                .is_some_and(|(out, db)| out.starts_with(db))
            {
                return Err(Failure::usage(
                    "Invalid value for option '--out': it is inside the database",
                ));
            }
        }
        let file_rows = if args.out.is_some() { args.max_records_per_file } else { 0 };
        Ok(Self { args, out: Self::begin_file(args, 0)?, rows: 0, file_rows })
    }

    fn begin_file(args: &ScanArgs, number: u64) -> Result<BufWriter<Box<dyn Write>>, Failure> {
        let target: Box<dyn Write> = match &args.out {
            None => Box::new(io::stdout().lock()),
            Some(path) => {
                let mut path = path.clone();
                if args.max_records_per_file > 0 {
                    path.as_mut_os_string().push(format!(".{number}"));
                }
                let file = path
                    .parent()
                    .map_or(Ok(()), fs::create_dir_all)
                    .and_then(|()| File::create(&path));
                Box::new(file.map_err(|error| Failure::file(&path, &error))?)
            }
        };
        let mut out = BufWriter::with_capacity(64 << 10, target);
        out.write_all(if args.with_keys { b"{ " } else { b"[ " })?;
        Ok(out)
    }

    fn write(&mut self, key: String, value: &Value) -> Result<(), Failure> {
        if self.rows > 0 && self.rows.is_multiple_of(self.file_rows) {
            self.end_file()?;
            self.out = Self::begin_file(self.args, self.rows / self.file_rows)?;
        } else if self.rows > 0 {
            self.out.write_all(b", ")?;
        }
        if self.args.with_keys {
            write!(self.out, "{}: ", Value::String(key))?;
        }
        let text = if self.args.compact { value.to_string() } else { json::pretty(value) };
        self.rows += 1;
        Ok(writeln!(self.out, "{text}")?)
    }

    fn end_file(&mut self) -> Result<(), Failure> {
        self.out.write_all(if self.args.with_keys { b" }\n" } else { b" ]\n" })?;
        Ok(self.out.flush()?)
    }
}
