//! What requests read, counted in rows: no request costs more because the namespace is large, or was.

use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow};
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use ozone_db::{Batch, Edit, Range, Store};
use parking_lot::Mutex;

use super::*;

const KEYS: usize = 400;

/// A store that keeps a mark of every row that was removed, as a database does until it is compacted,
/// and counts the rows and marks that scans step over and the rows that are looked up.
#[derive(Default)]
struct Counting {
    tables: Mutex<BTreeMap<&'static str, BTreeMap<Bytes, Option<Bytes>>>>,
    stepped: AtomicUsize,
    looked_up: AtomicUsize,
}

impl Counting {
    /// Steps and look-ups since the last call.
    fn take(&self) -> (usize, usize) {
        let take = |count: &AtomicUsize| count.swap(0, Ordering::Relaxed);
        (take(&self.stepped), take(&self.looked_up))
    }
}

impl Store for Counting {
    fn get(&self, table: &'static str, key: &[u8]) -> Result<Option<Bytes>, DbError> {
        self.looked_up.fetch_add(1, Ordering::Relaxed);
        Ok(self.tables.lock().get(table).and_then(|rows| rows.get(key)).cloned().flatten())
    }

    fn visit(
        &self,
        table: &'static str,
        range: Range<'_>,
        visitor: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), DbError> {
        // A copy: the visitor may look up rows.
        let Some(rows) = self.tables.lock().get(table).cloned() else { return Ok(()) };
        if let (Bound::Included(from), Bound::Excluded(to)) = (range.from, range.to)
            && from >= to
        {
            return Ok(());
        }
        for (key, value) in rows.range::<[u8], _>((range.from, range.to)) {
            self.stepped.fetch_add(1, Ordering::Relaxed);
            if let Some(value) = value
                && visitor(key, value).is_break()
            {
                break;
            }
        }
        Ok(())
    }

    fn write(&self, batch: Batch, _: Durability) -> Result<(), DbError> {
        let mut tables = self.tables.lock();
        for edit in batch.edits {
            match edit {
                Edit::Put { table, key, value } => {
                    tables.entry(table).or_default().insert(key, Some(value));
                }
                Edit::Delete { table, key } => {
                    tables.entry(table).or_default().insert(key, None);
                }
                Edit::DeleteRange { table, from, to } => {
                    let rows = tables.entry(table).or_default();
                    rows.range_mut(from..to).for_each(|(_, value)| *value = None);
                }
            }
        }
        Ok(())
    }

    fn flush(&self) -> Result<(), DbError> {
        Ok(())
    }

    fn checkpoint(&self, target: &Path) -> Result<(), DbError> {
        MemoryStore::default().checkpoint(target)
    }

    fn estimated_rows(&self, table: &'static str) -> Result<u64, DbError> {
        // As RocksDB's after many overwrites.
        Ok(if table == tables::BUCKET.def.name { 115 } else { 0 })
    }
}

/// An OM over such a store, with a bucket of this layout and [`KEYS`] keys in the folder `d`.
fn om(layout: BucketLayoutProto) -> (Arc<Counting>, Om) {
    let store = Arc::new(Counting::default());
    let mut om = Om { cache: TableCache::new(store.clone()), ..Om::new() };
    om.ok(create_volume("vol"));
    om.ok(create_bucket("vol", "buck", layout));
    for n in 0..KEYS {
        om.put(&name(n), 0);
    }
    settle(&om);
    (store, om)
}

fn name(n: usize) -> String {
    format!("d/k{n:05}")
}

/// Everything is in the store, and nothing of it in memory.
fn settle(om: &Om) {
    om.flush();
    om.flush();
    om.cache.apply(Applied { term: 1, index: om.index }, Vec::new());
    om.flush();
}

fn delete_all(om: &mut Om) {
    om.ok(delete_keys());
    settle(om);
}

fn delete_keys() -> OmRequest {
    let keys = (0..KEYS).map(name).collect();
    let args = DeleteKeyArgs { volume_name: "vol".into(), bucket_name: "buck".into(), keys };
    OmRequest {
        delete_keys_request: Some(Box::new(DeleteKeysRequest {
            delete_keys: Some(args),
            ..Default::default()
        })),
        ..kind(Type::DeleteKeys)
    }
}

