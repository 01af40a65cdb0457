//! Random writes, snapshots, restores, services and crashes, against copies of what the bucket held at each snapshot.
//!
//! `OM_MODEL_SEED` draws other runs (a failing one prints its seed), and `OM_MODEL_RUNS` more of them.

use std::collections::{BTreeMap, BTreeSet};

use BucketLayoutProto::{FileSystemOptimized, Legacy, ObjectStore};
use om_proto::diff_report_entry_proto::DiffTypeProto as Kind;
use om_proto::ozone_obj::{ObjectType, StoreType};
use om_proto::s3::{VERSIONING, VERSIONS_ON, VERSIONS_SUSPENDED};

use super::authorizer::bob_may;
use super::files::create_directory;
use super::keys::hsync;
use super::model::Random;
use super::open_keys::local_ids;
use super::snapshots::cluster::{Cluster, Contents, blocks_of, delete_snapshot};
use super::versions::{remove, set_bucket};
use super::*;
use crate::snapshots::diff::{self, Entry, has_same_content};

const STEPS: u64 = 300;
const RUNS: u64 = 12;
const SEED: u64 = 20_261_228;
const SNAPSHOTS_MAX: usize = 5;

#[derive(Clone, Copy, PartialEq, Debug)]
enum Bucket {
    Tree,
    Objects,
    Versions,
    Paths,
}

struct Run {
    cluster: Cluster,
    bucket: Bucket,
    /// Exports and migrations instead of restores, which Java Ozone's format cannot express.
    exports: bool,
    random: Random,
    snapshots: BTreeMap<String, Contents>,
    writers: Vec<(String, CreateKeyResponse)>,
    trail: Vec<String>,
}

impl Drop for Run {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.trail.join("\n"));
        }
    }
}

impl Run {
    fn new(bucket: Bucket, seed: u64) -> Self {
        let mut om = Om::with_bucket(match bucket {
            Bucket::Tree => FileSystemOptimized,
            Bucket::Objects | Bucket::Versions => ObjectStore,
            Bucket::Paths => Legacy,
        });
        om.rules.agreed.filesystem_paths = bucket == Bucket::Paths;
        if bucket == Bucket::Versions {
            om.ok(set_bucket(&[(VERSIONING, VERSIONS_ON)]));
        }
        let (cluster, trail) = (Cluster::of(om), vec![format!("{bucket:?}, seed {seed}")]);
        Self {
            cluster,
            bucket,
            exports: seed.is_multiple_of(3),
            random: Random(seed),
            snapshots: BTreeMap::new(),
            writers: Vec::new(),
            trail,
        }
    }

    fn pick(&mut self, names: Vec<String>) -> Option<String> {
        names.get(self.random.below(names.len().max(1) as u64) as usize).cloned()
    }

    /// One of a few names, so that requests meet each other.
    fn name(&mut self) -> String {
        let parts = if self.bucket == Bucket::Objects {
            ["a", "b", "a\0", "a\0\0"]
        } else {
            ["a", "b", "a-", "c"]
        };
        let depth = 1 + self.random.below(3);
        (0..depth).map(|_| parts[self.random.below(4) as usize]).collect::<Vec<_>>().join("/")
    }

    fn existing(&mut self) -> String {
        let name =
            self.pick(self.cluster.live().into_keys().collect()).unwrap_or_else(|| "a".to_owned());
        name.trim_end_matches('/').to_owned()
    }

    fn snapshot_name(&mut self) -> Option<String> {
        self.pick(self.snapshots.keys().cloned().collect())
    }

    fn write(&mut self, what: String, request: OmRequest) -> OmResponse {
        self.trail.push(format!("{}: {what}", self.cluster.om.index + 1));
        let before = self.cluster.om.blocks;
        let reply = self.cluster.om.write(request);
        if reply.status() != Status::Ok {
            // No client learns the blocks of a rejected request, so they never get data.
            self.cluster.freed.extend(before + 1..=self.cluster.om.blocks);
        }
        assert_ne!(reply.status(), Status::InternalError, "{:?}", reply.message);
        self.trail.last_mut().unwrap().push_str(&format!(": {:?}", reply.status()));
        reply
    }

