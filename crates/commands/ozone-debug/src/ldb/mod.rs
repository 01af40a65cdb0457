//! `ozone debug ldb`: the tables of a database as JSON (`RDBParser`).

mod keys;
mod query;
mod scan;
mod schema;
mod snapshots;
mod tables;
mod values;

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use ozone_cli::{Failure, json, output};
use serde_json::json;

use self::tables::Table;
use crate::database;

/// `ozone debug ldb`.
#[derive(Args, Debug)]
pub struct LdbArgs {
    /// The directory of the database (required)
    #[arg(long, global = true, value_name = "dbPath")]
    db: Option<PathBuf>,
    #[command(subcommand)]
    command: LdbCommand,
}

#[derive(Subcommand, Debug)]
enum LdbCommand {
    /// List the tables
    #[command(name = "list_column_families", visible_alias = "ls")]
    List,
    /// Print the rows of a table as JSON
    Scan(Box<scan::ScanArgs>),
    /// Print the fields of a table's values
    ValueSchema {
        #[command(flatten)]
        table: TableArgs,
        /// Levels of nested fields to show, 0 to 10
        #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u8).range(0..=10))]
        depth: u8,
    },
}

#[derive(Args, Debug)]
struct TableArgs {
    /// The table
    #[arg(long = "column-family", visible_alias = "cf", alias = "column_family")]
    #[arg(value_name = "tableName")]
    name: String,
    /// Accepted for compatibility; the schema of a datanode's database is detected
    #[arg(short = 'd', long = "dn-schema", alias = "dnSchema", ignore_case = true)]
    #[arg(value_parser = ["V1", "V2", "V3"], value_name = "version")]
    datanode_schema: Option<String>,
}

impl TableArgs {
    fn find(&self, path: &Path) -> Result<Table, Failure> {
        let all = database::column_families(path)?;
        if !all.contains(&self.name) {
            return Err(Failure::new(format!(
                "Error: Table with name '{}' not found; the database has {}",
                self.name,
                all.join(", ")
            )));
        }
        Ok(Table::named(&self.name))
    }
}

pub(crate) fn run(args: &LdbArgs) -> Result<(), Failure> {
    let path = database::required(args.db.as_deref())?;
    match &args.command {
        LdbCommand::List => output::line(&database::column_families(path)?.join("\n")),
        LdbCommand::Scan(args) => scan::run(path, args),
        LdbCommand::ValueSchema { table, depth } => {
            let value = table.find(path)?.value;
            let fields = schema::limited(schema::of(value), *depth);
            output::line(&json::pretty(&json!({ value.type_name(): fields })))
        }
    }
}