/// What apply reads of a request that was prepared, and its reply.
fn applying(store: &Counting, om: &mut Om, mut request: OmRequest) -> ((usize, usize), OmResponse) {
    prepare(&mut request, &om.ns(), &om.caller()).unwrap();
    store.take();
    om.index += 1;
    let at = At { term: 1, index: om.index };
    let Outcome { reply, changes, .. } = apply(Box::new(request), at, om.ns()).unwrap();
    om.cache.apply(Applied { term: 1, index: om.index }, changes);
    (store.take(), *reply)
}

fn delete_bucket() -> OmRequest {
    let delete = DeleteBucketRequest { volume_name: "vol".into(), bucket_name: "buck".into() };
    OmRequest { delete_bucket_request: Some(Box::new(delete)), ..kind(Type::DeleteBucket) }
}

#[test]
fn apply_does_not_go_over_what_was_removed_from_a_bucket_or_a_folder() {
    for layout in [BucketLayoutProto::ObjectStore, BucketLayoutProto::FileSystemOptimized] {
        let (store, mut om) = om(layout);
        delete_all(&mut om);
        if layout == BucketLayoutProto::FileSystemOptimized {
            let ((stepped, _), reply) = applying(&store, &mut om, delete_key("d", false));
            assert_eq!((stepped, reply.status()), (0, Status::Ok));
            settle(&om);
        }
        let ((stepped, _), reply) = applying(&store, &mut om, delete_bucket());
        assert_eq!((stepped, reply.status()), (0, Status::Ok), "{layout:?}");
    }
}

#[test]
fn a_key_that_comes_between_the_look_and_apply_keeps_its_bucket() {
    let (_, mut om) = om(BucketLayoutProto::ObjectStore);
    delete_all(&mut om);
    let mut request = delete_bucket();
    prepare(&mut request, &om.ns(), &om.caller()).unwrap();
    om.put("late", 0);
    om.index += 1;
    let at = At { term: 1, index: om.index };
    let Outcome { reply, .. } = apply(Box::new(request), at, om.ns()).unwrap();
    assert_eq!(reply.status(), Status::BucketNotEmpty);
}

#[test]
fn a_page_reads_as_many_rows_as_it_shows() {
    const PAGE: usize = 10;
    for layout in [
        BucketLayoutProto::ObjectStore,
        BucketLayoutProto::Legacy,
        BucketLayoutProto::FileSystemOptimized,
    ] {
        let (store, om) = om(layout);
        for start in [String::new(), name(KEYS / 2)] {
            let status = OmRequest {
                list_status_request: Some(Box::new(ListStatusRequest {
                    key_args: args("d"),
                    start_key: start.clone(),
                    num_entries: PAGE as u64,
                    ..Default::default()
                })),
                ..kind(Type::ListStatus)
            };
            store.take();
            assert_eq!(om.read(status).status(), Status::Ok);
            let (stepped, looked_up) = store.take();
            assert!(stepped <= PAGE + 2 && looked_up <= 8, "{layout:?}: {stepped}, {looked_up}");
            if layout != BucketLayoutProto::FileSystemOptimized {
                // The same page in both forms.
                assert_eq!(om.list(&start, "d/", PAGE as i32).0.len(), PAGE);
                let (stepped, looked_up) = store.take();
                assert!(stepped <= 2 * (PAGE + 1) && looked_up <= 8, "{layout:?}: {stepped}");
            }
        }
    }
}

#[test]
fn a_file_below_known_folders_is_found_by_its_own_row() {
    let (store, om) = om(BucketLayoutProto::FileSystemOptimized);
    om.info(&name(0));
    // The first time it may be a folder, too.
    for looked_up in [2, 1] {
        for n in 1..KEYS {
            store.take();
            assert_eq!(om.info(&name(n)).status(), Status::Ok);
            assert_eq!(store.take(), (0, looked_up));
        }
    }
}

