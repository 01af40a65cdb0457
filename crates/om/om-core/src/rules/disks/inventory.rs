//! The disks of a bucket or snapshot, as far as the names and properties of their keys show. The OM cannot read a header.

use std::collections::{BTreeMap, BTreeSet};

use om_proto::disks::{CHECKPOINTS, CLONES, DELETING, DIRECTORY, HEADER, HOME, is_id, is_name};

use super::DiskKeys;
use crate::error::Failure;
use crate::rows::key;

/// A directory of data is named `HOME/ID` here.
#[derive(Default)]
pub(super) struct Inventory {
    /// The data of each disk, by its name. An unmarked header may belong to any of several.
    pub disks: BTreeMap<String, Vec<String>>,
    /// The data that a marked header names.
    pub marked: BTreeSet<String>,
    /// The data that are neither being created nor deleted, each with the names of its clones' pins.
    pub complete: BTreeMap<String, Vec<String>>,
}

pub(super) fn home_of(data: &str) -> &str {
    data.split_once('/').map_or(data, |(home, _)| home)
}

/// A clone's pin is named `HOME@ID`, and also serves its copies. In data format 4 it is named `HOME`.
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

    /// An unmarked header has its data beside it, unless the bucket has copies of renamed disks.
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

    /// The data that have a pin for these, each with the name of the pin.
    pub fn parents_of<'a>(&'a self, data: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.complete.iter().filter_map(move |(parent, pins)| {
            Some((parent.as_str(), pins.iter().find(|pin| is_pin_of(pin, data))?.as_str()))
        })
    }
}
