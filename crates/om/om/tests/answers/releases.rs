//! What people do with the clients of older releases: requests with the fields that these send
//! (`OzoneManagerProtocolClientSideTranslatorPB` and `RpcClient` of their tags), and no others.

use hdds_proto::hdds::KeyValue;
use om_proto::ozone_obj::ObjectType;
use om_proto::*;

use crate::keys::{Open, opened};
use crate::requests::*;
use crate::transcript::Transcript;

/// A release, and how its requests differ from those of others.
#[derive(Clone, Copy)]
struct Release {
    name: &'static str,
    /// `ClientVersion`.
    version: u32,
    /// Up to 1.4, a client works out by itself which ACLs its user gets.
    brings_acls: bool,
    /// Since 2.0: the owner of a key, tags, light listings of folders, pages of uploads.
    names_owner: bool,
    /// Since 2.1, parts have an MD5.
    has_etags: bool,
}

const RELEASES: [Release; 5] = [
    Release { name: "1.2", version: 1, brings_acls: true, names_owner: false, has_etags: false },
    Release { name: "1.3", version: 3, brings_acls: true, names_owner: false, has_etags: false },
    Release { name: "1.4", version: 3, brings_acls: true, names_owner: false, has_etags: false },
    Release { name: "2.0", version: 3, brings_acls: false, names_owner: true, has_etags: false },
    Release { name: "2.1", version: 3, brings_acls: false, names_owner: true, has_etags: true },
];

/// Everything with every release.
pub async fn all(t: &mut Transcript) {
    t.area("releases");
    t.must("volume", create_volume(volume("releases"))).await;
    for release in RELEASES {
        let layouts = [
            None,
            Some(BucketLayoutProto::Legacy),
            Some(BucketLayoutProto::ObjectStore),
            Some(BucketLayoutProto::FileSystemOptimized),
        ];
        for layout in layouts {
            let layout_name = layout.map_or("default", |layout| layout.as_str_name());
            let layout_name = layout_name.to_lowercase().replace('_', "-");
            t.area(&format!("client {} {layout_name}", release.name));
            let bucket = format!("b{}-{}", release.name, layout_name);
            release.use_bucket(t, At("releases", &bucket), layout).await;
        }
    }
}

impl Release {
    /// What a client of this release sends; nothing that it does not know of.
    fn sent(self, request: OmRequest) -> OmRequest {
        OmRequest { version: Some(self.version), ..request }
    }

    fn acls(self) -> Vec<OzoneAclInfo> {
        let own = if self.brings_acls { &["u:root:80", "g:root:80"][..] } else { &[] };
        own.iter().map(|text| acl(text)).collect()
    }

    /// Arguments of something new.
    fn new_args(self, at: At<'_>, key: &str) -> KeyArgs {
        let owner_name = self.names_owner.then(|| "root".to_owned());
        KeyArgs { acls: self.acls(), owner_name, ..at.args(key) }
    }

    fn new_key(self, at: At<'_>, key: &str, size: u64) -> KeyArgs {
        KeyArgs {
            // 1.2 names its default replication, later ones leave it to the server.
            r#type: (self.version < 3).then_some(1),
            factor: (self.version < 3).then_some(1),
            data_size: (size > 0).then_some(size),
            is_multipart_key: Some(false),
            sort_datanodes: Some(false),
            ..self.new_args(at, key)
        }
    }

    /// Blocks as they are sent back: 1.2 with the old ports of their datanodes, which nobody reads.
    fn written(self, at: At<'_>, key: &str, open: &Open, size: u64) -> KeyArgs {
        let blocks = open.blocks.iter().map(|block| KeyLocation { length: size, ..block.clone() });
        KeyArgs {
            data_size: Some(size),
            key_locations: blocks.collect(),
            r#type: Some(1),
            factor: Some(1),
            ..at.args(key)
        }
    }

    async fn put(self, t: &mut Transcript, at: At<'_>, key: &str, size: u64) {
        let request = self.sent(create_key(self.new_key(at, key, size)));
        let open = opened(&t.ask(&format!("create {key}"), request).await);
        let args = self.written(at, key, &open, size);
        t.ask(&format!("commit {key}"), self.sent(commit(args, open.id))).await;
    }

    async fn use_bucket(self, t: &mut Transcript, at: At<'_>, layout: Option<BucketLayoutProto>) {
        let info = BucketInfo {
            acls: self.acls(),
            owner: (self.version >= 3).then(|| "root".to_owned()),
            creation_time: Some(0),
            modification_time: Some(0),
            object_id: Some(0),
            update_id: Some(0),
            used_bytes: Some(0),
            used_namespace: Some(0),
            ..bucket(at, layout)
        };
        t.ask("create bucket", self.sent(create_bucket(info))).await;
        t.ask("info bucket", self.sent(info_bucket(at))).await;
        self.put(t, at, "dir/one", 10).await;
        self.put(t, at, "two", 0).await;
        self.put(t, at, "two", 5).await;
        self.files(t, at).await;
        self.look(t, at).await;
        self.upload(t, at).await;
        self.change(t, at).await;
    }

    async fn files(self, t: &mut Transcript, at: At<'_>) {
        let mkdir = create_directory(self.new_args(at, "folder/sub"));
        t.ask("mkdir", self.sent(mkdir)).await;
        let args = KeyArgs {
            data_size: Some(0),
            r#type: Some(1),
            factor: Some(1),
            ..self.new_args(at, "folder/file")
        };
        let open = opened(&t.ask("create file", self.sent(create_file(args, true, true))).await);
        let args = self.written(at, "folder/file", &open, 7);
        t.ask("commit file", self.sent(commit(args, open.id))).await;
    }

