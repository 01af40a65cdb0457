//! Listings from servers whose pages hold what they like.

use std::collections::BTreeSet;

use om_proto::{
    BucketInfo, GetFileStatusResponse, InfoBucketResponse, KeyLocationList, ListBucketsResponse,
    ListStatusResponse, ListVolumeResponse, OzoneFileStatusProto,
};
use ozone_client::fs::OzoneFileSystem;
use ozone_client::key::listing::Query;
use ozone_client::volume::VolumeScope;

use super::*;

/// Rows that a server puts into a page at most.
const CUTS: [usize; 5] = [1, 2, 7, 100, 5000];

/// A namespace of one bucket, `vol/b`, and many volumes and buckets.
#[derive(Clone, Copy)]
struct Server {
    /// Rows of a page.
    cut: usize,
    /// Every page begins with the start, though clients have it.
    repeats: bool,
    /// Says whether there is more.
    reports_truncation: bool,
}

impl Server {
    fn page<'a>(&self, all: &'a [String], start: &str, wanted: usize) -> (Vec<&'a String>, bool) {
        let is_next = |name: &&String| name.as_str() > start || self.repeats && *name == start;
        let mut rest = all.iter().filter(is_next);
        let page = rest.by_ref().take(wanted.min(self.cut)).collect();
        (page, rest.next().is_some())
    }

    fn answer(&self, request: &OmRequest, names: &[String], tree: &[&str]) -> OmResponse {
        let kind = Type::try_from(request.cmd_type).unwrap();
        let mut answer = ok(kind);
        match kind {
            Type::ListKeysLight => {
                let list = request.list_keys_request.as_ref().unwrap();
                let start = list.start_key.clone().unwrap_or_default();
                let (page, more) = self.page(names, &start, list.count.unwrap() as usize);
                let info = |name: &String| BasicKeyInfo {
                    key_name: Some(name.clone()),
                    ..Default::default()
                };
                answer.list_keys_light_response = Some(Box::new(ListKeysLightResponse {
                    basic_key_info: page.into_iter().map(info).collect(),
                    is_truncated: self.reports_truncation.then_some(more),
                }));
            }
            Type::ListVolume => {
                let list = request.list_volume_request.as_ref().unwrap();
                let start = list.prev_key.clone().unwrap_or_default();
                let (page, _) = self.page(names, &start, list.max_keys.unwrap() as usize);
                let info =
                    |name: &String| VolumeInfo { volume: name.clone(), ..Default::default() };
                let volume_info = page.into_iter().map(info).collect();
                answer.list_volume_response = Some(Box::new(ListVolumeResponse { volume_info }));
            }
            Type::ListBuckets => {
                let list = request.list_buckets_request.as_ref().unwrap();
                let start = list.start_key.clone().unwrap_or_default();
                let (page, _) = self.page(names, &start, list.count.unwrap() as usize);
                let info =
                    |name: &String| BucketInfo { bucket_name: name.clone(), ..Default::default() };
                let bucket_info = page.into_iter().map(info).collect();
                answer.list_buckets_response = Some(Box::new(ListBucketsResponse { bucket_info }));
            }
            Type::ListStatusLight => {
                let mut list = request.list_status_request.clone().unwrap();
                list.num_entries = list.num_entries.min(self.cut as u64);
                let request = OmRequest { list_status_request: Some(list), ..request.clone() };
                return list_status(&request, tree);
            }
            Type::InfoVolume => return volume_answer("vol"),
            Type::InfoBucket => {
                let info = BucketInfo {
                    volume_name: "vol".to_owned(),
                    bucket_name: "b".to_owned(),
                    bucket_layout: Some(om_proto::BucketLayoutProto::FileSystemOptimized.into()),
                    ..Default::default()
                };
                answer.info_bucket_response =
                    Some(Box::new(InfoBucketResponse { bucket_info: Some(info) }));
            }
            Type::GetFileStatus => {
                let status =
                    OzoneFileStatusProto { is_directory: Some(true), ..Default::default() };
                answer.get_file_status_response = Some(Box::new(GetFileStatusResponse { status }));
            }
            other => panic!("{other:?}"),
        }
        answer
    }
}

fn servers() -> impl Iterator<Item = Server> {
    CUTS.into_iter().flat_map(|cut| {
        [(false, true), (false, false), (true, true), (true, false)]
            .map(|(repeats, reports_truncation)| Server { cut, repeats, reports_truncation })
    })
}

