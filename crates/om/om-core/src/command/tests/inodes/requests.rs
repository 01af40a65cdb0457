//! Alice's files in a bucket that enforces modes, and every request about them.

use hdds_proto::hdds::KeyValue;
use om_proto::inode::{Delete, Diff, Names, SetXattr, Xattr};
use om_proto::ozone_obj::{ObjectType, StoreType};
use om_proto::usage::{ContainerQuery, UsageQuery};

use super::super::snapshots::cluster::{create_snapshot, delete_snapshot, restore};
use super::*;
use crate::command::snapshot::{diff, inside};
use crate::namespace::history::View;

/// The directory `home` has `file`, the leased file `log`, the open key `open` and the upload `big`. Ozone's ACLs allow Bob everything.
pub struct Home {
    pub om: Om,
    log: u64,
    open: CreateKeyResponse,
    upload: String,
    part_commit: OmRequest,
}

pub fn pair(key: &str, value: &str) -> KeyValue {
    KeyValue { key: key.into(), value: Some(value.into()) }
}

pub fn set_xattr(path: &str) -> OmRequest {
    let xattr = Some(Xattr { name: "user.a".into(), value: None });
    change(path, Action::SetXattr(SetXattr { xattr, may_create: true, may_replace: true }))
}

fn key_object(name: &str) -> OzoneObj {
    OzoneObj {
        res_type: ObjectType::Key.into(),
        store_type: StoreType::Ozone.into(),
        path: format!("/vol/buck/{name}"),
    }
}

fn some(text: &str) -> Option<String> {
    Some(text.to_owned())
}

impl Om {
    /// Passes a request to its handler, as the server does.
    pub(super) fn serve(&mut self, user: &str, request: OmRequest) -> OmResponse {
        if !Extended::from_request(&request).map_or(is_read(&request), |it| it.is_read()) {
            return self.write_as(user, &Host, request);
        }
        self.derive();
        let mut reply = reply_to(&request);
        let caller = Caller { user, principal: user, groups: &Host, ..self.caller() };
        self.serve_read(&caller, request).unwrap_or_else(|failure| {
            set_error(&mut reply, failure.into_error());
            *reply
        })
    }

    fn serve_read(&self, caller: &Caller<'_>, request: OmRequest) -> Result<OmResponse, Failure> {
        let ns = &self.ns();
        match Extended::from_request(&request) {
            Some(Extended::ReadInode(it)) => drop(crate::command::inode::read(&it, ns, caller)?),
            Some(it) => drop(crate::usage::read(&it, ns, caller)?),
            None if request.cmd_type() == Type::SnapshotDiff => {
                drop(diff::pair(("vol", "buck"), ("one", "one"), ns, caller)?)
            }
            None if inside::is_inside(&request) => {
                let inside = inside::enter(&request, ns, caller)?.unwrap();
                let view = ns.with_view(View::History(inside.snapshot.epoch()));
                if let Some(Answer::Message { reply, .. }) = read(&inside.request, &view, caller) {
                    return Ok(*reply);
                }
            }
            None => return Ok(self.read_as(caller, request)),
        }
        Ok(*reply_to(&request))
    }

    pub(super) fn served(&mut self, user: &str, request: OmRequest) -> OmResponse {
        let reply = self.serve(user, request);
        assert_eq!(reply.status(), Status::Ok, "{:?}: {}", reply.cmd_type(), reply.message());
        reply
    }
}

