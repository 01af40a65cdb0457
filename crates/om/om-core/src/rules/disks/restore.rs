//! What the restore of a bucket snapshot does to disks. It skips the disks that exist, and restores a deleted disk completely: its header, its
//! data directory, and the pins and log keys that its existing ancestors have deleted since the snapshot.
//!
//! Headers are restored last, so a disk counts as deleted until it is whole, and an interrupted restore can be repeated.

use std::collections::{BTreeMap, BTreeSet};

use om_proto::Status;
use om_proto::disks::{CLONES, DIRECTORY, HEADER, Part};

use super::inventory::{Inventory, home_of, is_pin_of};
use super::{DiskKeys, Protection};
use crate::error::Failure;
use crate::rules::snapshots::restore::{Comparison, Difference};

/// The disks in one restore.
pub(crate) struct DiskRestore<'a> {
    live: DiskKeys<'a>,
    snapshot: DiskKeys<'a>,
    old: Inventory,
    current: Inventory,
    /// The data directories in the snapshot, each with the name of a disk that it belonged to.
    names: BTreeMap<String, String>,
    /// The names of the disks that are restored.
    headers: BTreeSet<String>,
    /// The data directories of those disks.
    data: BTreeSet<String>,
    /// The data directories of their existing ancestors, each with the pins that it needs.
    ancestors: BTreeMap<String, BTreeSet<String>>,
}

fn failure(disk: &str, reason: &str) -> Failure {
    Failure::new(Status::InvalidRequest, format!("Failed to restore disk {disk}: {reason}"))
}

impl<'a> DiskRestore<'a> {
    /// Selects the deleted disks whose headers are in scope.
    pub fn new(
        comparison: Comparison<'a>,
        is_in_scope: impl Fn(&str) -> bool,
    ) -> Result<Self, Failure> {
        let [live, snapshot] =
            [comparison.live, comparison.view].map(|ns| DiskKeys { ns, bucket: comparison.bucket });
        let (old, current) = (Inventory::of(snapshot)?, Inventory::of(live)?);
        let (mut names, mut headers, mut data) =
            (BTreeMap::new(), BTreeSet::new(), BTreeSet::new());
        for (name, own) in &old.disks {
            names.extend(own.iter().map(|it| (it.clone(), name.clone())));
            let is_deleted =
                |it: &String| old.complete.contains_key(it) && !current.marked.contains(it);
            if !own.iter().any(is_deleted)
                || !is_in_scope(&format!("{DIRECTORY}/{name}/{HEADER}"))
                || live.file(name, HEADER)?.is_some()
            {
                continue;
            }
            if !own.iter().all(is_deleted) {
                let reason = "the snapshot has it as a copy that was never attached, beside copies that exist. Copy .disks out of the \
                              snapshot, and restore the other paths separately";
                return Err(failure(name, reason));
            }
            headers.insert(name.clone());
            data.extend(own.iter().cloned());
        }
        let mut restore =
            Self { live, snapshot, old, current, names, headers, data, ancestors: BTreeMap::new() };
        restore.find_ancestors().map(|()| restore)
    }

    fn find_ancestors(&mut self) -> Result<(), Failure> {
        let current = &self.current;
        let named = BTreeSet::from_iter(current.disks.values().flatten().map(String::as_str));
        let mut waiting = Vec::from_iter(self.data.iter().map(|it| (&self.names[it], it.as_str())));
        while let Some((disk, clone)) = waiting.pop() {
            for (parent, pin) in self.old.parents_of(clone).filter(|it| !self.data.contains(it.0)) {
                if !(named.contains(parent) && current.complete.contains_key(parent)) {
                    let name = self.names.get(parent).map_or(home_of(parent), String::as_str);
                    let reason = format!(
                        "it shares data with the deleted disk {name}. Restore {DIRECTORY}/{name} first, after `ozone disk rename` \
                         if another disk has that name"
                    );
                    return Err(failure(disk, &reason));
                }
                if self.ancestors.entry(parent.to_owned()).or_default().insert(pin.to_owned()) {
                    waiting.push((disk, parent));
                }
            }
        }
        Ok(())
    }

    /// Whether any disk is restored.
    pub fn has_disks(&self) -> bool {
        !self.headers.is_empty()
    }

    /// Rejects a path in `.disks/` that leads to a disk, but restores none.
    pub fn check_path(&self, path: &str) -> Result<(), Failure> {
        if self.has_disks() || Part::of(path).is_none() || !self.covers(path)? {
            return Ok(());
        }
        let message = format!(
            "Failed to restore {path}: it belongs to a block volume. Only a deleted disk whose name is free can be restored, by the path \
             {DIRECTORY}/NAME. See `ozone disk rollback` and `ozone disk rename`"
        );
        Err(Failure::new(Status::PermissionDenied, message))
    }