#[tokio::test]
async fn keys_volumes_and_buckets_are_all_listed_however_short_the_pages_are() {
    let names: Vec<String> = (0..250).map(|n| format!("name{n:03}")).collect();
    for server in servers() {
        let shown = format!("cut {}, repeats {}", server.cut, server.repeats);
        let all = names.clone();
        let (_, address) = om(move |request, _| Ok(server.answer(request, &all, &[]))).await;
        let client = client(&[&address]);

        let (mut keys, mut start) = (Vec::new(), None);
        loop {
            let (page, more) =
                client.list_keys(&bucket(), "", start.as_deref(), 100).await.unwrap();
            keys.extend(page.into_iter().map(|key| key.name));
            start = keys.last().cloned();
            if !more {
                break;
            }
        }
        assert_eq!(keys, names, "keys, {shown}, tells {}", server.reports_truncation);

        let scope = VolumeScope::Cluster;
        for (limit, expected) in [(usize::MAX, 250), (120, 120)] {
            let volumes = client.all_volumes(&scope, None, None, limit).await.unwrap();
            let found: Vec<String> = volumes.into_iter().map(|volume| volume.name).collect();
            assert_eq!(found, names[..expected], "volumes, {shown}");
            let buckets = client.all_buckets("v", None, None, limit, false).await.unwrap();
            let found: Vec<String> = buckets.into_iter().map(|bucket| bucket.name).collect();
            assert_eq!(found, names[..expected], "buckets, {shown}");
        }
    }
}

#[tokio::test]
async fn directories_are_listed_and_counted_whole_however_short_the_pages_are() {
    let mut tree: Vec<String> = (0..130).map(|n| format!("dir/f{n:03}")).collect();
    tree.extend((0..5).flat_map(|n| [format!("dir/sub{n}/"), format!("dir/sub{n}/inner")]));
    tree.push("dir/".to_owned());
    let expected: BTreeSet<String> = tree.iter().cloned().collect();
    for cut in CUTS {
        let server = Server { cut, repeats: true, reports_truncation: false };
        let tree = tree.clone();
        let (_, address) = om(move |request, _| {
            let tree: Vec<&str> = tree.iter().map(String::as_str).collect();
            Ok(server.answer(request, &[], &tree))
        })
        .await;
        let client = client(&[&address]);
        let layout = om_proto::BucketLayoutProto::FileSystemOptimized;
        let bucket = ozone_client::Bucket { layout, ..bucket() };
        let children = client.list_directory(&bucket, "dir").await.unwrap();
        assert_eq!(children.len(), 135, "{cut} a page");
        let (keys, more) = client.list_keys(&bucket, "", None, 1000).await.unwrap();
        let found: BTreeSet<String> = keys.into_iter().map(|key| key.name).collect();
        assert_eq!((found, more), (expected.clone(), false), "{cut} a page");

        let fs = OzoneFileSystem::rooted(&configuration(&[&address]), &OmAddress::Configured);
        let fs = fs.unwrap();
        assert_eq!(fs.list("/vol/b/dir").await.unwrap().len(), 135, "{cut} a page");
        let sum = fs.summary("/vol/b/dir").await.unwrap();
        assert_eq!((sum.files, sum.directories), (135, 6), "{cut} a page");
    }
}

#[tokio::test]
async fn an_answer_that_is_too_long_is_asked_for_in_smaller_pages() {
    // Three names of which two do not fit into one answer.
    let names: Vec<String> = ["a", "b", "c"].map(|name| name.repeat(60_000)).into();
    let all = names.clone();
    let server = Server { cut: 5000, repeats: false, reports_truncation: true };
    let (om, address) = om(move |request, _| Ok(server.answer(request, &all, &[]))).await;
    let mut conf = configuration(&[&address]);
    conf.set("ipc.maximum.response.length", "100000");
    let client = OzoneClient::new(&conf, &OmAddress::Configured).unwrap();
    let (mut keys, mut start) = (Vec::new(), None);
    loop {
        let (page, more) = client.list_keys(&bucket(), "", start.as_deref(), 8).await.unwrap();
        keys.extend(page.into_iter().map(|key| key.name));
        start = keys.last().cloned();
        if !more {
            break;
        }
    }
    assert!(keys == names, "{} keys", keys.len());
    assert!(om.calls.lock().len() < 15);
}