impl Home {
    pub fn new(has_acls: bool, [directory_mode, file_mode]: [u32; 2]) -> Self {
        let mut om = strict(TREE);
        (om.rules.acls_enforced, om.rules.hsync, om.rules.s3_volume) =
            (has_acls, true, "vol".into());
        om.rules.snapshot_rename_allowed = true;
        om.put("plain/file", 1);
        om.ok(change("", Action::Enforce(true)));
        om.ok(change("", Action::SetMode(0o1777)));
        let mut send = |request| om.served("alice", request);
        send(mkdirs("home", directory_mode));
        let [file, other, open] = ["home/file", "home/other", "home/open"]
            .map(|name| *send(create_key(name, 5)).create_key_response.unwrap());
        send(commit_key("home/file", &file, 5));
        send(commit_key("home/other", &other, 5));
        let log = send(create_leased("home/log")).create_file_response.unwrap().id();
        for name in ["home/file", "home/log"] {
            send(change(name, Action::SetMode(file_mode)));
        }
        let upload = send(initiate("home/big"))
            .initiate_multi_part_upload_response
            .unwrap()
            .multipart_upload_id;
        multipart::put_part(&mut om, "home/big", &upload, 1, 5);
        let opening = multipart::open_part("home/big", &upload, 2, 0);
        let key_args = opening.create_key_request.as_ref().unwrap().key_args.clone();
        let id = om.served("alice", opening).create_key_response.unwrap().id();
        let part_commit = request!(CommitMultiPartUpload, commit_multi_part_upload_request, key_args: key_args, client_id: id);
        for user in ["alice", "bob"] {
            om.grant(ObjectType::Volume, "/vol", crate::rows::acl::of_user(user));
            om.grant(ObjectType::Bucket, "/vol/buck", crate::rows::acl::of_user(user));
        }
        for name in ["home", "home/file", "home/log"] {
            om.grant(
                ObjectType::Key,
                &format!("/vol/buck/{name}"),
                crate::rows::acl::of_user("bob"),
            );
        }
        om.served("alice", {
            let mut link = buckets::link("link", "buck");
            link.create_bucket_request.as_mut().unwrap().bucket_info.acls =
                vec![crate::rows::acl::of_user("bob")];
            link
        });
        om.ok(create_snapshot("one"));
        Self { om, log, open, upload, part_commit }
    }

    /// The requests that continue or end Alice's writes.
    pub fn continuations(&self) -> Vec<OmRequest> {
        vec![
            allocate("home/open", self.open.id()),
            commit_key("home/open", &self.open, 5),
            keys::hsync("home/open", &self.open, 5, None),
            allocate("home/log", self.log),
            commit("home/log", self.log, 0, Vec::new()),
            multipart::open_part("home/big", &self.upload, 1, 5),
            self.part_commit.clone(),
            multipart::complete("home/big", &self.upload, &[(1, "etag1")]),
            multipart::abort("home/big", &self.upload),
        ]
    }

    /// The requests that name something in `home` by its id.
    pub fn lookups_by_id(&self) -> Vec<OmRequest> {
        vec![
            query("", Question::Locate(self.om.entry("home/file").id)),
            request!(ListMultiPartUploadParts, list_multipart_upload_parts_request, volume: "vol".into(), bucket: "buck".into(), key: "home/big".into(), upload_id: self.upload.clone()),
        ]
    }
}

pub fn list(name: &str, start: &str, is_partial: bool) -> OmRequest {
    request!(ListStatus, list_status_request, key_args: args(name), start_key: start.into(), num_entries: 9, allow_partial_prefix: Some(is_partial))
}

pub fn initiate(name: &str) -> OmRequest {
    request!(InitiateMultiPartUpload, initiate_multi_part_upload_request, key_args: args(name))
}

pub fn allocate(name: &str, client: u64) -> OmRequest {
    request!(AllocateBlock, allocate_block_request, key_args: args(name), client_id: client)
}

pub fn set_property(name: &str, property: KeyValue) -> OmRequest {
    request!(SetKeyProperties, set_key_properties_request, key_args: args(name), properties: vec![property])
}

pub fn statuses(name: &str) -> Vec<OmRequest> {
    vec![
        request!(GetFileStatus, get_file_status_request, key_args: args(name)),
        request!(GetAcl, get_acl_request, obj: key_object(name)),
        list(name, "", false),
        list("", &format!("{name}/a"), false),
        query(name, Question::Status(Empty {})),
    ]
}

pub fn reads(name: &str) -> Vec<OmRequest> {
    let ways = [
        args(name),
        args(&format!(".snapshot/one/{name}")),
        KeyArgs { bucket_name: "link".into(), ..args(name) },
    ];
    let of = |key_args: KeyArgs| {
        [
            request!(LookupKey, lookup_key_request, key_args: key_args.clone()),
            request!(LookupFile, lookup_file_request, key_args: key_args.clone()),
            request!(GetKeyInfo, get_key_info_request, key_args: key_args.clone()),
            request!(GetKeyInfo, get_key_info_request, key_args: key_args.clone(), assume_s3_context: Some(true)),
            request!(GetObjectTagging, get_object_tagging_request, key_args: key_args.clone()),
            query(&key_args.key_name, Question::Xattrs(Names::default())),
        ]
    };
    ways.into_iter().flat_map(of).collect()
}

/// The requests that create or overwrite a file.
pub fn creations(name: &str) -> Vec<OmRequest> {
    vec![
        create_key(name, 1),
        request!(CreateKey, create_key_request, key_args: KeyArgs { bucket_name: "link".into(), ..args(name) }),
        request!(CreateFile, create_file_request, key_args: args(name), is_overwrite: true, is_recursive: true),
        initiate(name),
        create_leased(name),
    ]
}

