//! Lists the disks of a bucket or snapshot. The OM cannot read the content of a key, so it goes by names and properties alone.
//!
//! ```text
//!  .disks/NAME/header               the disk NAME exists; its property disk-home is HOME/ID
//!           │
//!           ▼
//!  .disks/HOME/ID/                  its data directory; HOME is the disk's first name, which a rename does not change
//!           ├─ writer               the control key
//!           ├─ checkpoints/SEQUENCE there is none until the disk has been created
//!           ├─ log/SEQUENCE         the disk's content
//!           ├─ deleting             exists while the disk is being deleted
//!           └─ clones/HOME2@ID2     a pin: keeps the log keys that the clone in .disks/HOME2/ID2/ shares with this disk
//! ```
//! A header is *marked* if its property `disk-bucket` names this bucket, and only then is `disk-home` used. The headers of key-by-key
//! copies and of data format 4 are unmarked, so their data directories have to be inferred.

use std::collections::{BTreeMap, BTreeSet};

use om_proto::disks::{CHECKPOINTS, CLONES, DELETING, DIRECTORY, HEADER, HOME, is_id, is_name};

use super::DiskKeys;
use crate::error::Failure;
use crate::rows::key;

/// The disks of a bucket or snapshot. A data directory is identified by the string `HOME/ID`, which the code calls `data`.
#[derive(Default)]
pub(super) struct Inventory {
    /// The data directory of each disk, by the disk's name. For an unmarked header, all directories that it may belong to are listed.
    pub disks: BTreeMap<String, Vec<String>>,
    /// The data directories that a marked header points to.
    pub marked: BTreeSet<String>,
    /// The data directories that are neither being created nor being deleted, each with the names of its clones' pins.
    pub complete: BTreeMap<String, Vec<String>>,
}

pub(super) fn home_of(data: &str) -> &str {
    data.split_once('/').map_or(data, |(home, _)| home)
}

/// Whether `pin` is that of the clone in the directory `data`. A pin is named `HOME@ID`, and only the id is compared, so that it also serves
/// copies of the clone. In data format 4 it is named `HOME`.
pub(super) fn is_pin_of(pin: &str, data: &str) -> bool {
    pin.split_once('@').map_or_else(|| pin == home_of(data), |(_, id)| data.ends_with(id))
}

impl Inventory {
    pub fn of(keys: DiskKeys<'_>) -> Result<Self, Failure> {
        let (mut found, mut unmarked) = (Self::default(), Vec::new());
        for name in keys.directories(DIRECTORY)?.into_iter().filter(|it| is_name(it)) {
            let children = keys.directories(&format!("{DIRECTORY}/{name}"))?;
            for data in children.iter().filter(|it| is_id(it)).map(|id| format!("{name}/{id}")) {
                if !keys.files(&data, CHECKPOINTS)?.is_empty()
                    && keys.file(&data, DELETING)?.is_none()
                {
                    let pins = keys.files(&data, CLONES)?.into_keys().collect();
                    found.complete.insert(data, pins);
                }
            }
            let Some(header) = keys.file(&name, HEADER)? else { continue };
            match key::metadata(&header, HOME).filter(|_| keys.is_marked(Some(&header))) {
                Some(data) => {
                    found.marked.insert(data.to_owned());
                    found.disks.insert(name, vec![data.to_owned()]);
                }
                None => unmarked.push(name),
            }
        }
        found.assign(keys, unmarked).map(|()| found)
    }

    /// Infers the data directories of the unmarked headers. Such a header owns the directories beside it. But if one has none beside it, the
    /// bucket has the copy of a renamed disk, and a header with only copies or nothing beside it may then own any copied directory.
    fn assign(&mut self, keys: DiskKeys<'_>, unmarked: Vec<String>) -> Result<(), Failure> {
        let (mut by_home, mut copies) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
        for data in self.complete.keys().filter(|it| !self.marked.contains(*it)) {
            by_home.entry(home_of(data)).or_default().push(data.clone());
            if keys.is_copy(data)? {
                copies.push(data.clone());
            }
        }
        let has_renamed = unmarked.iter().any(|name| !by_home.contains_key(name.as_str()));
        for name in unmarked {
            let beside = by_home.remove(name.as_str()).unwrap_or_default();
            let is_unknown = has_renamed && beside.iter().all(|it| copies.contains(it));
            let data = if is_unknown { copies.clone() } else { beside };
            self.disks.extend((!data.is_empty()).then_some((name, data)));
        }
        Ok(())
    }

    /// Returns the data directories that have a pin for the clone in `data`, each with the name of that pin.
    pub fn parents_of<'a>(&'a self, data: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.complete.iter().filter_map(move |(parent, pins)| {
            Some((parent.as_str(), pins.iter().find(|pin| is_pin_of(pin, data))?.as_str()))
        })
    }
}