#[test]
fn apply_finds_the_keys_of_a_batch_in_memory_as_they_are_by_then() {
    for layout in [BucketLayoutProto::ObjectStore, BucketLayoutProto::FileSystemOptimized] {
        let (store, mut om) = om(layout);
        let ((stepped, looked_up), reply) = applying(&store, &mut om, delete_keys());
        assert_eq!((stepped, looked_up, reply.status()), (0, 0, Status::Ok), "{layout:?}");

        let (_, mut om) = self::om(layout);
        let mut request = delete_keys();
        prepare(&mut request, &om.ns(), &om.caller()).unwrap();
        // Between the look and apply one key goes and another one changes, and all is flushed.
        om.ok(delete_key(&name(0), false));
        om.put(&name(1), 10);
        settle(&om);
        om.index += 1;
        let at = At { term: 1, index: om.index };
        let Outcome { reply, changes, .. } = apply(Box::new(request), at, om.ns()).unwrap();
        om.cache.apply(Applied { term: 1, index: om.index }, changes);
        assert_eq!(reply.status(), Status::PartialDelete);
        let left = reply.delete_keys_response.unwrap().un_deleted_keys.unwrap().keys;
        assert_eq!(left, [name(0)]);
        let retired = om.rows(&tables::DELETED);
        assert_eq!(retired.len(), 1, "{retired:?}");
        assert_eq!(om.bucket().used_bytes, Some(0));
    }
}

#[test]
fn deleting_the_versions_of_a_key_newest_first_costs_the_same_for_each() {
    use super::versions::{mark, put, remove, set_bucket};
    for has_markers in [false, true] {
        let (store, mut om) = om(BucketLayoutProto::ObjectStore);
        om.ok(set_bucket(&[(om_proto::s3::VERSIONING, om_proto::s3::VERSIONS_ON)]));
        let write =
            |n| if has_markers && n % 2 == 1 { mark(&mut om, "a") } else { put(&mut om, "a", 5) };
        let ids: Vec<String> = (0..KEYS).map(write).collect();
        let versions: Vec<_> = ids.iter().rev().map(|id| ("a", id.as_str())).collect();
        for page in versions.chunks(KEYS / 2) {
            settle(&om);
            let ((stepped, looked_up), _) = applying(&store, &mut om, remove(page, false));
            assert!(stepped + looked_up < 10 * page.len(), "{stepped} + {looked_up}");
        }
        assert!(om.rows(&tables::VERSION).is_empty());
    }
}

#[test]
fn deleting_stacked_versions_and_markers_one_by_one_costs_the_same_for_each() {
    use super::versions::{mark, put, remove, set_bucket};
    const COUNT: usize = 120;
    // Which of them are delete markers: none, all, every other one, and runs of ten.
    let stacks: [fn(usize) -> bool; 4] = [|_| false, |_| true, |n| n % 2 == 1, |n| n % 20 >= 10];
    for (stack, is_marker) in stacks.into_iter().enumerate() {
        let (store, mut om) = om(BucketLayoutProto::ObjectStore);
        om.ok(set_bucket(&[(om_proto::s3::VERSIONING, om_proto::s3::VERSIONS_ON)]));
        let write = |n| if is_marker(n) { mark(&mut om, "a") } else { put(&mut om, "a", 5) };
        let ids: Vec<String> = (0..COUNT).map(write).collect();
        let mut rows = 0;
        for id in ids.iter().rev() {
            settle(&om);
            store.take();
            om.ok(remove(&[("a", id)], false));
            om.info("a");
            let (stepped, looked_up) = store.take();
            rows += stepped + looked_up;
        }
        assert!(rows < 16 * COUNT, "stack {stack}: {rows} rows");
        assert!(om.rows(&tables::VERSION).is_empty());
    }
}

#[test]
fn the_limit_on_buckets_counts_them_where_the_estimate_is_too_high() {
    let (_, mut om) = om(BucketLayoutProto::ObjectStore);
    om.rules.buckets_max = 2;
    om.ok(create_bucket("vol", "second", BucketLayoutProto::ObjectStore));
    let third = create_bucket("vol", "third", BucketLayoutProto::ObjectStore);
    assert_eq!(om.rejected(third).0, Status::TooManyBuckets);
}