    fn step(&mut self, step: u64) {
        self.cluster.om.now += 1;
        let (name, existing, size) = (self.name(), self.existing(), 1 + self.random.below(9));
        match self.random.below(40) {
            0..=7 => self.put(&name, size),
            8..=9 => self.put(&existing, size),
            10..=12 => _ = self.write(format!("delete {existing:?}"), delete_key(&existing, true)),
            13..=17 => self.rename(existing, name),
            18 if self.bucket != Bucket::Objects => {
                _ = self.write(format!("mkdir {name:?}"), create_directory(&name))
            }
            19 => self.grant(&existing),
            20..=21 => self.open(if size % 2 == 0 { name } else { existing }),
            22 => self.commit(),
            23 => self.change_versions(),
            24..=26 if self.snapshots.len() < SNAPSHOTS_MAX => {
                let name = format!("s{step:03}");
                self.trail.push(format!("{}: snapshot {name}", self.cluster.om.index + 1));
                self.cluster.snapshot(&name);
                self.snapshots.insert(name, self.with_files_closed());
            }
            27..=28 => self.delete_snapshot(),
            29..=30 if !self.exports && size > 3 => self.restore_planned(),
            29..=30 if !self.exports => self.restore(),
            29 if size < 4 => {
                self.trail.push("export".to_owned());
                self.cluster.export();
            }
            31..=33 => {
                self.service("snapshot step", |cluster| _ = cluster.snapshot_step(size as usize))
            }
            34..=35 => self.service("directory step", |cluster| _ = cluster.directory_step(2)),
            36 => self.service("flush", |cluster| cluster.om.flush()),
            37 => self.service("crash", Cluster::crash),
            38 => self
                .service("open keys expire", |cluster| cluster.om.expire_open_keys(cluster.om.now)),
            39 if size < 4 => self.check_sizes(),
            _ => {}
        }
        // At once: whatever may be freed must not be needed any more.
        self.cluster.free_blocks();
    }

    fn service(&mut self, what: &str, run: impl FnOnce(&mut Cluster)) {
        self.trail.push(what.to_owned());
        run(&mut self.cluster);
    }

    fn put(&mut self, name: &str, size: u64) {
        if let Some(open) =
            self.write(format!("open {name:?}"), create_key(name, size)).create_key_response
        {
            self.write(
                format!("commit, block {}", self.cluster.om.blocks),
                commit_key(name, &open, size),
            );
        }
    }

    /// Now and then twice in quick succession.
    fn rename(&mut self, from: String, to: String) {
        self.write(format!("rename {from:?} {to:?}"), rename_key(&from, &to));
        if self.random.below(3) == 0 {
            let next = if self.random.below(2) == 0 { from } else { self.name() };
            self.rename(to, next);
        }
    }

    fn grant(&mut self, name: &str) {
        let obj = OzoneObj {
            res_type: ObjectType::Key.into(),
            store_type: StoreType::Ozone.into(),
            path: format!("/vol/buck/{name}"),
        };
        let body =
            AddAclRequest { obj, acl: bob_may(1 << self.random.below(4)), modification_time: None };
        self.write(
            format!("grant {name:?}"),
            OmRequest { add_acl_request: Some(Box::new(body)), ..kind(Type::AddAcl) },
        );
    }

    fn open(&mut self, name: String) {
        let Some(open) =
            self.write(format!("open {name:?}"), create_key(&name, 9)).create_key_response
        else {
            return;
        };
        if self.random.below(3) > 0 {
            self.write(
                format!("hsync, block {}", self.cluster.om.blocks),
                hsync(&name, &open, 3, None),
            );
        }
        self.writers.push((name, *open));
    }

    fn commit(&mut self) {
        if let Some((name, open)) = self.writers.pop() {
            self.write(format!("commit {name:?}"), commit_key(&name, &open, 9));
        }
    }

