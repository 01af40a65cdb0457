//! What the calls of a NameNode promise.

use super::{File, Id, Oracle, Rule, Violation, require};
use crate::step::Path;

/// What an HDFS client knows of the file that it has opened.
#[derive(Clone, Copy)]
pub struct Leased {
    pub path: Path,
    pub inode: u64,
    pub epoch: u64,
    /// The task that opened it.
    pub task: u64,
}

impl Oracle {
    pub fn lease(&mut self, stream: Id, path: Path, inode: u64, epoch: u64) {
        self.streams.entry(stream).or_default().lease =
            Some(Leased { path, inode, epoch, task: self.task });
    }

    pub fn note_erasure_coded(&mut self, stream: Id) {
        self.streams.entry(stream).or_default().is_erasure_coded = true;
    }

    /// A new erasure-coded file does not, also after another gateway has resumed it.
    pub fn supports_hsync(&self, stream: Id) -> bool {
        self.streams.get(&stream).is_none_or(|it| !it.is_erasure_coded)
    }

    pub fn hand_over(&mut self, stream: Id) {
        self.bucket.handed_over.insert(stream);
    }

    pub fn begin_commit(&mut self, stream: Id) {
        self.streams.entry(stream).or_default().has_begun_commit = true;
    }

    pub fn begin_recovery(&mut self, path: &str) {
        if let Some(stream) = self.bucket.live.files.get(path).and_then(|file| file.stream) {
            self.streams.entry(stream).or_default().is_recoverable = true;
        }
    }

    /// Records that the soft limit has passed without a renewal.
    pub fn expire_leases(&mut self) {
        for stream in self.bucket.live.files.values().filter_map(|file| file.stream) {
            self.streams.entry(stream).or_default().is_recoverable = true;
        }
    }

    /// The streams with a lease whose files are open.
    pub fn open_leases(&self) -> Vec<(Id, Leased)> {
        let streams = self.bucket.live.files.values().filter_map(|file| file.stream);
        streams.filter_map(|id| Some((id, self.streams[&id].lease?))).collect()
    }

    /// Requires that the writer which the current task opens does not fail while its file exists, whatever is renamed.
    pub fn protect_writer(&mut self) {
        if !self.bucket.has_quota && !self.bucket.has_policy {
            self.protected_writers.insert(self.task);
        }
    }

    /// Lifts that requirement for the writers of other tasks, because the current task may make them fail.
    pub fn endanger_writers(&mut self) {
        self.protected_writers.retain(|task| *task == self.task);
    }

    /// Checks the outcome of a call by the writer that `task` opened. An error is a violation if that writer is protected and its file is open.
    pub fn check_goes_on(
        &self,
        task: u64,
        stream: Id,
        error: Option<impl ToString>,
    ) -> Result<(), Violation> {
        let is_open =
            self.bucket.live.files.values().any(|it| it.stream == Some(stream) && !it.is_lost);
        match error.filter(|_| is_open && self.protected_writers.contains(&task)) {
            Some(error) => {
                Err(Violation { rule: Rule::LeaseHolderGoesOn, detail: error.to_string() })
            }
            None => Ok(()),
        }
    }

    /// Checks that a resumed writer begins after all acknowledged bytes, because a client cannot send those again.
    pub fn check_resumed(&self, stream: Id, length: usize) -> Result<(), Violation> {
        let synced = self
            .bucket
            .live
            .files
            .values()
            .find(|it| it.stream == Some(stream))
            .map_or(0, |it| it.data.len());
        self.check_goes_on(
            self.task,
            stream,
            (length < synced).then(|| format!("a writer resumes at {length} of {synced} bytes")),
        )
    }

    /// Edits the file at `path`, unless that is a directory.
    pub fn edit(&mut self, path: &str, edit: impl FnOnce(&mut File)) {
        self.bucket.live.files.entry(path.to_owned()).and_modify(edit);
    }

    fn take_closed(&mut self, path: &str) -> Result<File, Violation> {
        self.bucket.has_edited_blocks |= self.bucket.had_snapshot;
        let file = self.bucket.live.files.remove(path).filter(|file| file.stream.is_none());
        file.ok_or_else(|| Violation {
            rule: Rule::AcknowledgedBytesReadBack,
            detail: format!("{path} was edited, but is no closed file"),
        })
    }

    /// Records a truncate. The result gets a new id, because to readers and backups it is another file once the user has removed bytes.
    pub fn truncate(&mut self, path: &str, length: usize) -> Result<(), Violation> {
        // A truncate recovers such a lease itself, so no check has seen the closed file.
        if let Some(file) = self.bucket.live.files.get_mut(path)
            && let Some(stream) = file.stream.take_if(|id| self.streams[id].is_recoverable)
        {
            file.data = self.streams[&stream].written.clone();
        }
        let mut file = File { id: self.next_id(), ..self.take_closed(path)? };
        require!(
            file.is_lost || length <= file.data.len(),
            Rule::AcknowledgedBytesReadBack,
            "{path} was truncated beyond its end"
        );
        file.data.truncate(length);
        self.replace(path, Some(file));
        Ok(())
    }

    pub fn concat(&mut self, target: &str, sources: &[String]) -> Result<(), Violation> {
        let mut file = self.take_closed(target)?;
        for source in sources {
            let source = self.take_closed(source)?;
            file.data = [file.data, source.data].concat().into();
            file.is_lost |= source.is_lost;
        }
        self.replace(target, Some(file));
        Ok(())
    }
}