#[test]
fn a_snapshot_steps_over_the_keys_that_were_created_after_it_only_once() {
    for layout in [BucketLayoutProto::ObjectStore, BucketLayoutProto::FileSystemOptimized] {
        let store = Arc::new(Counting::default());
        let mut om = Om { cache: TableCache::new(store.clone()), ..Om::new() };
        om.ok(create_volume("vol"));
        om.ok(create_bucket("vol", "buck", layout));
        let mut cluster = snapshots::cluster::Cluster::of(om);
        cluster.om.put(&name(KEYS), 0);
        cluster.snapshot("one");
        let expected = cluster.live();
        (0..2 * KEYS).for_each(|n| drop(cluster.om.put(&name(n), 0)));
        cluster.snapshot("two");
        settle(&cluster.om);
        assert_eq!(cluster.contents("one"), expected);
        store.take();
        assert_eq!(cluster.contents("one"), expected);
        let (stepped, _) = store.take();
        assert!(stepped < 20, "{stepped}");
        let (ns, mut rows) = (cluster.om.ns(), 0);
        let two = crate::namespace::history::View::History(crate::rules::snapshots::epoch_of(
            &cluster.info("two"),
        ));
        let bucket = cluster.bucket();
        let mut count = |_: &[u8], _: &[u8]| {
            rows += 1;
            ControlFlow::Continue(())
        };
        ns.with_view(two)
            .scan_prefix(bucket.layout.keys().slot, &bucket.rows(), None, &mut count)
            .unwrap();
        assert_eq!(rows, 2 * KEYS);
    }
}

#[test]
fn restoring_one_changed_key_reads_the_same_rows_among_ten_times_the_keys() {
    for layout in [BucketLayoutProto::ObjectStore, BucketLayoutProto::FileSystemOptimized] {
        let [few, many] = [KEYS, 10 * KEYS].map(|keys| {
            let (store, mut om) = om(layout);
            (KEYS..keys).for_each(|n| drop(om.put(&name(n), 0)));
            let mut cluster = super::snapshots::cluster::Cluster::of(om);
            cluster.snapshot("one");
            ["", "d", &name(7)].map(|path| {
                cluster.om.put(&name(7), 1);
                settle(&cluster.om);
                cluster.crash();
                store.take();
                assert_eq!(cluster.restore_path("one", path, true), Ok(1));
                store.take()
            })
        });
        assert_eq!(few, many, "{layout:?}");
        assert!(few.iter().all(|(stepped, looked_up)| stepped + looked_up < 100), "{few:?}");
    }
}

#[test]
fn apply_looks_up_no_key_or_directory_after_a_prepare_or_a_prefetch() {
    use om_proto::inode::{Action, Delete, Rename};

    use super::inodes::{change, create_leased};

    let rename = Rename { to: "other/new".into(), ..Rename::default() };
    let of_trees = [
        create_leased("dir/new"),
        create_leased("dir/old"),
        change("dir/old", Action::Rename(rename)),
        change("dir/old", Action::Delete(Delete { is_recursive: false })),
    ];
    let of_keys = [
        create_key("dir/new", 0),
        create_key("dir/old", 0),
        rename_key("dir/old", "other/new"),
        delete_key("dir/old", false),
    ];
    let (tree, flat) = (BucketLayoutProto::FileSystemOptimized, BucketLayoutProto::ObjectStore);
    let cases = of_trees.iter().chain(&of_keys).map(|request| (tree, request));
    for (layout, request) in cases.chain(of_keys.iter().map(|request| (flat, request))) {
        for is_follower in [false, true] {
            let store = Arc::new(Counting::default());
            let mut om = Om { cache: TableCache::new(store.clone()), ..Om::new() };
            om.rules.hsync = true;
            om.ok(create_volume("vol"));
            om.ok(create_bucket("vol", "buck", layout));
            om.put("dir/old", 1);
            om.put("other/old", 1);
            om.flush();
            om.cache = TableCache::new(store.clone());
            let mut entry = om.prepared(request.clone());
            if is_follower {
                om.cache = TableCache::new(store.clone());
                prefetch(&entry, &om.ns());
            }
            provide(&mut entry, vec![om.block()]);
            store.take();
            assert_eq!(om.append(entry).status(), Status::Ok);
            // A deletion checks that its row in the small table of deleted keys is free.
            let is_deletion = [&of_trees[3], &of_keys[3]].contains(&request);
            let found = store.take().1;
            assert!(found <= is_deletion.into(), "{found}: {layout:?}, {is_follower}, {request:?}");
        }
    }
}