pub fn concat(target: &str, source: &str) -> OmRequest {
    change(target, Action::Concat(Names { names: vec![source.into()] }))
}

pub fn edits(name: &str) -> Vec<OmRequest> {
    let (path, acl) = (key_object(name).path, crate::rows::acl::of_user("eve"));
    vec![
        append::append(name),
        object_model::set_times(name, 7),
        request!(PutObjectTagging, put_object_tagging_request, key_args: KeyArgs { tags: vec![pair("a", "b")], ..args(name) }),
        request!(DeleteObjectTagging, delete_object_tagging_request, key_args: args(name)),
        set_property(name, pair("note", "a")),
        set_property(name, pair(s3_authz::OBJECT_ACL, "public-read")),
        acls::add(ObjectType::Key, &path, acl.clone()),
        acls::remove(ObjectType::Key, &path, acl.clone()),
        request!(SetAcl, set_acl_request, obj: key_object(name), acl: vec![acl]),
        change(name, Action::Append(new_lease())),
        change(name, Action::Truncate(0)),
        change(name, Action::SetMode(0o777)),
        set_xattr(name),
        concat(name, "home/other"),
    ]
}

pub fn removals(name: &str) -> Vec<OmRequest> {
    let batch = |bucket: &str| {
        let keys = DeleteKeyArgs {
            volume_name: "vol".into(),
            bucket_name: bucket.into(),
            keys: vec![name.into()],
        };
        request!(DeleteKeys, delete_keys_request, delete_keys: Some(keys))
    };
    vec![
        delete_key(name, true),
        batch("buck"),
        batch("link"),
        rename_key(name, "taken"),
        append::move_to(name, "taken", true),
        rename_inode(name, "taken"),
        change(name, Action::Delete(Delete { is_recursive: true })),
    ]
}

/// The requests that reach keys without naming their paths.
pub fn administration() -> Vec<OmRequest> {
    let policy = authorizer::statement("Allow", "*", "buck/*", r#","Principal":"*""#);
    vec![
        change("", Action::Enforce(false)),
        change("home", Action::SetQuota(Default::default())),
        versions::set_bucket(&[(s3_authz::POLICY, &policy)]),
        create_snapshot("two"),
        delete_snapshot("one"),
        request!(RenameSnapshot, rename_snapshot_request, volume_name: some("vol"), bucket_name: some("buck"), snapshot_old_name: some("one"), snapshot_new_name: some("two")),
        restore("one", &["home/file".into()], false),
        kind(Type::SnapshotDiff),
        request!(ListOpenFiles, list_open_files_request, count: Some(9)),
        Extended::ContainerKeys(ContainerQuery::default()).into_request(),
        request!(PurgeDirectories, purge_directories_request),
        request!(DeleteOpenKeys, delete_open_keys_request),
        request!(AbortExpiredMultiPartUploads, multipart_uploads_expired_abort_request),
    ]
}

/// The requests that show what `home` contains.
pub fn listings() -> Vec<OmRequest> {
    let mut all = vec![
        query("home", Question::List(String::new())),
        query(".snapshot/one/home", Question::List(String::new())),
        query("", Question::Summary(Empty {})),
        query("", Question::Diff(Diff { from: "one".into(), to: String::new() })),
        Extended::Usage(UsageQuery::new("/vol/buck/home")).into_request(),
        Extended::Usage(UsageQuery::new("/vol/link/home/")).into_request(),
        request!(ListMultipartUploads, list_multipart_uploads_request, volume: "vol".into(), bucket: "buck".into()),
        request!(ListKeys, list_keys_request, volume_name: "vol".into(), bucket_name: "buck".into(), prefix: some("home/")),
        request!(ListKeysLight, list_keys_request, volume_name: "vol".into(), bucket_name: "buck".into(), prefix: some("home/")),
    ];
    for (name, start, is_partial) in [
        ("home", "", false),
        ("plain/../home/", "", false),
        ("", "home/a", false),
        ("home/fi", "", true),
        ("home/file", "", true),
        (".snapshot/one/home", "", false),
        (".snapshot/one", "home/a", false),
    ] {
        let full = list(name, start, is_partial);
        all.extend([OmRequest { cmd_type: Type::ListStatusLight.into(), ..full.clone() }, full]);
    }
    all
}
