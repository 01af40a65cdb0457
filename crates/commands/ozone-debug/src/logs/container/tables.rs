//! The two tables: all events, and the latest state of each replica. Events of one millisecond keep the log's order.

use std::ops::{ControlFlow, RangeInclusive};

use anyhow::ensure;
use rusqlite::{Connection, Row, params};

use super::event::{Event, LogFile};
use super::history::History;
use crate::logs::records;

const SCHEMA: &str = "
    DROP TABLE IF EXISTS DatanodeContainerLogTable;
    DROP TABLE IF EXISTS ContainerLogTable;
    CREATE TABLE DatanodeContainerLogTable (
        datanode_id TEXT NOT NULL, container_id INTEGER NOT NULL, timestamp TEXT NOT NULL, container_state TEXT,
        bcsid INTEGER, error_message TEXT, log_level TEXT NOT NULL, index_value INTEGER);
    CREATE TABLE ContainerLogTable (
        datanode_id TEXT NOT NULL, container_id INTEGER NOT NULL, latest_state TEXT, latest_bcsid INTEGER,
        PRIMARY KEY (datanode_id, container_id));";

const SUMMARIZE: &str = "
    CREATE INDEX idx_datanode_container ON DatanodeContainerLogTable (datanode_id, container_id, timestamp);
    CREATE INDEX idx_container_time ON DatanodeContainerLogTable (container_id, timestamp);
    INSERT OR REPLACE INTO ContainerLogTable
        SELECT datanode_id, container_id, container_state, bcsid FROM DatanodeContainerLogTable
        ORDER BY datanode_id, container_id, timestamp, rowid;";

/// Replaces both tables in one transaction.
pub(super) fn replace(database: &mut Connection, logs: &[LogFile]) -> anyhow::Result<()> {
    let transaction = database.transaction()?;
    transaction.execute_batch(SCHEMA)?;
    let mut insert = transaction
        .prepare("INSERT INTO DatanodeContainerLogTable VALUES (?, ?, ?, ?, ?, ?, ?, ?)")?;
    let (mut valid, mut malformed) = (0, 0);
    for log in logs {
        let counts = records::read(&log.path, |record| {
            let Some(event) = Event::parse(&log.datanode, record) else { return Ok(false) };
            let Event { datanode, container, timestamp, state, bcsid, message, level, index } =
                event;
            // The log does not say how many replicas an EC container should have.
            if index == 0 {
                insert.execute(params![
                    datanode, container, timestamp, state, bcsid, message, level, index
                ])?;
            }
            Ok(true)
        })?;
        valid += counts.valid;
        malformed += counts.malformed;
    }
    drop(insert);
    ensure!(valid > 0 || malformed == 0, "none of the files is a container log in UTF-8");
    transaction.execute_batch(SUMMARIZE)?;
    Ok(transaction.commit()?)
}

/// Visits the containers in a range of IDs, one in memory at a time.
pub(super) fn each_history(
    database: &Connection,
    ids: RangeInclusive<i64>,
    mut visit: impl FnMut(History) -> anyhow::Result<ControlFlow<()>>,
) -> anyhow::Result<()> {
    let mut statement = database.prepare(
        "SELECT * FROM DatanodeContainerLogTable WHERE container_id BETWEEN ? AND ?
         ORDER BY container_id, timestamp, rowid",
    )?;
    let mut rows = statement.query_map([*ids.start(), *ids.end()], event)?.peekable();
    while let Some(first) = rows.next().transpose()? {
        let (container, mut events) = (first.container, vec![first]);
        while let Some(next) =
            rows.next_if(|row| !matches!(row, Ok(it) if it.container != container))
        {
            events.push(next?);
        }
        if visit(History { container, events })?.is_break() {
            break;
        }
    }
    Ok(())
}

/// Visits the latest event of each replica that is in `state`.
pub(super) fn each_replica(
    database: &Connection,
    state: &str,
    mut visit: impl FnMut(Event) -> anyhow::Result<ControlFlow<()>>,
) -> anyhow::Result<()> {
    let mut statement = database.prepare(
        "SELECT event.* FROM ContainerLogTable replica CROSS JOIN DatanodeContainerLogTable event
         WHERE replica.latest_state = ? AND event.rowid = (
             SELECT rowid FROM DatanodeContainerLogTable
             WHERE datanode_id = replica.datanode_id AND container_id = replica.container_id
             ORDER BY timestamp DESC, rowid DESC LIMIT 1)
         ORDER BY replica.container_id, replica.datanode_id",
    )?;
    for row in statement.query_map([state], event)? {
        if visit(row?)?.is_break() {
            break;
        }
    }
    Ok(())
}

fn event(row: &Row<'_>) -> rusqlite::Result<Event> {
    Ok(Event {
        datanode: row.get(0)?,
        container: row.get(1)?,
        timestamp: row.get(2)?,
        // Java's tool stores NULL for a truncated line.
        state: row.get::<_, Option<String>>(3)?.unwrap_or_default(),
        bcsid: row.get(4)?,
        message: row.get(5)?,
        level: row.get(6)?,
        index: row.get(7)?,
    })
}
