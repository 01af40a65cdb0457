//! `ozone debug om container-key-mapping` (`ContainerToKeyMapping`). Memory holds only the keys that are found.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use clap::Args;
use om_core::tables::{
    BUCKET, DIRECTORY, FILE, KEY, MULTIPART_INFO, OPEN_FILE, OPEN_KEY, PART, VERSION,
};
use om_proto::{BucketInfo, DirectoryInfo, KeyInfo, MultipartKeyInfo, PartKeyInfo};
use ozone_cli::{Failure, json, output};
use ozone_db::Range;
use serde_json::{Map, Value, json};

use crate::database::Database;

#[derive(Args, Debug)]
pub(super) struct MappingArgs {
    /// Container ids, separated by commas
    #[arg(long, required = true, value_delimiter = ',', value_name = "containers")]
    #[arg(value_parser = |text: &str| text.trim().parse::<i64>())]
    containers: Vec<i64>,
    /// Print names without their paths
    #[arg(long = "onlyFileNames")]
    only_file_names: bool,
    /// Also list open keys and multipart uploads
    #[arg(long)]
    in_progress: bool,
}

/// What refers to one container.
#[derive(Default)]
struct References {
    keys: Vec<String>,
    noncurrent_versions: Vec<String>,
    open_keys: BTreeSet<String>,
    /// Files in a directory that was deleted.
    unreferenced: usize,
}

struct Mapping<'a> {
    database: &'a Database,
    args: &'a MappingArgs,
    containers: BTreeMap<i64, References>,
}

/// A file, and the containers of the options that it has blocks in.
struct FoundFile {
    parent: u64,
    name: String,
    containers: BTreeSet<i64>,
}

pub(super) fn run(database: &Database, args: &MappingArgs) -> Result<(), Failure> {
    let containers = args.containers.iter().map(|id| (*id, References::default())).collect();
    let mut mapping = Mapping { database, args, containers };
    mapping.add_files()?;
    mapping.add_keys()?;
    if args.in_progress {
        mapping.add_open_keys()?;
    }
    let shown =
        mapping.containers.into_iter().map(|(id, found)| (id.to_string(), show(&found, args)));
    output::line(&json::pretty(&json!({"containers": shown.collect::<Map<_, _>>()})))
}

fn show(found: &References, args: &MappingArgs) -> Value {
    let References { keys, noncurrent_versions, open_keys, unreferenced } = found;
    let mut shown = json!({"keys": keys});
    if !noncurrent_versions.is_empty() {
        shown["noncurrentVersions"] = json!(noncurrent_versions);
    }
    if args.in_progress {
        shown["openKeys"] = json!(open_keys);
    }
    if *unreferenced > 0 {
        shown["unreferencedKeys"] = json!(unreferenced);
    }
    shown["totalKeys"] =
        json!(keys.len() + noncurrent_versions.len() + open_keys.len() + unreferenced);
    shown
}

impl Mapping<'_> {
    fn containers_of(&self, key: &KeyInfo) -> BTreeSet<i64> {
        let locations = key.key_location_list.iter().flat_map(|list| &list.key_locations);
        let ids = locations.map(|location| location.block_id.container_block_id.container_id);
        ids.filter(|id| self.containers.contains_key(id)).collect()
    }

    fn note(&mut self, key: &KeyInfo, mut add: impl FnMut(&mut References)) -> Result<(), Failure> {
        for id in self.containers_of(key) {
            add(self.containers.entry(id).or_default());
        }
        Ok(())
    }

    fn add_keys(&mut self) -> Result<(), Failure> {
        let (database, args) = (self.database, self.args);
        let name = |key: &KeyInfo| match args.only_file_names {
            true => key.key_name.clone(),
            false => format!("/{}/{}/{}", key.volume_name, key.bucket_name, key.key_name),
        };
        database.each(KEY.def.name, Range::ALL, |_, key: KeyInfo| {
            self.note(&key, |found| found.keys.push(name(&key)))
        })?;
        database.each(VERSION.def.name, Range::ALL, |_, key: KeyInfo| {
            self.note(&key, |found| found.noncurrent_versions.push(name(&key)))
        })
    }

    fn add_open_keys(&mut self) -> Result<(), Failure> {
        let database = self.database;
        let mut add = |row: &[u8], key: &KeyInfo| {
            self.note(key, |found| {
                found.open_keys.extend([String::from_utf8_lossy(row).into_owned()])
            })
        };
        for table in [OPEN_FILE.def.name, OPEN_KEY.def.name] {
            database.each(table, Range::ALL, |row, key: KeyInfo| add(row, &key))?;
        }
        database.each(MULTIPART_INFO.def.name, Range::ALL, |row, upload: MultipartKeyInfo| {
            #[allow(deprecated, reason = "Ozone 2.2.0 stores the parts in this field")]
            upload.part_key_info_list.iter().try_for_each(|part| add(row, &part.part_key_info))
        })?;
        database.each(PART.def.name, Range::ALL, |row, part: PartKeyInfo| {
            add(row.split(|byte| *byte == 0).next().unwrap_or(row), &part.part_key_info)
        })
    }

    fn add_files(&mut self) -> Result<(), Failure> {
        let mut files = Vec::new();
        self.database.each(FILE.def.name, Range::ALL, |_, key: KeyInfo| {
            let containers = self.containers_of(&key);
            if !containers.is_empty() {
                let name = key.key_name.rsplit('/').next().unwrap_or_default().to_owned();
                files.push(FoundFile { parent: key.parent_id(), name, containers });
            }
            Ok(())
        })?;
        let parents = files.iter().map(|file| file.parent).filter(|_| !self.args.only_file_names);
        let ancestors = ancestors(self.database, parents.collect())?;
        for FoundFile { parent, name, containers } in files {
            let path =
                if self.args.only_file_names { Some(name) } else { path(&ancestors, parent, name) };
            for id in containers {
                let found = self.containers.entry(id).or_default();
                found.keys.extend(path.clone());
                found.unreferenced += usize::from(path.is_none());
            }
        }
        Ok(())
    }
}

/// Parent and name by object id; a bucket has no parent, and its whole path as the name.
type Ancestors = HashMap<u64, (Option<u64>, String)>;

/// Directories are keyed by their parent, so each level takes one scan of their table.
fn ancestors(database: &Database, mut wanted: HashSet<u64>) -> Result<Ancestors, Failure> {
    let mut found = Ancestors::new();
    database.each(BUCKET.def.name, Range::ALL, |_, bucket: BucketInfo| {
        found.insert(
            bucket.object_id(),
            (None, format!("/{}/{}", bucket.volume_name, bucket.bucket_name)),
        );
        Ok(())
    })?;
    loop {
        wanted.retain(|id| !found.contains_key(id));
        if wanted.is_empty() {
            return Ok(found);
        }
        let mut parents = HashSet::new();
        database.each(DIRECTORY.def.name, Range::ALL, |_, directory: DirectoryInfo| {
            if wanted.contains(&directory.object_id) {
                parents.insert(directory.parent_id);
                found.insert(directory.object_id, (Some(directory.parent_id), directory.name));
            }
            Ok(())
        })?;
        wanted = parents;
    }
}

/// `None` if the directories do not lead to a bucket; the bound ends a cycle.
fn path(ancestors: &Ancestors, mut parent: u64, mut path: String) -> Option<String> {
    for _ in 0..ancestors.len() {
        let (above, name) = ancestors.get(&parent)?;
        path = format!("{name}/{path}");
        let Some(above) = above else { return Some(path) };
        parent = *above;
    }
    None
}
