//! The quotas of directories. The usage may be above a quota, but must not grow while it is.

use std::collections::BTreeSet;

use super::{Id, Oracle, Rule, Tree, Violation, is_within, require};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Quota {
    /// The id of the directory, which a rename keeps.
    pub directory: u64,
    pub names: Option<u64>,
    pub bytes: Option<u64>,
}

/// What counts against the quota of a directory.
#[derive(Clone, Copy, Debug)]
pub struct Usage {
    /// The number of files and directories, including the directory itself.
    pub names: u64,
    /// The size of the files, with replicas and parity.
    pub bytes: u64,
}

impl Quota {
    fn admits(&self, had: Usage, has: Usage) -> bool {
        [(self.names, had.names, has.names), (self.bytes, had.bytes, has.bytes)]
            .into_iter()
            .all(|(quota, had, has)| quota.is_none_or(|quota| has <= quota.max(had)))
    }
}

impl Tree {
    /// Returns a directory's usage, as last observed.
    pub fn usage(&self, directory: &str) -> Usage {
        let files = self.files.iter().filter(|(name, _)| is_within(name, directory));
        let directories = self.directories.iter().filter(|name| is_within(name, directory));
        Usage {
            names: (files.clone().count() + directories.count()) as u64,
            bytes: files.map(|(_, file)| file.observed.replicated_size).sum(),
        }
    }

    /// Returns the streams whose files are in a directory with a space quota. Namespace quotas do not matter, since an existing file needs no further name.
    pub(super) fn limited_streams(&self) -> BTreeSet<Id> {
        let limited = self.quotas.iter().filter(|(_, (quota, _))| quota.bytes.is_some());
        let below = limited.flat_map(|(directory, _)| {
            self.files.iter().filter(move |(name, _)| is_within(name, directory))
        });
        below.filter_map(|(_, file)| file.stream).collect()
    }

    /// Checks that this step has grown no directory beyond its quota. `before` has the present names, with the previous observations.
    pub(super) fn check_growth(&self, before: &Self) -> Result<(), Violation> {
        for (directory, (quota, has)) in &self.quotas {
            let Some((_, had)) = before.quotas.values().find(|(old, _)| old == quota) else {
                continue;
            };
            // The close of an open file only reports bytes that were acknowledged, so it cannot be rejected.
            let files = self.files.iter().filter(|(name, _)| is_within(name, directory));
            let reported: u64 = files
                .map(|(name, file)| (before.files[name].observed, file.observed))
                .filter(|(old, new)| old.is_open && !new.is_open)
                .map(|(old, new)| new.replicated_size.saturating_sub(old.replicated_size))
                .sum();
            require!(
                quota.admits(*had, Usage { bytes: has.bytes - reported, ..*has }),
                Rule::UsageStaysWithinQuotas,
                "{directory} has grown from {had:?} to {has:?}, with {quota:?}"
            );
        }
        Ok(())
    }

    /// Checks that each directory which exists before and after a restore has kept its quota, or its lack of one, and has not grown beyond it.
    pub(super) fn check_quotas_kept(&self, before: &Self) -> Result<(), Violation> {
        let rule = Rule::RestoreKeepsDirectoryQuotas;
        for name in before.directories.intersection(&self.directories) {
            let [found, kept] = [self, before].map(|tree| tree.quotas.get(name).map(|(it, _)| it));
            require!(found == kept, rule, "{name} has the quota {found:?}, not {kept:?}");
            let (had, has) = (before.usage(name), self.usage(name));
            require!(
                kept.is_none_or(|quota| quota.admits(had, has)),
                rule,
                "{name} has grown from {had:?} to {has:?}, with {kept:?}"
            );
        }
        Ok(())
    }
}

impl Oracle {
    /// Whether the file of a stream has been in a directory with a space quota during the current task.
    pub fn may_exceed_quota(&self, stream: Id) -> bool {
        self.limited_calls.contains(&(self.task, stream))
    }
}
