//! The derived tables, compared with a scan.

use std::collections::{BTreeMap, BTreeSet};

use om_proto::extended::Extended;
use om_proto::ozone_obj::ObjectType;
use om_proto::usage::{BINS, ContainerQuery, PathKind, Response, Usage, UsageQuery, bin_of};
use ozone_db::{Batch, Range};

use super::rights::{Host, strict};
use super::*;
use crate::rows::{acl, key};
use crate::rules::{usage, versions};

const LAYOUTS: [BucketLayoutProto; 3] = [
    BucketLayoutProto::ObjectStore,
    BucketLayoutProto::Legacy,
    BucketLayoutProto::FileSystemOptimized,
];

/// What a scan of `/vol/buck` finds. The names of directories end in a slash.
#[derive(Default)]
struct Scan {
    files: BTreeMap<String, KeyInfo>,
    directories: BTreeSet<String>,
}

impl Om {
    /// `false` if there was nothing to do.
    pub(super) fn rebuild_step(&self, rows: usize) -> bool {
        let step = self.cache.rebuild_step(rows).unwrap();
        step.map(|batch| self.cache.store().write(batch, Durability::Memory).unwrap()).is_some()
    }

    fn settle_usage(&self) {
        self.flush();
        self.flush();
        while self.rebuild_step(7) {}
    }

    fn ask_usage(&self, user: &str, request: &Extended) -> Result<Response, Status> {
        let caller = Caller { user, principal: user, groups: &Host, ..self.caller() };
        usage::read(request, &self.ns(), &caller).map_err(|failure| failure.into_error().status)
    }

    fn usage_as(&self, user: &str, path: &str) -> Result<Usage, Status> {
        let mut query = UsageQuery::new(path);
        query.limit = 100;
        self.settle_usage();
        Ok(self.ask_usage(user, &Extended::Usage(query))?.usage.unwrap())
    }

    fn usage(&self, query: &UsageQuery) -> Usage {
        self.ask_usage(USER, &Extended::Usage(query.clone())).unwrap().usage.unwrap()
    }

    fn scan(&self) -> Scan {
        let (ns, mut scan) = (self.ns(), Scan::default());
        let bucket = ns.bucket("vol", "buck").unwrap();
        let mut pending =
            Vec::from_iter(bucket.layout.is_tree().then(|| (String::new(), bucket.id())));
        while let Some((path, id)) = pending.pop() {
            let below = String::from_utf8(bucket.rows_below(id)).unwrap();
            for (row, file) in ns.rows_with_prefix(&tables::FILE, &below).unwrap() {
                scan.files.insert(format!("{path}{}", &row[below.len()..]), file);
            }
            for (row, info) in ns.rows_with_prefix(&tables::DIRECTORY, &below).unwrap() {
                let name = format!("{path}{}/", &row[below.len()..]);
                scan.directories.insert(name.clone());
                pending.push((name, info.object_id));
            }
        }
        for (row, key) in ns.rows_with_prefix(&tables::KEY, "/vol/buck/").unwrap() {
            let name = &row["/vol/buck/".len()..];
            scan.directories.extend(name.match_indices('/').map(|(at, _)| name[..=at].to_owned()));
            if !row.ends_with('/') || key.data_size > 0 {
                scan.files.insert(name.to_owned(), key);
            }
        }
        scan
    }

    /// Every directory, every container and the row counts are what a scan finds.
    pub(super) fn check_usage(&self) {
        self.settle_usage();
        let scan = self.scan();
        for directory in scan.directories.iter().map(String::as_str).chain([""]) {
            self.check_directory(&scan, directory);
        }
        let noncurrent = self.ns().rows_with_prefix(&tables::VERSION, "/vol/buck/").unwrap();
        let noncurrent =
            noncurrent.iter().map(|(_, it)| (&it.key_name, Some(versions::id(it)), it));
        let mut expected = BTreeMap::<i64, BTreeSet<_>>::from([(1, BTreeSet::new())]);
        for (name, version, info) in
            scan.files.iter().map(|(name, it)| (name, None, it)).chain(noncurrent)
        {
            for id in key::blocks(info).map(|block| &block.block_id.container_block_id) {
                let entry = (name.clone(), version.map(str::to_owned), id.local_id);
                expected.entry(id.container_id).or_default().insert(entry);
            }
        }
        for (container, mut expected) in expected {
            let (mut query, mut listed) = (ContainerQuery::default(), BTreeSet::new());
            (query.container, query.limit) = (container, 3);
            loop {
                let request = Extended::ContainerKeys(query.clone());
                let page = self.ask_usage(USER, &request).unwrap().keys.unwrap();
                for it in &page.keys {
                    let entry = |id: &i64| (it.key.clone(), it.noncurrent_version.clone(), *id);
                    listed.extend(it.blocks.iter().map(entry));
                }
                query.start_after = page.next;
                if query.start_after.is_none() {
                    break;
                }
            }
            // An empty directory marker may have an unused block.
            for keys in [&mut listed, &mut expected] {
                keys.retain(|(name, ..)| scan.files.contains_key(name) || !name.ends_with('/'));
            }
            assert_eq!(listed, expected, "keys of container {container}");
        }
        for slot in crate::namespace::derived::SOURCES {
            let (store, mut rows) = (&**self.cache.store(), 0);
            let mut count = |_: &[u8], _: &[u8]| {
                rows += 1;
                std::ops::ControlFlow::Continue(())
            };
            store.visit(tables::ALL[slot], Range::ALL, &mut count).unwrap();
            assert_eq!(usage::row_count(store, slot).unwrap(), Some(rows), "{}", tables::ALL[slot]);
        }
    }

