//! Fills a bucket with keys by writing rows into the database of a stopped Ozone Manager: a hundred million in minutes.
//!
//! ```text
//! cargo bench -p benches --bench fill_bucket -- PATH/om.db VOLUME BUCKET KEYS [PREFIX]
//! ```
//! The bucket has the layout OBJECT_STORE and a single key, after which all others are made, with the names of
//! `ozone freon ommg`, or with a prefix the random ones of `ozone freon ockrw`.
//! Their blocks are said to be in its container, and do not exist. A copy of the database serves other members.

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use md5::{Digest, Md5};
use om_core::tables;
use om_proto::KeyInfo;
use ozone_db::{Batch, DbError, Durability, Range, Store, Visitor};
use ozone_db_rocks::{RocksSettings, RocksStore, write_rows};
use prost::Message;

/// Keys that share a file.
const KEYS_PER_FILE: u64 = 1_000_000;
/// What a transaction adds to an object's id.
const OBJECTS_PER_TRANSACTION: u64 = 256;

fn main() {
    let words: Vec<String> = std::env::args().skip(1).filter(|word| word != "--bench").collect();
    let [path, volume, bucket, keys, prefix @ ..] = &words[..] else {
        println!("fill_bucket: nothing to do without PATH/om.db VOLUME BUCKET KEYS");
        return;
    };
    let keys: u64 = keys.parse().expect("KEYS is a number");
    let begun = Instant::now();
    let settings = RocksSettings::default();
    let store = RocksStore::open(Path::new(path), &tables::ALL, &settings).expect("om.db opens");
    let model = only_key(&store, volume, bucket).expect("the bucket has one key");
    let next = AtomicU64::new(0);
    std::thread::scope(|threads| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            threads.spawn(|| {
                loop {
                    let first = next.fetch_add(KEYS_PER_FILE, Ordering::Relaxed);
                    if first >= keys {
                        return;
                    }
                    let numbers = first..keys.min(first + KEYS_PER_FILE);
                    let file = Path::new(path).with_extension(format!("rows-{first}"));
                    let rows = |visitor: Visitor<'_>| {
                        rows(&model, names(numbers, prefix.first()), visitor)
                    };
                    write_rows(&settings, &file, rows).expect("rows are written");
                    store.import_rows(tables::KEY.def.name, &file).expect("rows are taken in");
                    std::fs::remove_file(&file).expect("the file is there");
                }
            });
        }
    });
    let row = tables::bucket_key(volume, bucket);
    let mut info =
        tables::BUCKET.def.get(&store, &row).expect("it is readable").expect("it exists");
    *info.used_namespace.get_or_insert_default() += keys;
    *info.used_bytes.get_or_insert_default() += keys * model.data_size * 3;
    let mut batch = Batch::default();
    om_core::usage::invalidate(&mut batch);
    tables::BUCKET.def.put(&mut batch, &row, &info);
    store.write(batch, Durability::Synced).expect("the bucket is written");
    println!("{keys} keys in {:.0} s", begun.elapsed().as_secs_f64());
}

/// The key after which the others are made.
fn only_key(store: &RocksStore, volume: &str, bucket: &str) -> Option<KeyInfo> {
    let prefix = tables::flat_key(volume, bucket, "");
    let mut found = None;
    store
        .visit(tables::KEY.def.name, Range::from(&prefix), &mut |key, value| {
            if key.starts_with(&prefix) {
                found = KeyInfo::decode(value).ok();
            }
            ControlFlow::Break(())
        })
        .expect("keys are readable");
    found
}

/// The names of keys with their numbers, in order.
fn names(numbers: std::ops::Range<u64>, prefix: Option<&String>) -> Vec<(String, u64)> {
    let name = |number: u64| match prefix {
        Some(prefix) => {
            let digest = u128::from_be_bytes(Md5::digest(number.to_string()).into());
            format!("{prefix}/{:07x}", digest >> 100)
        }
        None => format!("{number:019}"),
    };
    let mut names: Vec<_> = numbers.map(|number| (name(number), number)).collect();
    names.sort_unstable();
    names.dedup_by(|one, other| one.0 == other.0);
    names
}

fn rows(model: &KeyInfo, names: Vec<(String, u64)>, visitor: Visitor<'_>) -> Result<(), DbError> {
    let mut key = model.clone();
    for (name, number) in names {
        key.key_name = name;
        key.object_id = model.object_id.map(|id| id + number * OBJECTS_PER_TRANSACTION);
        key.update_id = model.update_id.map(|id| id + number);
        key.creation_time = model.creation_time + number;
        key.modification_time = key.creation_time + number % 100;
        for block in key.key_location_list.iter_mut().flat_map(|list| &mut list.key_locations) {
            block.block_id.container_block_id.local_id = (number * 7) as i64;
        }
        let row = tables::flat_key(&key.volume_name, &key.bucket_name, &key.key_name);
        if visitor(&row, &key.encode_to_vec()).is_break() {
            break;
        }
    }
    Ok(())
}
