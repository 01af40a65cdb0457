//! The three ways to replace the state of a stopped Ozone Manager or SCM. The daemons supply only what needs their tables.

use std::fs::{self, File};
use std::io;
use std::net::{TcpStream, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, ensure};

use super::journal::{Journal, check};
use super::{Repair, require_unlocked};
use crate::exchange::sync_directory;
use crate::{diverged, durable, removed};

/// An upper bound on the election rate, used to skip past every term that a lost history may have used.
pub const TERMS_PER_SECOND_MAX: u64 = 1;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// A configured member of a service.
#[derive(Clone, Debug)]
pub struct Peer {
    /// The member's node id.
    pub node: String,
    /// The member's address for clients, as `host:port`.
    pub address: String,
}

impl Peer {
    /// Whether the member accepts connections.
    pub fn is_running(&self) -> bool {
        let mut resolved = self.address.to_socket_addrs().into_iter().flatten();
        resolved.any(|at| TcpStream::connect_timeout(&at, CONNECT_TIMEOUT).is_ok())
    }

    /// Checks that the member is stopped.
    ///
    /// # Errors
    /// The member is running.
    pub fn require_stopped(&self) -> anyhow::Result<()> {
        let Self { node, address } = self;
        ensure!(
            !self.is_running(),
            "{node} is running at {address}; stop it first. Nothing was changed"
        );
        Ok(())
    }
}

/// What the database and the Raft log of a member hold.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct LocalState {
    /// The id of the member's cluster.
    pub cluster_id: String,
    /// The last log index.
    pub index: u64,
    /// The Raft term of that entry; 0 for SCM, whose states are not compared.
    pub term: u64,
    /// Whether the member has a key or a container. A cluster that was created by a start on empty disks gets neither.
    pub has_data: bool,
    /// Whether the member is known to be the only one of its Raft group.
    pub is_alone: bool,
}

/// The Ozone Manager or SCM of this machine.
#[derive(Clone, Debug)]
pub struct Member {
    /// `om` or `scm`.
    pub daemon: &'static str,
    /// The id of the member's service.
    pub service: String,
    /// The member's own node id and address.
    pub own: Peer,
    /// The other members.
    pub peers: Vec<Peer>,
    /// The directory that contains the database.
    pub directory: PathBuf,
    /// The directory of the member's Raft group, followed by those of former groups.
    pub logs: Vec<PathBuf>,
    /// The paths that belong to the database, but are stored beside it.
    pub attachments: Vec<PathBuf>,
    /// The paths that bind the member to a cluster.
    pub identity: Vec<PathBuf>,
}

impl Member {
    /// The path of the database.
    pub fn database(&self) -> PathBuf {
        self.directory.join(format!("{}.db", self.daemon))
    }

    /// The segments of the Raft log, `log_FIRST-LAST` or `log_inprogress_FIRST`, with their first indexes.
    fn segments(&self) -> impl Iterator<Item = (u64, fs::DirEntry)> {
        let files = self.logs.first().and_then(|log| log.join("current").read_dir().ok());
        files.into_iter().flatten().flatten().filter_map(|file| {
            let name = file.file_name().into_string().ok()?;
            let range = name.strip_prefix("log_")?.trim_start_matches("inprogress_");
            Some((range.split('-').next()?.parse().ok()?, file))
        })
    }

    /// Checks that the Raft log continues the database without a gap.
    ///
    /// # Errors
    /// Entries are missing between a database at the log index `applied` and the Raft log.
    pub fn require_log_after(&self, applied: Option<u64>) -> anyhow::Result<()> {
        let first = self.segments().map(|(first, _)| first).min().unwrap_or(0);
        ensure!(
            first <= applied.map_or(0, |index| index + 1),
            "{}.db lacks the entries before {first}, at which the Raft log begins",
            self.daemon
        );
        Ok(())
    }

    /// When the Raft log was last written, in milliseconds since 1970.
    pub fn written_ms(&self) -> Option<u64> {
        let written =
            self.segments().filter_map(|(_, it)| it.metadata().ok()?.modified().ok()).max()?;
        written.duration_since(UNIX_EPOCH).ok()?.as_millis().try_into().ok()
    }

