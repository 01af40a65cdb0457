//! `ozone debug auditparser`: SQL over audit logs (`AuditParser`).

mod entry;

use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use clap::{Args, Subcommand, ValueEnum};
use ozone_cli::output::stderr_line;
use rusqlite::functions::{self, FunctionFlags};
use rusqlite::types::ValueRef;
use rusqlite::{Connection, params};

use self::entry::Entry;
use super::records;

const SCHEMA: &str = "CREATE TABLE IF NOT EXISTS audit (
    datetime TEXT, level VARCHAR(7), logger VARCHAR(7), user TEXT, ip TEXT, op TEXT, params TEXT,
    result VARCHAR(7), exception TEXT,
    UNIQUE (datetime, level, logger, user, ip, op, params, result))";

/// `ozone debug auditparser`.
#[derive(Args, Debug)]
pub struct AuditArgs {
    /// SQLite file with the table audit (datetime, level, logger, user, ip, op, params, result, exception)
    #[arg(value_name = "database")]
    database: PathBuf,
    #[command(subcommand)]
    command: AuditCommand,
}

#[derive(Subcommand, Debug)]
enum AuditCommand {
    /// Add audit logs to the database, which is created if missing
    #[command(visible_alias = "l")]
    Load {
        /// Audit log files, plain or gzip
        #[arg(required = true, value_name = "logs")]
        logs: Vec<PathBuf>,
    },
    /// Run a predefined query
    #[command(visible_alias = "t")]
    Template {
        /// Name of the query
        #[arg(value_name = "template")]
        template: Template,
    },
    /// Run a read-only SQL query
    #[command(visible_alias = "q")]
    Query {
        /// One SELECT statement, in quotes
        #[arg(value_name = "query")]
        query: String,
    },
}

#[derive(ValueEnum, Clone, Copy, Debug)]
enum Template {
    /// The five users with the most requests
    #[value(name = "top5users")]
    Users,
    /// The five most frequent operations
    #[value(name = "top5cmds")]
    Operations,
    /// The five seconds with the most requests
    #[value(name = "top5activetimebyseconds")]
    Seconds,
}

impl Template {
    fn sql(self) -> String {
        let group = match self {
            Self::Users => "user",
            Self::Operations => "op",
            Self::Seconds => "substr(datetime, 1, 19)",
        };
        format!("SELECT {group}, count(*) FROM audit GROUP BY 1 ORDER BY 2 DESC, 1 LIMIT 5")
    }
}

pub(crate) fn run(args: &AuditArgs, out: &mut dyn Write) -> anyhow::Result<()> {
    let sql = match &args.command {
        AuditCommand::Load { logs } => {
            let mut database = super::open_or_create(&args.database)?;
            for log in logs {
                load(&mut database, log)
                    .with_context(|| format!("failed to load into {}", args.database.display()))?;
                writeln!(out, "{} has been loaded successfully", log.display())?;
                out.flush()?;
            }
            return Ok(());
        }
        AuditCommand::Template { template } => template.sql(),
        AuditCommand::Query { query } => query.clone(),
    };
    query(&super::open_for_queries(&args.database, "load")?, &sql, out).context("query failed")
}

/// Loads a file in one transaction.
fn load(database: &mut Connection, log: &Path) -> anyhow::Result<()> {
    let transaction = database.transaction()?;
    transaction.execute_batch(SCHEMA)?;
    let mut insert =
        transaction.prepare("INSERT OR IGNORE INTO audit VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)")?;
    let mut duplicates = 0;
    let counts = records::read(log, |record| {
        let Some(entry) = Entry::parse(record) else { return Ok(false) };
        let Entry { datetime, level, logger, user, ip, op, params, result, exception } = entry;
        let row = params![datetime, level, logger, user, ip, op, params, result, exception];
        duplicates += u64::from(insert.execute(row)? == 0);
        Ok(true)
    })?;
    drop(insert);
    ensure!(
        counts.valid > 0 || counts.malformed == 0,
        "{} is not an audit log in UTF-8",
        log.display()
    );
    if duplicates > 0 {
        stderr_line!("Warning: {}: duplicate entries skipped: {duplicates}", log.display());
    }
    Ok(transaction.commit()?)
}

/// Prints a tab after each value, and an empty line after the last row.
fn query(database: &Connection, sql: &str, out: &mut dyn Write) -> anyhow::Result<()> {
    database.create_scalar_function("charindex", 2, FunctionFlags::SQLITE_UTF8, charindex)?;
    let mut statement = database.prepare(sql)?;
    let columns = statement.column_count();
    ensure!(
        columns > 0 && statement.readonly(),
        "the statement must be a read-only query, such as SELECT"
    );
    let mut rows = statement.query([])?;
    while let Some(row) = rows.next()? {
        for column in 0..columns {
            match row.get_ref(column)? {
                ValueRef::Null => write!(out, "null\t"),
                ValueRef::Integer(number) => write!(out, "{number}\t"),
                ValueRef::Real(number) => write!(out, "{number:?}\t"),
                ValueRef::Text(text) => write!(out, "{}\t", String::from_utf8_lossy(text)),
                ValueRef::Blob(bytes) => write!(out, "{}\t", hex::encode(bytes)),
            }?;
        }
        writeln!(out)?;
    }
    Ok(writeln!(out)?)
}

/// The position of the first argument in the second, from 1, or 0. Java's SQLite driver adds this function.
fn charindex(call: &mut functions::Context<'_>) -> rusqlite::Result<Option<i64>> {
    let (part, text): (Option<String>, Option<String>) = (call.get(0)?, call.get(1)?);
    Ok(part
        .zip(text)
        .map(|(part, text)| text.find(&part).map_or(0, |at| text[..at].chars().count() as i64 + 1)))
}