    async fn look(self, t: &mut Transcript, at: At<'_>) {
        let args = |key: &str| KeyArgs {
            data_size: Some(0),
            sort_datanodes: Some(false),
            latest_version_location: Some(true),
            head_op: Some(false),
            ..at.args(key)
        };
        let status_args = |key: &str| KeyArgs {
            sort_datanodes: Some(false),
            latest_version_location: Some(true),
            ..at.args(key)
        };
        for key in ["dir/one", "two", "dir", "nothing"] {
            t.ask(&format!("lookup {key}"), self.sent(lookup(args(key)))).await;
            if self.version >= 3 {
                let force = Some(false);
                let args = KeyArgs { force_update_container_cache_from_scm: force, ..args(key) };
                let mut request = key_info(args);
                if let Some(body) = &mut request.get_key_info_request {
                    body.assume_s3_context = Some(false);
                }
                t.ask(&format!("key info {key}"), self.sent(request)).await;
            }
            t.ask(&format!("status {key}"), self.sent(status(status_args(key)))).await;
            t.ask(&format!("lookup file {key}"), self.sent(lookup_file(status_args(key)))).await;
        }
        for (start, prefix) in [(None, ""), (Some("dir/one"), ""), (None, "t")] {
            // An empty start is left out.
            for light in [false, true] {
                let mut request = list_keys(light, at, "", prefix, 1000);
                if let Some(body) = &mut request.list_keys_request {
                    body.start_key = start.map(str::to_owned);
                }
                let name = format!("list keys {start:?} {prefix:?} {light}");
                t.ask(&name, self.sent(request)).await;
            }
        }
        for folder in ["", "dir", "folder"] {
            for light in [false, true].into_iter().filter(|light| !light || self.names_owner) {
                let mut request = list_status(light, status_args(folder), false, "", 1024, false);
                if let Some(body) = &mut request.list_status_request {
                    body.allow_partial_prefix = None;
                }
                t.ask(&format!("list status {folder:?} {light}"), self.sent(request)).await;
            }
        }
    }

    async fn upload(self, t: &mut Transcript, at: At<'_>) {
        let args = KeyArgs { r#type: Some(1), factor: Some(1), ..self.new_args(at, "big") };
        let answer = t.ask("initiate", self.sent(initiate(args))).await;
        let id = answer.initiate_multi_part_upload_response.map(|r| r.multipart_upload_id);
        let id = id.unwrap_or_default();
        let mut parts = Vec::new();
        for (number, size) in [(1, 5 << 20), (2, 9)] {
            let args = KeyArgs {
                is_multipart_key: Some(true),
                multipart_upload_id: Some(id.clone()),
                multipart_number: Some(number),
                ..self.new_key(at, "big", size)
            };
            let mut open = opened(&t.ask("open part", self.sent(create_key(args))).await);
            let answer = t.ask("allocate", self.sent(allocate(at.args("big"), open.id))).await;
            let block = answer.allocate_block_response.and_then(|r| r.key_location);
            open.blocks.extend(block.map(|block| KeyLocation { pipeline: None, ..block }));
            let md5 = pair("ETag", "0cc175b9c0f1b6a831c399e269772661");
            let args = KeyArgs {
                is_multipart_key: Some(true),
                multipart_upload_id: Some(id.clone()),
                multipart_number: Some(number),
                metadata: if self.has_etags { vec![md5] } else { Vec::<KeyValue>::new() },
                r#type: None,
                factor: None,
                ..self.written(at, "big", &open, size)
            };
            let answer = t.ask("commit part", self.sent(commit_part(args, open.id))).await;
            let answer = answer.commit_multi_part_upload_response.unwrap_or_default();
            parts.push((number, answer.part_name.clone().unwrap_or_default(), answer.e_tag));
        }
        let mut request = list_uploads(at, "", ("", ""), 0);
        if let Some(body) =
            request.list_multipart_uploads_request.as_mut().filter(|_| !self.names_owner)
        {
            (body.key_marker, body.upload_id_marker) = (None, None);
            (body.max_uploads, body.with_pagination) = (None, None);
        }
        t.ask("list uploads", self.sent(request)).await;
        t.ask("list parts", self.sent(list_parts(at, "big", &id, 0, 1000))).await;
        let named: Vec<_> = parts
            .iter()
            .map(|(number, name, etag)| {
                let etag = etag.as_deref().filter(|_| self.has_etags);
                (*number, name.as_str(), etag)
            })
            .collect();
        let args = KeyArgs { multipart_upload_id: Some(id), ..self.new_args(at, "big") };
        t.ask("complete", self.sent(complete(args, &named))).await;
        t.ask("lookup big", self.sent(lookup(at.args("big")))).await;
    }

    async fn change(self, t: &mut Transcript, at: At<'_>) {
        t.ask("rename", self.sent(rename(at.args("two"), "three"))).await;
        t.ask("rename batch", self.sent(rename_keys(at, &[("three", "four")]))).await;
        let key = object(ObjectType::Key, &format!("/{}/{}/four", at.0, at.1));
        t.ask("add acl", self.sent(add_acl(key.clone(), "u:bob:01"))).await;
        t.ask("get acl", self.sent(get_acl(key))).await;
        for name in ["dir/one", "nothing"] {
            let args = KeyArgs { recursive: Some(false), ..at.args(name) };
            t.ask(&format!("delete {name}"), self.sent(delete_key(args))).await;
        }
        t.ask("delete batch", self.sent(delete_keys(at, &["big", "nothing"]))).await;
        let args = KeyArgs { recursive: Some(true), ..at.args("folder") };
        t.ask("delete folder", self.sent(delete_key(args))).await;
        t.ask("bucket at last", self.sent(info_bucket(at))).await;
        t.ask("delete bucket", self.sent(delete_bucket(at))).await;
    }
}