    /// Why the service has rejected this member's state, if it has.
    pub fn rejection(&self) -> Option<&'static str> {
        if diverged::check(&self.directory, self.daemon).is_err() {
            return Some("it has diverged from the majority");
        }
        removed::check(&self.directory, self.daemon)
            .is_err()
            .then_some("it was removed from its service, or a later state has superseded it")
    }

    /// Checks that all members of the service are stopped.
    ///
    /// # Errors
    /// A member is running.
    pub fn require_all_stopped(&self) -> anyhow::Result<()> {
        std::iter::once(&self.own).chain(&self.peers).try_for_each(Peer::require_stopped)
    }

    /// Puts back what an interrupted repair has replaced.
    ///
    /// # Errors
    /// That repair is still running, or the disk failed.
    pub fn undo_interrupted(&self, repair: &mut Repair<'_>) -> anyhow::Result<()> {
        let Some(journal) = Journal::find(&self.directory, self.daemon)? else { return Ok(()) };
        repair.step(&format!("Undoing the interrupted repair of {}", self.own.node), || {
            journal.undo()
        })
    }

    /// Sets the member's state and identity aside, so that it can be bootstrapped from the leader.
    ///
    /// # Errors
    /// The member has no peers, or the disk failed.
    pub fn reset(&self, repair: &mut Repair<'_>) -> anyhow::Result<()> {
        ensure!(
            !self.peers.is_empty(),
            "{} has no peers to get its state from; use `ozone repair restore --{}`",
            self.own.node,
            self.daemon
        );
        let paths = self.all_paths();
        self.atomically(&paths, repair, |repair| set_aside(&paths, repair))
    }

    /// Sets the member's state and identity aside, and lets `build` create those of a service's only member. `what` describes that step.
    ///
    /// # Errors
    /// A member is running, `build` failed, or the disk failed.
    pub fn restore(
        &self,
        what: &str,
        repair: &mut Repair<'_>,
        build: impl FnOnce() -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        if !repair.is_dry_run() {
            self.require_all_stopped()?;
        }
        let paths = self.all_paths();
        self.atomically(&paths, repair, |repair| {
            set_aside(&paths, repair)?;
            repair.step(what, build)
        })
    }

    /// Makes this the only member of its service, on a copy of its database. `replay` applies the log entries that the database lacks,
    /// committed or not: no other log is left that could contradict them. `begin` starts the new history and its log.
    ///
    /// # Errors
    /// A member is running, a step failed, or the disk failed.
    pub fn recover(
        &self,
        repair: &mut Repair<'_>,
        replay: impl FnOnce() -> anyhow::Result<()>,
        begin: impl FnOnce() -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        if !repair.is_dry_run() {
            self.require_all_stopped()?;
        }
        check(&self.directory, self.daemon)?;
        let (database, rest) = (self.database(), self.logs_and_markers());
        self.atomically(&[vec![database.clone()], rest.clone()].concat(), repair, |repair| {
            let kept = repair.kept_path(&database);
            repair.set_aside(&database)?;
            repair.step(&format!("Applying the Raft log to {}.db", self.daemon), || {
                if kept.try_exists()? {
                    copy_database(&kept, &database)
                        .with_context(|| format!("failed to copy {}", kept.display()))?;
                }
                replay()
            })?;
            set_aside(&rest, repair)?;
            repair.step(
                &format!("Making {} the only member of {}", self.own.node, self.service),
                begin,
            )
        })
    }

    fn logs_and_markers(&self) -> Vec<PathBuf> {
        let mut paths = self.logs.clone();
        paths.push(self.database().with_added_extension("replaced"));
        paths.extend(diverged::markers(&self.directory, self.daemon));
        paths.push(removed::marker(&self.directory, self.daemon));
        paths
    }

    fn all_paths(&self) -> Vec<PathBuf> {
        let mut paths = [
            vec![self.database()],
            self.attachments.clone(),
            self.logs_and_markers(),
            self.identity.clone(),
        ]
        .concat();
        paths.dedup();
        paths
    }

    /// Runs steps that replace `paths`, and between which the daemon must not start.
    fn atomically(
        &self,
        paths: &[PathBuf],
        repair: &mut Repair<'_>,
        steps: impl FnOnce(&mut Repair<'_>) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        if repair.is_dry_run() {
            return steps(repair);
        }
        self.undo_interrupted(repair)?;
        require_unlocked(&self.database())?;
        let journal = Journal::begin(&self.directory, self.daemon, paths, repair)?;
        steps(repair)?;
        journal.finish()
    }
}

fn set_aside(paths: &[PathBuf], repair: &mut Repair<'_>) -> anyhow::Result<()> {
    paths.iter().try_for_each(|path| repair.set_aside(path))
}