    fn versions(&self) -> Vec<KeyInfo> {
        let om = &self.cluster.om;
        om.rows(&tables::VERSION).iter().map(|row| om.row(&tables::VERSION, row).unwrap()).collect()
    }

    fn remove_version(&mut self, key: &KeyInfo) {
        let version = (key.key_name.as_str(), crate::versions::id(key));
        self.write(format!("remove {version:?}"), remove(&[version], false));
    }

    fn change_versions(&mut self) {
        if self.bucket != Bucket::Versions {
            return;
        }
        let state = if self.random.below(4) == 0 { VERSIONS_SUSPENDED } else { VERSIONS_ON };
        self.write(format!("versioning {state}"), set_bucket(&[(VERSIONING, state)]));
        for key in self.versions().into_iter().chain(self.cluster.live().into_values()) {
            if self.random.below(3) == 0 {
                self.remove_version(&key);
            }
        }
    }

    fn delete_snapshot(&mut self) {
        let Some(name) = self.snapshot_name() else { return };
        assert_eq!(
            self.write(format!("delete snapshot {name}"), delete_snapshot(&name)).status(),
            Status::Ok
        );
        self.snapshots.remove(&name);
    }

    /// What a snapshot of the bucket has.
    fn with_files_closed(&self) -> Contents {
        let (bucket, mut contents) = (self.cluster.bucket(), self.cluster.live());
        for key in contents.values_mut() {
            let Some(client) = crate::key::hsync_client(key) else { continue };
            let open = tables::with_id(&bucket.row_of(key), client);
            if self.cluster.om.ns().has(bucket.layout.open_keys(), &open).unwrap() {
                key.metadata.retain(|pair| pair.key != crate::key::mark::HSYNC_CLIENT);
            }
        }
        contents
    }

    /// The path becomes what the snapshot has and nothing else changes, or nothing changes at all.
    fn restore_planned(&mut self) {
        let Some(snapshot) = self.snapshot_name() else { return };
        let (wanted, mut expected) = (self.snapshots[&snapshot].clone(), self.cluster.live());
        let path =
            self.pick(wanted.keys().cloned().collect()).filter(|_| self.random.below(2) == 0);
        let (path, deletes) = (path.unwrap_or_default(), self.random.below(3) > 0);
        let path = path.trim_end_matches('/');
        self.trail.push(format!("planned restore of {path:?} from {snapshot}, deletes: {deletes}"));
        if let Err(status) = self.cluster.restore_path(&snapshot, path, deletes) {
            assert!(matches!(status, Status::NotAFile | Status::FileAlreadyExists), "{status:?}");
            assert!(!deletes || path.contains('/'));
            return assert_eq!(self.cluster.live(), expected);
        }
        let is_inside =
            |name: &str| path.is_empty() || name == path || name.starts_with(&format!("{path}/"));
        expected.retain(|name, _| !deletes || !is_inside(name));
        let has_parents = self.cluster.bucket().layout.normalizes();
        for (name, key) in wanted {
            let is_parent = has_parents && name.ends_with('/') && path.starts_with(&name);
            if is_inside(&name) || is_parent && !expected.contains_key(&name) {
                expected.insert(name, key);
            }
        }
        let shown = |contents: Contents| {
            let show = |it: KeyInfo| (it.data_size, it.modification_time, local_ids(&it), it.acls);
            contents.into_iter().map(|(name, key)| (name, show(key))).collect::<Vec<_>>()
        };
        assert_eq!(shown(self.cluster.live()), shown(expected));
    }