    /// Whether a name is part of a disk or above one, in the bucket or in the snapshot.
    pub fn covers(&self, name: &str) -> Result<bool, Failure> {
        let is_in_snapshot = match Part::of(name) {
            Some(Part::Header(disk)) => self.old.disks.contains_key(disk),
            Some(Part::Data { data, .. }) => self.names.contains_key(data),
            _ => return Ok(self.snapshot.is_above_disk(name)? || self.live.is_above_disk(name)?),
        };
        Ok(is_in_snapshot || self.live.protection(name)?.is_some())
    }

    /// Whether a name for which [`Self::covers`] holds is restored. Such a restore only ever adds a key.
    pub fn admits(&self, difference: &Difference) -> Result<bool, Failure> {
        match Part::of(&difference.name) {
            Some(Part::Header(disk)) => Ok(self.headers.contains(disk)),
            Some(Part::Data { data, child, .. }) if self.data.contains(data) => {
                self.admits_own(data, child, difference)
            }
            Some(Part::Data { data, child, .. }) => self.admits_shared(data, child, difference),
            _ => Ok(false),
        }
    }

    fn admits_own(
        &self,
        data: &str,
        child: &str,
        difference: &Difference,
    ) -> Result<bool, Failure> {
        let Difference { name, old, live } = difference;
        let is_directory = name.ends_with('/') || old.as_ref().is_some_and(|it| it.is_directory);
        match (live, child.strip_prefix(CLONES)) {
            (None, Some(pin)) => Ok(self.has_clone(pin)),
            // A restore that has reached the control key has restored all data of its snapshot.
            (None, None) if self.live.protection(name)? != Some(Protection::Full) => Ok(true),
            _ if is_directory => Ok(false),
            _ => {
                let reason = format!(
                    "it has keys of another time, as after an interrupted restore of another snapshot ({name} differs). Finish that \
                     restore, and run `ozone disk delete`"
                );
                Err(failure(&self.names[data], &reason))
            }
        }
    }

    /// Whether the clone of a pin exists or is restored. Otherwise the pin is left out, and is restored later together with its clone.
    fn has_clone(&self, pin: &str) -> bool {
        self.data.iter().chain(self.current.complete.keys()).any(|data| is_pin_of(pin, data))
    }

    /// Whether a key of an existing ancestor is restored. Only the content of a pin shows which log keys it holds, so all log keys are restored.
    /// Garbage collection deletes the unneeded ones again.
    fn admits_shared(
        &self,
        data: &str,
        child: &str,
        difference: &Difference,
    ) -> Result<bool, Failure> {
        let Some((pins, old)) = self.ancestors.get(data).zip(difference.old.as_ref()) else {
            return Ok(false);
        };
        let is_needed = match child.strip_prefix(CLONES) {
            Some(pin) => pins.contains(pin),
            None => super::is_in_log(child) && !old.is_directory && !child.ends_with('/'),
        };
        let [old, live] = [Some(old), difference.live.as_ref()]
            .map(|node| node.map(|it| (it.info.creation_time, it.info.data_size)));
        if !is_needed || old == live {
            return Ok(false);
        }
        if live.is_none() && self.live.may_regain(&difference.name)? {
            return Ok(true);
        }
        let name = self.names.get(data).map_or(home_of(data), String::as_str);
        let message = format!(
            "Failed to restore a clone of disk {name}: that disk has another log than in the snapshot, as after the restore of an \
             earlier one. Copy {DIRECTORY} out of the snapshot, and restore the other paths separately"
        );
        Err(Failure::new(Status::InvalidRequest, message))
    }

    /// As [`Self::admits`], for a restore without a plan. Its names arrive in the order of a listing, in which a header follows its data only if
    /// both are in the same directory. So clones and renamed disks are rejected.
    pub fn admits_listed(&self, difference: &Difference) -> Result<bool, Failure> {
        let data = match Part::of(&difference.name) {
            Some(Part::Header(disk)) => {
                self.old.disks.get(disk).and_then(|it| it.first()).map(String::as_str)
            }
            Some(Part::Data { data, .. }) => Some(data),
            _ => None,
        };
        let Some(data) = data.filter(|it| self.data.contains(*it)) else { return Ok(false) };
        if home_of(data) != self.names[data] || self.old.parents_of(data).next().is_some() {
            let reason = "a clone or a renamed disk requires a client of this release, and `ozone admin om finalizeupgrade`";
            return Err(failure(&self.names[data], reason));
        }
        self.admits(difference)
    }
}