/// Copies a closed RocksDB database. Its SST files never change, so they are linked.
fn copy_database(source: &Path, target: &Path) -> io::Result<()> {
    durable::create_directory(target)?;
    fs::set_permissions(target, source.metadata()?.permissions())?;
    for entry in source.read_dir()? {
        let entry = entry?;
        let (from, to) = (entry.path(), target.join(entry.file_name()));
        if from.is_dir() {
            copy_database(&from, &to)?;
        } else if from.extension().is_none_or(|it| it != "sst")
            || fs::hard_link(&from, &to).is_err()
        {
            fs::copy(&from, &to)?;
            File::open(&to)?.sync_all()?;
        }
    }
    sync_directory(target)
}

#[cfg(test)]
mod tests {
    use anyhow::bail;

    use super::*;

    fn member(home: &Path) -> Member {
        fs::create_dir(home.join("om.db")).unwrap();
        fs::write(home.join("om.db/CURRENT"), "old").unwrap();
        Member {
            daemon: "om",
            service: "service".to_owned(),
            own: Peer { node: "om1".to_owned(), address: String::new() },
            peers: Vec::new(),
            directory: home.to_owned(),
            logs: vec![home.join("log")],
            attachments: Vec::new(),
            identity: Vec::new(),
        }
    }

    #[test]
    fn a_dry_run_reports_its_steps_and_changes_nothing() {
        let (home, mut lines) = (tempfile::tempdir().unwrap(), Vec::new());
        let mut report = |line: &str| lines.push(line.to_owned());
        member(home.path())
            .restore("Restoring", &mut Repair::new(true, &mut report), || bail!("it has run"))
            .unwrap();
        assert_eq!(home.path().read_dir().unwrap().count(), 1);
        assert!(
            matches!(&lines[..], [line, _] if line.starts_with("[dry run] Keeping")),
            "{lines:?}"
        );
    }

    #[test]
    fn an_interrupted_repair_keeps_its_daemon_from_starting_until_it_is_undone() {
        let (home, mut ignore) = (tempfile::tempdir().unwrap(), |_: &str| ());
        let (member, repair) = (member(home.path()), &mut Repair::new(false, &mut ignore));
        let file = home.path().join("om.db/CURRENT");
        for _ in 0..2 {
            let begin = || {
                member.undo_interrupted(&mut Repair::new(false, &mut |_| ())).unwrap_err();
                fs::create_dir(&member.logs[0])?;
                bail!("the disk is full")
            };
            member.recover(repair, || Ok(fs::write(&file, "new")?), begin).unwrap_err();
            check(home.path(), "om").unwrap_err();
            check(home.path(), "scm").unwrap();

            member.undo_interrupted(repair).unwrap();
            check(home.path(), "om").unwrap();
            assert_eq!(fs::read_to_string(&file).unwrap(), "old");
            assert!(!member.logs[0].exists());
        }
    }

    #[test]
    fn an_unfinished_database_is_not_taken_for_a_former_one_that_was_deleted() {
        let (home, mut ignore) = (tempfile::tempdir().unwrap(), |_: &str| ());
        let (member, repair) = (member(home.path()), &mut Repair::new(false, &mut ignore));
        member.recover(repair, || bail!("the disk is full"), || Ok(())).unwrap_err();
        fs::remove_dir_all(repair.kept_path(&member.database())).unwrap();
        member.undo_interrupted(repair).unwrap();
        check(home.path(), "om").unwrap_err();
    }

    #[test]
    fn what_a_repair_of_an_earlier_release_has_left_can_only_be_replaced() {
        let (home, mut ignore) = (tempfile::tempdir().unwrap(), |_: &str| ());
        let (member, repair) = (member(home.path()), &mut Repair::new(false, &mut ignore));
        fs::write(home.path().join("om-repair-unfinished"), "before-1").unwrap();
        member.undo_interrupted(repair).unwrap();
        member.recover(repair, || Ok(()), || Ok(())).unwrap_err();
        member.restore("Restoring", repair, || Ok(())).unwrap();
        check(home.path(), "om").unwrap();
    }

    #[test]
    fn a_running_member_is_named() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let peer =
            Peer { node: "om2".to_owned(), address: listener.local_addr().unwrap().to_string() };
        let error = peer.require_stopped().unwrap_err().to_string();
        assert!(error.starts_with("om2 is running"), "{error}");
    }
}