    fn check_directory(&self, scan: &Scan, directory: &str) {
        let files = |path: &str| -> Vec<_> {
            scan.files.iter().filter(|(name, _)| name.starts_with(path)).collect()
        };
        let bytes = |path: &str| files(path).iter().map(|(_, it)| it.data_size).sum::<u64>();
        let below = scan.directories.iter().filter_map(|name| name.strip_prefix(directory));
        let below: Vec<_> = below.filter(|rest| !rest.is_empty()).collect();
        let (mut distribution, mut replicated, mut direct) = (vec![0; BINS], 0, 0);
        let (mut children, mut query) =
            (Vec::new(), UsageQuery::new(&format!("/vol/buck/{directory}")));
        for (name, file) in files(directory) {
            distribution[bin_of(file.data_size)] += 1;
            replicated += key::replicated_size(file);
            let rest = &name[directory.len()..];
            if !rest.contains('/') {
                direct += file.data_size;
                children
                    .extend((!rest.is_empty()).then(|| (rest.to_owned(), true, file.data_size)));
            }
        }
        let usage = self.usage(&query);
        let totals = usage.totals;
        assert_eq!(
            [
                totals.bytes,
                totals.replicated_bytes,
                totals.files,
                totals.directories,
                usage.direct_bytes
            ],
            [
                bytes(directory),
                replicated,
                files(directory).len() as u64,
                below.len() as u64,
                direct
            ],
            "sums of {directory:?}"
        );
        assert_eq!(usage.distribution, distribution, "sizes in {directory:?}");
        for rest in below.iter().filter(|rest| rest.matches('/').count() == 1) {
            let size = bytes(&format!("{directory}{rest}"));
            children.push((rest.trim_end_matches('/').to_owned(), false, size));
        }
        children.sort();
        for with_files in [true, false] {
            (query.limit, query.files) = (2, with_files);
            let mut listed = Vec::new();
            loop {
                let page = self.usage(&query);
                let entries = page.children.iter();
                listed.extend(
                    entries
                        .map(|it| (it.name.clone(), it.kind() == PathKind::Key, it.totals.bytes)),
                );
                query.start_after = page.next;
                if query.start_after.is_none() {
                    break;
                }
            }
            listed.sort();
            children.retain(|(_, is_file, _)| with_files || !is_file);
            assert_eq!(listed, children, "children of {directory:?}");
        }
    }
}

fn filled(layout: BucketLayoutProto) -> Om {
    let mut om = Om::with_bucket(layout);
    for (name, size) in
        [("a/b/one", 1), ("a/b/two", 2000), ("a/three", 30), ("c/four", 5000), ("five", 5)]
    {
        om.put(name, size);
    }
    om
}

#[test]
fn sums_follow_overwrites_renames_and_deletes_and_children_come_largest_first() {
    for layout in LAYOUTS {
        let mut om = filled(layout);
        om.check_usage();
        let mut query = UsageQuery::new("/vol/buck");
        (query.limit, query.files, query.largest_first) = (2, true, true);
        let usage = om.usage(&query);
        assert_eq!((usage.totals.bytes, usage.totals.replicated_bytes), (7036, 21_108));
        assert_eq!(usage.children.iter().map(|it| &it.name).collect::<Vec<_>>(), ["c", "a"]);
        assert_eq!((&usage.distribution[..4], usage.next), (&[3, 1, 0, 1][..], None));
        om.put("a/b/two", 7);
        om.ok(rename_key("five", "c/five"));
        om.ok(delete_key("a/three", false));
        om.check_usage();
        assert_eq!(om.usage_as(USER, "/").unwrap().totals.bytes, 5013);
        assert_eq!(om.usage_as(USER, "/vol/buck/c/five").unwrap().kind(), PathKind::Key);
        assert_eq!(om.usage_as(USER, "/vol/buck/five"), Err(Status::KeyNotFound));
    }
}

