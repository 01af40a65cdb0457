//! The numbered list of the states that one daemon could get.
//!
//! This machine's state is always the first, and the archive's histories follow from the oldest, so that a restore does not
//! change their numbers.

use std::cmp::Reverse;
use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use cluster_status::Role;
use om::recovery::utc;
use ozone_daemon::recovery::{Backup, Repair};

use super::request::{Form, Request};
use super::service::Service;
use crate::offline::confirm;

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Source {
    Local,
    /// Another member.
    Peer,
    /// The archive, with the epoch if it can be read.
    Archive(Option<u64>),
    Backup(PathBuf),
    /// The container reports of the datanodes, from which SCM can be rebuilt.
    Datanodes,
}

#[derive(Debug)]
pub struct State {
    pub source: Source,
    pub name: String,
    pub description: String,
    /// The time of the state's last change, in milliseconds since 1970.
    pub until_ms: Option<u64>,
    /// The state's last log index, or `None` if it must not be chosen automatically. Log indexes grow from each epoch to the next.
    /// A member whose last entries the service has discarded ranks below the archive.
    pub rank: Option<u64>,
}

impl State {
    pub fn new(source: Source, name: &str, description: String) -> Self {
        Self { source, name: name.to_owned(), description, until_ms: None, rank: None }
    }

    pub fn of_backup((directory, backup): &(PathBuf, Backup)) -> Self {
        let (name, description) =
            (format!("backup {}", directory.display()), format!("up to {}", utc(backup.taken_ms)));
        Self {
            until_ms: Some(backup.taken_ms),
            ..Self::new(Source::Backup(directory.clone()), &name, description)
        }
    }

    fn local(Service { member, local, .. }: &Service) -> Self {
        let mut state = Self::new(
            Source::Local,
            &format!("{} (this machine)", member.own.node),
            "empty".to_owned(),
        );
        match local {
            Ok(None) => {}
            Err(error) => state.description = format!("unusable: {error:#}"),
            Ok(Some(local)) => {
                (state.until_ms, state.rank) = (member.written_ms(), Some(local.index));
                let time =
                    state.until_ms.map(|ms| format!("up to {}, ", utc(ms))).unwrap_or_default();
                state.description = format!("{time}log entry {}", local.index);
                if let Some(rejection) = member.rejection() {
                    state.pass_over(rejection);
                }
            }
        }
        state
    }

    fn of_peer(peer: &cluster_status::Member) -> Self {
        let applied = peer.readiness.as_ref().map(|it| it.applied_index);
        let description = match (peer.role, applied) {
            (Role::Leader, _) => "up to now; it leads".to_owned(),
            (Role::Down, _) => "unknown; it is not running".to_owned(),
            (_, Some(Some(index))) => format!("running, at log entry {index}"),
            (_, Some(None)) => "running, and empty".to_owned(),
            (_, None) => "running".to_owned(),
        };
        let error = peer.error.as_ref().filter(|_| peer.role == Role::Unknown);
        let description = description
            + &error.map(|it| format!("; it rejected the probe: {it}")).unwrap_or_default();
        Self::new(Source::Peer, &format!("{} ({})", peer.id, peer.rpc.host), description)
    }

    /// Excludes this state from the automatic choice, and adds the reason to its description.
    pub fn pass_over(&mut self, reason: &str) {
        if self.rank.take().is_some() {
            self.description = format!("{}; {reason}", self.description);
        }
    }
}

/// The backups that `--from` names, the newest first.
pub fn named_backups(
    directory: &Path,
    daemon: backup::Daemon,
    request: &Request,
) -> anyhow::Result<Vec<(PathBuf, Backup)>> {
    let mut found = backup::find(directory);
    found.retain(|(path, _)| request.form == Form::Restore || path == directory);
    if found.is_empty() {
        // Opening the directory as a backup fails with the reason why none was found.
        found.push((directory.to_owned(), backup::open(directory, daemon)?));
    }
    found.retain(|(_, backup)| request.options.at.is_none_or(|at_ms| backup.taken_ms <= at_ms));
    ensure!(
        !found.is_empty(),
        "{} has no backup from before the time of --at",
        directory.display()
    );
    found.sort_by_key(|(_, it)| Reverse(it.taken_ms));
    Ok(found)
}

pub struct States<'a> {
    service: &'a Service,
    pub rows: Vec<State>,
}

impl<'a> States<'a> {
    /// Lists this machine's state, then the `stored` ones, then those of the peers.
    pub fn new(service: &'a Service, stored: Vec<State>) -> Self {
        let peers = service
            .probed
            .iter()
            .filter(|probed| service.member.peers.iter().any(|peer| peer.node == probed.id));
        let peers = peers.map(|probed| State {
            rank: (service.joins && probed.role == Role::Leader).then_some(u64::MAX),
            ..State::of_peer(probed)
        });
        Self {
            service,
            rows: std::iter::once(State::local(service)).chain(stored).chain(peers).collect(),
        }
    }

    pub fn print(&self, repair: &mut Repair<'_>) {
        repair.note(&format!("States of {}:", self.service.daemon.title));
        let width = self.rows.iter().map(|it| it.name.len()).max().unwrap_or(0);
        for (number, State { name, description, .. }) in (1..).zip(&self.rows) {
            repair.note(&format!("{number:>3}  {name:<width$}  {description}"));
        }
    }

    /// Returns the row with the highest rank, and the first of them if several have it.
    pub fn newest(&self) -> Option<usize> {
        let ranked = self.rows.iter().enumerate().filter(|(_, it)| it.rank.is_some());
        ranked.min_by_key(|(_, it)| Reverse(it.rank)).map(|(row, _)| row)
    }

    pub fn first_backup(&self) -> Option<usize> {
        self.rows.iter().position(|it| matches!(it.source, Source::Backup(_)))
    }

    /// The row that `--state` names.
    pub fn numbered(&self, number: usize) -> anyhow::Result<usize> {
        let row = number.checked_sub(1).filter(|row| *row < self.rows.len());
        let row = row.with_context(|| {
            format!("--state must be between 1 and {}, got {number}", self.rows.len())
        })?;
        let State { source, name, description, .. } = &self.rows[row];
        match source {
            Source::Peer => {
                bail!("to take the state of {name}, run this on its machine with --state 1")
            }
            Source::Local if self.service.usable().is_none() => bail!("state 1 is {description}"),
            _ => Ok(row),
        }
    }

    pub fn announce(&self, row: usize, repair: &mut Repair<'_>) {
        repair.note(&format!("Taking state {}, {}", row + 1, self.rows[row].name));
    }

    /// Asks for confirmation at a terminal, because stopped members look like lost ones, and the number of `--state` may be from an earlier list.
    pub fn confirm(&self, request: &Request) -> anyhow::Result<()> {
        if request.state.is_some() {
            return ask(request, "");
        }
        let peers: Vec<_> = self.service.member.peers.iter().map(|it| &*it.node).collect();
        if peers.is_empty() || request.form != Form::Restore || request.is_specific() {
            return Ok(());
        }
        ask(
            request,
            &format!(
                "This gives up the states of {}. If they still have their disks, start them instead. ",
                peers.join(", ")
            ),
        )
    }
}

/// Asks for confirmation, unless there is no terminal or the request has `--force` or `--dry-run`.
pub fn ask(request: &Request, preface: &str) -> anyhow::Result<()> {
    if request.dry_run
        || request.options.force
        || !io::stdin().is_terminal()
        || !io::stdout().is_terminal()
    {
        return Ok(());
    }
    confirm(&format!("{preface}Continue (y/N)? "))
}