    fn restore(&mut self) {
        let Some(snapshot) = self.snapshot_name() else { return };
        let wanted = self.snapshots[&snapshot].clone();
        let is_whole = self.random.below(3) == 0;
        let names = if is_whole {
            wanted.keys().cloned().collect()
        } else {
            Vec::from_iter(self.pick(wanted.keys().cloned().collect()))
        };
        self.trail.push(format!(
            "{}: restore {names:?} from {snapshot}, whole: {is_whole}",
            self.cluster.om.index + 1
        ));
        if is_whole {
            self.cluster
                .restore(&snapshot, &Vec::from_iter(self.cluster.live().into_keys()), true)
                .unwrap();
        }
        let restored = self.cluster.restore(&snapshot, &names, false);
        // A rename in a flat bucket can put a key below a file, or beside a marker of the same name.
        if self.bucket == Bucket::Paths || restored.is_err() && !is_whole {
            return;
        }
        restored.unwrap();
        let live = self.cluster.live();
        for name in &names {
            let (key, old) = (&live[name], &wanted[name]);
            assert_eq!(
                (key.data_size, local_ids(key), &key.acls),
                (old.data_size, local_ids(old), &old.acls),
                "{name}"
            );
        }
        assert!(!is_whole || live.len() == wanted.len());
    }

    /// The blocks of live keys and versions, and of the snapshots but one.
    fn needed_blocks(&self, except: &str) -> BTreeSet<i64> {
        let snapshots = self
            .snapshots
            .iter()
            .filter(|(name, _)| *name != except)
            .flat_map(|(_, it)| blocks_of(it));
        blocks_of(&self.cluster.live())
            .into_iter()
            .chain(self.versions().iter().flat_map(local_ids))
            .chain(snapshots)
            .collect()
    }

    fn check(&mut self) {
        for (name, expected) in &self.snapshots {
            assert_eq!(self.cluster.contents(name), *expected, "snapshot {name}");
        }
        let lost = &self.needed_blocks("") & &self.cluster.freed;
        assert!(lost.is_empty(), "blocks were freed early: {lost:?}");
        let readable = super::references::readable_blocks(&self.cluster, [""; 3]);
        assert_eq!(readable, self.needed_blocks(""), "the blocks that fsck verifies");
        if let Some((from, to)) = self.snapshot_name().zip(self.snapshot_name()) {
            let entries =
                diff::replayable(&self.cluster.diff(&from, &to), self.bucket == Bucket::Tree);
            let failed = replay(
                &self.snapshots[&from],
                &entries,
                &self.snapshots[&to],
                self.bucket == Bucket::Tree,
            );
            assert_eq!(failed, Ok(()), "diff of {from} and {to}: {entries:#?}");
        }
    }

    /// Once the services are done, a snapshot holds nothing that it cannot reach, and knows what it alone holds.
    fn check_sizes(&mut self) {
        self.service("settle", Cluster::settle);
        if !self.cluster.checkpoints.is_empty() {
            return;
        }
        for (name, contents) in &self.snapshots {
            let others = self.needed_blocks(name);
            let own = contents
                .values()
                .flat_map(crate::key::blocks)
                .map(|it| (crate::key::block_of(it).1, it.length));
            let own: BTreeMap<i64, u64> = own.filter(|(id, _)| !others.contains(id)).collect();
            assert_eq!(
                self.cluster.info(name).exclusive_size(),
                own.values().sum::<u64>(),
                "exclusive size of {name}: {own:?}"
            );
        }
        let om = &self.cluster.om;
        let open = [&tables::OPEN_KEY, &tables::OPEN_FILE]
            .map(|table| om.rows(table).into_iter().map(|row| om.row(table, &row).unwrap()));
        let mut known = &self.needed_blocks("") | &self.cluster.freed;
        known.extend(open.into_iter().flatten().flat_map(|key| local_ids(&key)));
        let leaked: Vec<_> = (1..=om.blocks).filter(|id| !known.contains(id)).collect();
        assert!(leaked.is_empty(), "blocks are not freed: {leaked:?}");
    }