#[tokio::test]
async fn ids_of_directories_become_their_names() {
    // Id, full name.
    const TREE: [(u64, &str); 4] = [(11, "a"), (12, "a/b"), (13, "c"), (14, "a/b/d")];
    let (_, address) = om(|request, _| {
        if request.cmd_type == i32::from(Type::InfoBucket) {
            let info = BucketInfo { object_id: Some(10), ..Default::default() };
            let body = InfoBucketResponse { bucket_info: Some(info) };
            return Ok(OmResponse {
                info_bucket_response: Some(Box::new(body)),
                ..ok(Type::InfoBucket)
            });
        }
        let list = request.list_status_request.as_ref().unwrap();
        let inside = |name: &str| {
            let parent = name.rsplit_once('/').map_or("", |(parent, _)| parent);
            parent == list.key_args.key_name && name >= list.start_key.as_str()
        };
        let children = TREE.iter().filter(|(_, name)| inside(name)).take(1);
        let statuses = children.map(|(id, name)| OzoneFileStatusProto {
            key_info: Some(KeyInfo {
                key_name: (*name).to_owned(),
                object_id: Some(*id),
                key_location_list: Vec::<KeyLocationList>::new(),
                ..Default::default()
            }),
            is_directory: Some(true),
            ..Default::default()
        });
        let body = ListStatusResponse { statuses: statuses.collect() };
        Ok(OmResponse { list_status_response: Some(Box::new(body)), ..ok(Type::ListStatus) })
    })
    .await;
    let client = client(&[&address]);
    let names = client.directory_names("v", "b", &BTreeSet::from([10, 12, 13, 99]), 100).await;
    let mut names: Vec<(u64, String)> = names.unwrap().into_iter().collect();
    names.sort();
    let expected = [(10, ""), (12, "a/b"), (13, "c")].map(|(id, name)| (id, name.to_owned()));
    assert_eq!(names, expected);
}

/// The common prefixes below `t/`, and how many requests and rows they took from a server that, like Java's, knows
/// no delimiter.
async fn partitions(
    layout: om_proto::BucketLayoutProto,
    days: usize,
    files: usize,
) -> (Vec<String>, usize, usize) {
    let of_day = |day| (0..files).map(move |n| format!("t/{day:04}/{n:04}"));
    let names: Vec<String> = (0..days).flat_map(of_day).collect();
    let directories: Vec<String> = (0..days).map(|day| format!("t/{day:04}/")).collect();
    let (server, rows) =
        (Server { cut: 5000, repeats: false, reports_truncation: true }, Arc::new(Mutex::new(0)));
    let counted = Arc::clone(&rows);
    let (om, address) = om(move |request, _| {
        let tree = directories.iter().chain(&names).map(String::as_str).chain(["t/"]);
        let answer = server.answer(request, &names, &tree.collect::<Vec<_>>());
        let keys = answer.list_keys_light_response.iter().map(|page| page.basic_key_info.len());
        let children = answer.list_status_light_response.iter().map(|page| page.statuses.len());
        *counted.lock() += keys.chain(children).sum::<usize>();
        Ok(answer)
    })
    .await;
    let (client, bucket) = (client(&[&address]), ozone_client::Bucket { layout, ..bucket() });
    let page = client.object_listing(&bucket, Query::new("t/", "/", 1000)).await.unwrap();
    assert!(page.items.is_empty() && page.next_marker.is_none());
    let (requests, rows) = (om.calls.lock().len(), *rows.lock());
    (page.common_prefixes, requests, rows)
}

#[tokio::test]
async fn common_prefixes_of_a_tree_are_read_from_one_directory() {
    let layout = om_proto::BucketLayoutProto::FileSystemOptimized;
    let (prefixes, requests, rows) = partitions(layout, 1000, 2).await;
    assert_eq!((prefixes.len(), &*prefixes[999]), (1000, "t/0999/"));
    assert!(requests <= 3 && rows <= 1001, "{requests} requests, {rows} rows");
}

#[tokio::test]
async fn common_prefixes_of_a_flat_bucket_read_no_row_twice_and_skip_long_ones() {
    let layout = om_proto::BucketLayoutProto::ObjectStore;
    let (prefixes, requests, rows) = partitions(layout, 500, 4).await;
    assert_eq!(prefixes.len(), 500);
    assert!(requests <= 4 && rows <= 2000, "{requests} requests, {rows} rows");
    let (prefixes, requests, rows) = partitions(layout, 10, 2000).await;
    assert_eq!(prefixes.len(), 10);
    assert!(requests <= 11 && rows <= 1400, "{requests} requests, {rows} rows");
}
