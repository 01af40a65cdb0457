//! The output of the queries, in the format of Java's tool.

use std::fmt::Display;
use std::io::{self, Write};
use std::ops::ControlFlow::{Break, Continue};

use ozone_cli::output::stderr_line;
use rusqlite::Connection;

use super::event::Event;
use super::history::Health;
use super::tables::{each_history, each_replica};

const MORE: &str = "Note: There might be more containers. Use --all option to list all entries.";

struct Table<const N: usize> {
    /// Title and minimum width.
    columns: [(&'static str, usize); N],
    rule_width: usize,
}

const EVENTS: Table<7> = Table {
    columns: [
        ("Timestamp", 25),
        ("Container ID", 15),
        ("Datanode ID", 35),
        ("Container State", 20),
        ("BCSID", 10),
        ("Message", 30),
        ("Index Value", 12),
    ],
    rule_width: 180,
};

const REPLICAS: Table<6> = Table {
    columns: [
        ("Timestamp", 25),
        ("Datanode ID", 35),
        ("Container ID", 15),
        ("BCSID", 15),
        ("Message", 40),
        ("Index Value", 12),
    ],
    rule_width: 172,
};

impl<const N: usize> Table<N> {
    fn header(&self, out: &mut dyn Write) -> io::Result<()> {
        self.row(self.columns.each_ref().map(|(title, _)| title as &dyn Display), out)?;
        writeln!(out, "{}", "-".repeat(self.rule_width))
    }

    fn row(&self, values: [&dyn Display; N], out: &mut dyn Write) -> io::Result<()> {
        let cells =
            values.iter().zip(self.columns).map(|(value, (_, width))| format!("{value:<width$}"));
        writeln!(out, "{}", cells.collect::<Vec<_>>().join(" | "))
    }
}

pub(super) fn info(
    database: &Connection,
    id: i64,
    factor: usize,
    out: &mut dyn Write,
) -> anyhow::Result<()> {
    let mut found = None;
    each_history(database, id..=id, |history| {
        found = Some(history);
        Ok(Break(()))
    })?;
    let Some(history) = found else { return Ok(writeln!(out, "Missing container with ID: {id}")?) };
    let mut events: Vec<_> = history.events.iter().collect();
    events.sort_by_key(|event| &event.datanode);
    EVENTS.header(out)?;
    for Event { timestamp, container, datanode, state, bcsid, message, index, .. } in events {
        EVENTS.row([timestamp, container, datanode, state, bcsid, message, index], out)?;
    }
    Ok(writeln!(out, "Container {id} {}.", history.diagnosis(factor))?)
}

pub(super) fn by_state(
    database: &Connection,
    state: &str,
    limit: usize,
    out: &mut dyn Write,
) -> anyhow::Result<()> {
    REPLICAS.header(out)?;
    let mut listed = 0;
    each_replica(database, state, |event| {
        if listed == limit {
            writeln!(out, "{MORE}")?;
            return Ok(Break(()));
        }
        let Event { timestamp, datanode, container, bcsid, message, index, .. } = &event;
        REPLICAS.row([timestamp, datanode, container, bcsid, message, index], out)?;
        listed += 1;
        Ok(Continue(()))
    })?;
    match listed {
        0 => writeln!(out, "No containers found for state: {state}")?,
        _ => writeln!(out, "Number of containers listed: {listed}")?,
    }
    Ok(())
}

pub(super) fn by_health(
    database: &Connection,
    health: Health,
    factor: usize,
    limit: usize,
    out: &mut dyn Write,
) -> anyhow::Result<()> {
    let mut listed = 0;
    each_history(database, 0..=i64::MAX, |history| {
        let Some(count) = history.replicas_if(health, factor) else { return Ok(Continue(())) };
        if listed == limit {
            out.flush()?;
            stderr_line!("{MORE}");
            return Ok(Break(()));
        }
        writeln!(out, "Container ID = {} - Count = {count}", history.container)?;
        listed += 1;
        Ok(Continue(()))
    })?;
    Ok(writeln!(out, "Number of containers listed: {listed}")?)
}

pub(super) fn duplicate_open(
    database: &Connection,
    factor: usize,
    out: &mut dyn Write,
) -> anyhow::Result<()> {
    let mut listed = 0_u64;
    each_history(database, 0..=i64::MAX, |history| {
        if let Some(count) = history.duplicate_opens(factor) {
            writeln!(out, "Container ID: {} - OPEN state count: {count}", history.container)?;
            listed += 1;
        }
        Ok(Continue(()))
    })?;
    Ok(writeln!(out, "Total containers that might have duplicate OPEN state : {listed}")?)
}