#[test]
fn two_directories_change_places_in_one_flush_and_a_deleted_tree_leaves_at_once() {
    let mut om = filled(BucketLayoutProto::FileSystemOptimized);
    om.check_usage();
    om.ok(rename_key("a/b", "b"));
    om.ok(rename_key("a", "b/a"));
    om.check_usage();
    om.ok(delete_key("b", true));
    om.check_usage();
    assert_eq!(om.rows(&tables::FILE).len(), 5, "the files wait for their purge");
    assert_eq!(om.usage_as(USER, "/vol").unwrap().totals.bytes, 5005);
}

#[test]
fn a_flush_by_another_implementation_causes_a_rebuild_that_survives_writes_and_crashes() {
    for layout in LAYOUTS {
        let mut om = filled(layout);
        om.check_usage();
        om.log = Some(Vec::new());
        om.ok(delete_key("c/four", false));
        let foreign = om.cache.begin_flush().unwrap();
        om.cache.store().write(foreign.batch, Durability::Memory).unwrap();
        om.crash();
        let request = Extended::Usage(UsageQuery::new("/"));
        assert_eq!(om.ask_usage(USER, &request), Ok(Response::default()));
        let mut steps = 0;
        while om.rebuild_step(2) {
            steps += 1;
            // Before and behind the cursor.
            om.put(["a/0", "z/0"][steps % 2], steps as u64);
            om.crash();
            om.flush();
        }
        assert!(steps > 1);
        om.check_usage();
        let mut repair = Batch::default();
        usage::invalidate(&mut repair);
        om.cache.store().write(repair, Durability::Memory).unwrap();
        assert_eq!(om.ask_usage(USER, &request), Ok(Response::default()));
        om.check_usage();
    }
}

#[test]
fn a_write_that_was_reported_as_failed_and_is_repeated_counts_once() {
    let mut om = filled(BucketLayoutProto::ObjectStore);
    om.check_usage();
    om.put("new", 9);
    let mut flush = om.cache.begin_flush().unwrap();
    om.cache.derive(&mut flush).unwrap();
    om.cache.store().write(flush.batch, Durability::Memory).unwrap();
    om.check_usage();
}

#[test]
fn keys_below_the_deepest_prefix_count_above_it() {
    let mut om = Om::with_bucket(BucketLayoutProto::ObjectStore);
    om.put(&format!("{}key", "d/".repeat(20)), 10);
    om.put(&format!("{}/key", "x".repeat(1024)), 1);
    let usage = om.usage_as(USER, "/vol/buck").unwrap();
    assert_eq!((usage.totals.bytes, usage.totals.directories, usage.deep_keys), (11, 16, 2));
    let at = |depth| om.usage_as(USER, &format!("/vol/buck/{}", "d/".repeat(depth)));
    assert_eq!(at(16).unwrap().totals.bytes, 10);
    assert_eq!(at(17), Err(Status::NotSupportedOperation));
}

#[test]
fn a_user_learns_only_the_sizes_of_what_they_may_list() {
    let mut om = strict(BucketLayoutProto::FileSystemOptimized);
    om.put("d/key", 10);
    let root = om.usage_as("bob", "/").unwrap();
    assert_eq!((root.totals.bytes, root.children.len(), root.is_partial), (0, 0, true));
    assert_eq!(om.usage_as("bob", "/vol"), Err(Status::PermissionDenied));
    om.grant(ObjectType::Volume, "/vol", acl::of_user("bob"));
    let volume = om.usage_as("bob", "/vol").unwrap();
    assert_eq!(
        (volume.totals.bytes, volume.quota.unwrap().used_bytes, volume.is_partial),
        (0, 0, true)
    );
    for path in ["/vol/buck", "/vol/buck/d", "/vol/buck/d/key", "/vol/buck/missing"] {
        assert_eq!(om.usage_as("bob", path), Err(Status::PermissionDenied), "{path}");
    }
    om.grant(ObjectType::Bucket, "/vol/buck", acl::of_user("bob"));
    let root = om.usage_as("bob", "/").unwrap();
    assert_eq!((root.totals.bytes, root.is_partial), (10, false));
    let keys = Extended::ContainerKeys(ContainerQuery::default());
    assert_eq!(om.ask_usage("bob", &keys), Err(Status::PermissionDenied));
}