    /// Everything is deleted: every block is freed, and no row and no account stays.
    fn empty(&mut self) {
        self.cluster.om.check_usage();
        while !self.writers.is_empty() {
            self.commit();
        }
        while !self.snapshots.is_empty() {
            self.delete_snapshot();
        }
        while let Some(name) = self.cluster.live().into_keys().next() {
            let name = if self.bucket == Bucket::Objects || self.bucket == Bucket::Versions {
                &name
            } else {
                name.trim_end_matches('/')
            };
            assert_eq!(
                self.write(format!("delete {name:?}"), delete_key(name, true)).status(),
                Status::Ok
            );
        }
        while let Some(key) =
            self.versions().into_iter().chain(self.cluster.live().into_values()).next()
        {
            self.remove_version(&key);
        }
        while self.cluster.count(tables::OPEN_KEY.slot) + self.cluster.count(tables::OPEN_FILE.slot)
            > 0
        {
            self.cluster.settle();
            self.cluster.om.expire_open_keys(u64::MAX);
        }
        self.cluster.settle();
        let cluster = &self.cluster;
        cluster.om.check_usage();
        assert_eq!(cluster.freed, (1..=cluster.om.blocks).collect());
        for (slot, table) in tables::ALL.iter().enumerate() {
            let is_about_keys = table.starts_with("snapshot")
                || table.starts_with("deleted")
                || crate::snapshots::View::covers(slot);
            assert!(!is_about_keys || cluster.count(slot) == 0, "rows stay in {table}");
        }
        assert!(cluster.checkpoints.is_empty());
        let bucket = cluster.om.bucket();
        assert_eq!(
            [
                bucket.used_bytes(),
                bucket.used_namespace(),
                bucket.snapshot_used_bytes(),
                bucket.snapshot_used_namespace()
            ],
            [0; 4]
        );
    }
}

/// No client sees the mark of an implicit directory, so a report need not mention that it changed.
fn unmarked(key: &KeyInfo) -> KeyInfo {
    let mut key = key.clone();
    crate::implicit_directories::unmark(&mut key.metadata);
    key
}

/// Carries out a report, entry by entry. Each needs its source, a free target and, in a tree, the target's directory.
fn replay(from: &Contents, entries: &[Entry], to: &Contents, is_tree: bool) -> Result<(), String> {
    let plain =
        |name: &String| if is_tree { name.trim_end_matches('/').to_owned() } else { name.clone() };
    // Without a key: it was created or modified, and so copied from the second snapshot.
    let mut state: BTreeMap<String, Option<&KeyInfo>> =
        from.iter().map(|(name, key)| (plain(name), Some(key))).collect();
    for entry @ Entry { kind, path, target } in entries {
        let mut taken = Vec::new();
        match kind {
            Kind::Create => taken.push((path.clone(), None)),
            _ if !state.contains_key(path) => return Err(format!("no source: {entry:?}")),
            Kind::Modify => _ = state.insert(path.clone(), None),
            Kind::Delete | Kind::Rename => {
                taken.extend(state.extract_if(.., |name, _| {
                    name == path || is_tree && name.starts_with(&format!("{path}/"))
                }));
            }
        }
        let Some(target) = target.as_ref().or((*kind == Kind::Create).then_some(path)) else {
            continue;
        };
        let lacks_parent = is_tree
            && target.rsplit_once('/').is_some_and(|(parent, _)| !state.contains_key(parent));
        if lacks_parent || state.contains_key(target) {
            return Err(format!("no place: {entry:?}"));
        }
        state.extend(
            taken.into_iter().map(|(name, key)| (format!("{target}{}", &name[path.len()..]), key)),
        );
    }
    for (name, key) in to {
        let found = state.remove(&plain(name)).ok_or(format!("{name} is missing"))?;
        if found.is_some_and(|found| !has_same_content(&unmarked(found), &unmarked(key))) {
            return Err(format!("{name} is outdated"));
        }
    }
    state.into_keys().next().map_or(Ok(()), |name| Err(format!("{name} is left")))
}

#[test]
fn every_snapshot_reads_as_it_was_made_and_every_block_is_freed_in_the_end() {
    let number = |name: &str| std::env::var(name).ok().and_then(|text| text.parse().ok());
    let first: u64 = number("OM_MODEL_SEED").unwrap_or(SEED);
    for seed in first..first + number("OM_MODEL_RUNS").unwrap_or(RUNS) {
        for bucket in [Bucket::Tree, Bucket::Objects, Bucket::Versions, Bucket::Paths] {
            let mut run = Run::new(bucket, seed);
            for step in 0..STEPS {
                run.step(step);
                run.check();
            }
            run.empty();
        }
    }
}
