//! The calls of a NameNode, and what their attributes mean for Ozone's own requests. `om-sim` covers the data.

mod modes;
mod overwrites;
mod protected;
mod quotas;
mod requests;
mod snapshot_roots;

use om_proto::extended::Extended;
use om_proto::inode::{
    Action, Change, Create, Creation, Empty, Entry, Lease, Query, Question, Reply, Resume, Token,
};

use super::rights::{Host, strict};
use super::*;
use crate::rules::lease;

const TREE: BucketLayoutProto = BucketLayoutProto::FileSystemOptimized;
const HARD_LIMIT_MS: u64 = 1_000_000;
const DAY_MS: u64 = 86_400_000;

pub(super) fn change(path: &str, action: Action) -> OmRequest {
    Extended::ChangeInode(Change::new("vol", "buck", path, action)).into_request()
}

fn query(path: &str, question: Question) -> OmRequest {
    Extended::ReadInode(Query::new("vol", "buck", path, question)).into_request()
}

fn mkdirs(path: &str, mode: u32) -> OmRequest {
    change(
        path,
        Action::MakeDirectory(Creation { mode, unmasked_mode: None, creates_parents: true }),
    )
}

fn new_lease() -> Lease {
    Lease { client: "client".into(), hard_limit_ms: HARD_LIMIT_MS, ..Lease::default() }
}

pub(super) fn create_leased(path: &str) -> OmRequest {
    let (creation, lease) = (Some(Creation::standard(false)), Some(new_lease()));
    change(path, Action::Create(Create { creation, lease, overwrites: true, must_exist: false }))
}

fn rename_inode(from: &str, to: &str) -> OmRequest {
    change(from, Action::Rename(om_proto::inode::Rename { to: to.into(), ..Default::default() }))
}

/// A request of a type, with these fields of its body.
macro_rules! request {
    ($kind:ident, $body:ident $(, $field:ident: $value:expr)*) => {{
        let mut request = kind(Type::$kind);
        request.$body = Some(Box::default());
        $(request.$body.as_mut().unwrap().$field = $value;)*
        request
    }};
}
use request;

impl Om {
    fn ask(&self, user: &str, path: &str, question: Question) -> Reply {
        let query = Query::new("vol", "buck", path, question);
        crate::command::inode::read(&query, &self.ns(), &Caller { user, ..self.caller() }).unwrap()
    }

    /// Brings the derived tables up to date.
    pub(super) fn derive(&self) {
        self.flush();
        while self.rebuild_step(1_000) {}
    }

    pub(super) fn entry(&self, path: &str) -> Entry {
        self.ask(USER, path, Question::Status(Empty {})).entries.remove(0)
    }
}

#[test]
fn a_cancelled_token_is_forgotten_a_day_after_its_expiry() {
    let mut om = Om::new();
    let token = |number, expiry| Token { digest: vec![number; 32], expiry, now: u64::MAX };
    let cancel = |token: &Token| Extended::CancelToken(token.clone()).into_request();
    let tokens = [token(1, 5_000), token(2, 9 * DAY_MS), token(3, 5_000)];
    om.ok(cancel(&tokens[0]));
    for (now, expected) in
        [(DAY_MS + 5_000, [true, true, false]), (DAY_MS + 5_001, [false, true, false])]
    {
        om.now = now;
        om.ok(cancel(&tokens[1]));
        om.flush();
        assert_eq!(
            tokens.clone().map(|it| om.ask(USER, "", Question::IsCancelled(it)).is_cancelled),
            expected
        );
    }
    assert_eq!(om.rejected(cancel(&Token::default())).0, Status::InvalidRequest);
    om.rules.agreed.level = FeatureLevel::BASE;
    assert!(om.ask(USER, "", Question::IsCancelled(tokens[1].clone())).is_cancelled);
}

#[test]
fn concat_rejects_a_repeated_source_in_the_words_of_hdfs() {
    let mut om = Om::with_hsync(TREE);
    om.put("target", 1);
    om.put("source", 1);
    let names = om_proto::inode::Names { names: vec!["source".into(); 2] };
    let (status, message) = om.rejected(change("target", Action::Concat(names)));
    assert_eq!(status, Status::InvalidRequest);
    assert_eq!(message, "concat: at least two of the source files are the same");
}

#[test]
fn a_create_without_overwrite_starts_no_recovery_of_an_ozone_clients_file() {
    let mut om = Om::with_hsync(TREE);
    let open = *om.ok(create_key("log", 9)).create_key_response.unwrap();
    om.ok(keys::hsync("log", &open, 3, None));
    om.now += om.rules.lease_soft_limit_ms + 1;
    let create = Create { lease: Some(new_lease()), ..Create::default() };
    assert_eq!(om.rejected(change("log", Action::Create(create))).0, Status::FileAlreadyExists);
}

#[test]
fn a_file_without_a_mode_keeps_the_id_under_which_it_was_appended_to() {
    let mut om = Om::with_hsync(TREE);
    let open = om.ok(create_key("log", 0)).create_key_response.unwrap();
    om.ok(commit("log", open.id(), 0, Vec::new()));
    assert_eq!(om.entry("log").id, 0);
    let opened = om.ok(change("log", Action::Append(new_lease())));
    let (writer, id) = (opened.create_file_response.unwrap().id(), om.entry("log").id);
    let mut hsync = commit("log", writer, 0, Vec::new());
    hsync.commit_key_request.as_mut().unwrap().hsync = Some(true);
    om.ok(hsync);
    om.ok(rename_inode("log", "moved"));
    om.ok(commit("moved", writer, 0, Vec::new()));
    om.derive();
    assert!(!om.entry("moved").is_open);
    assert_eq!(om.ask(USER, "", Question::Locate(id)).location.unwrap().path, "moved");
}

#[test]
fn a_lease_counts_from_its_holders_renewal_or_from_a_failover() {
    let mut om = Om::with_hsync(TREE);
    om.ok(create_leased("log"));
    let expires_after = |om: &Om, time: u64| {
        [time - 1, time].map(|it| lease::abandoned(&om.ns(), it + HARD_LIMIT_MS).unwrap().len())
            == [0, 1]
    };
    om.now = 2_000;
    om.ask("bob", "", Question::Renew("client".into()));
    assert!(expires_after(&om, 1_000));
    om.rules.agreed.level = FeatureLevel::BASE;
    om.ask(USER, "", Question::Renew("client".into()));
    om.rules.agreed.level = FeatureLevel::CURRENT;
    assert!(expires_after(&om, 2_000));
    om.cache.renewals.lead(2, 3_000);
    assert!(expires_after(&om, 3_000));
}

#[test]
fn a_lease_from_a_clock_that_was_ahead_counts_from_the_correction() {
    let mut om = Om::with_hsync(TREE);
    om.now = 365 * 86_400_000;
    om.cache.renewals.lead(2, om.now);
    om.ok(create_leased("log"));
    om.now = 2_000;
    om.cache.renewals.lead(2, om.now);
    assert_eq!(om.rejected(keys::recover("log", false)).0, Status::KeyUnderLeaseSoftLimitPeriod);
    om.now += HARD_LIMIT_MS;
    let abandoned = |now| lease::abandoned(&om.ns(), now).unwrap().len();
    assert_eq!([om.now - 1, om.now].map(abandoned), [0, 1]);
    om.ok(keys::recover("log", false));
}

#[test]
fn a_jump_that_leaves_a_doubt_neither_ends_a_lease_nor_prolongs_a_later_one() {
    let mut om = Om::with_hsync(TREE);
    let (limit, jump) = (om.rules.lease_soft_limit_ms, om.rules.lease_soft_limit_ms / 2);
    let may_recover_at = |om: &mut Om, file: &str, now: u64| {
        om.now = now - 1;
        assert_eq!(om.rejected(keys::recover(file, false)).0, Status::KeyUnderLeaseSoftLimitPeriod);
        om.now = now;
        om.ok(keys::recover(file, false));
    };
    om.ok(create_leased("before"));
    (om.now, om.doubt_ms) = (om.now + jump, jump);
    let mut request = create_leased("after");
    let mut operation = crate::Operation::of_request(&request);
    crate::leader::prepare(&mut operation, &mut request, &om.ns(), &om.caller(), 0).unwrap();
    om.ok(create_leased("after"));
    let end = om.now + limit;
    may_recover_at(&mut om, "before", end);
    may_recover_at(&mut om, "after", end);
}

#[test]
fn after_an_om_restore_renewals_keep_only_the_files_that_are_still_written() {
    let mut om = Om::with_hsync(TREE);
    let [_, flushed, grown] = ["closed", "flushed", "grown"]
        .map(|name| om.ok(create_leased(name)).create_file_response.unwrap().id());
    let mut striped = create_leased("striped");
    let args = &mut striped.create_file_request.insert(Box::default()).key_args;
    args.r#type = Some(hdds_proto::hdds::ReplicationType::Ec.into());
    args.ec_replication_config = Some(hdds_proto::hdds::EcReplicationConfig {
        data: 3,
        parity: 2,
        codec: "rs".into(),
        ec_chunk_size: 1 << 20,
    });
    om.ok(striped);
    let epoch = format!("{} 1 om", om.index);
    om.edit(|ns| ns.put_bytes(tables::META_SLOT, tables::EPOCH_KEY, Some(epoch.into())));
    om.cache.renewals.lead(2, 2_000);
    let mut flush = commit("flushed", flushed, 0, Vec::new());
    flush.commit_key_request.as_mut().unwrap().hsync = Some(true);
    om.ok(flush);
    om.ok(requests::allocate("grown", grown));
    om.ok(create_leased("new"));
    om.ok(change("closed", Action::SetMode(0o600)));
    for (now, expected) in [(1_999, &[][..]), (2_000, &["closed"])] {
        om.now = now + HARD_LIMIT_MS;
        om.ask(USER, "", Question::Renew("client".into()));
        let abandoned = lease::abandoned(&om.ns(), om.now).unwrap();
        assert_eq!(Vec::from_iter(abandoned.iter().map(|it| &*it.visible.key_name)), expected);
    }
    assert_eq!(
        om.rejected(keys::recover("flushed", false)).0,
        Status::KeyUnderLeaseSoftLimitPeriod
    );
    om.ok(keys::recover("closed", false));
}

#[test]
fn after_an_om_restore_no_stream_begins_under_an_earlier_lease() {
    let mut om = Om::with_hsync(TREE);
    om.ok(create_leased("log"));
    let id = om.entry("log").id;
    let resume = |is_first_block| {
        let resume = Resume { client: "client".into(), id, is_first_block, ..Default::default() };
        change("log", Action::Resume(resume))
    };
    om.ok(resume(true));
    let epoch = format!("{} 1 om", om.index);
    om.edit(|ns| ns.put_bytes(tables::META_SLOT, tables::EPOCH_KEY, Some(epoch.into())));
    assert_eq!(om.rejected(resume(true)).0, Status::KeyAlreadyClosed);
    om.ok(resume(false));
}

#[test]
fn entries_of_lower_levels_know_nothing_of_inodes() {
    for level in [FeatureLevel::BASE, FeatureLevel::OBJECT_MODEL, FeatureLevel::SNAPSHOTS] {
        let mut om = Om::with_hsync(TREE);
        om.ok(create_leased("dir/log"));
        let before = om.entry("dir");
        (om.rules.agreed.level, om.now) = (level, 2_000);
        assert_eq!(om.rejected(mkdirs("new", 0o700)).0, Status::NotSupportedOperation);
        assert_eq!(om.rejected(rename_key("dir/log", "moved")).0, Status::RenameOpenFile);
        assert_eq!(om.put("dir/file", 1).metadata, []);
        om.ok(files::create_directory("dir/below"));
        om.ok(delete_key("dir/file", false));
        om.rules.agreed.level = FeatureLevel::CURRENT;
        assert_eq!((om.entry("dir"), om.entry("dir/below").mode), (before, 0o777), "{level}");
    }
}

#[test]
fn a_lowered_level_strips_no_mode_in_a_bucket_that_enforces_them() {
    let mut om = Om::with_hsync(TREE);
    om.ok(change("", Action::Enforce(true)));
    om.rules.agreed.level = FeatureLevel::BASE;
    assert_eq!(om.rejected(create_key("file", 1)).0, Status::NotSupportedOperation);
}

#[test]
fn older_clients_do_not_see_that_a_truncated_file_is_open() {
    let mut om = Om::with_hsync(TREE);
    om.put("log", 10);
    om.ok(change("log", Action::Truncate(5)));
    om.ok(change("log", Action::Append(new_lease())));
    let file = om.info("log").get_key_info_response.unwrap().key_info.unwrap();
    let has = |name| file.metadata.iter().any(|it| it.key == name);
    assert!(has("Inode.writer") && !has("hsyncClientId"));
}

#[test]
fn a_rename_and_a_deletion_write_the_rows_of_ozones_requests() {
    let rows_after = |request| {
        let mut om = Om::with_hsync(TREE);
        om.ok(mkdirs("a/b", 0o755));
        om.put("a/file", 5);
        om.now = 2_000;
        om.ok(request);
        let mut rows = Vec::new();
        for slot in 0..tables::ALL.len() {
            let mut add = |key: &[u8], value: &[u8]| {
                rows.push((slot, key.to_vec(), value.to_vec()));
                std::ops::ControlFlow::Continue(())
            };
            om.ns().scan_prefix(slot, b"/", None, &mut add).unwrap();
        }
        rows
    };
    for to in ["a/new", "a/b", "new"] {
        assert_eq!(
            rows_after(rename_inode("a/file", to)),
            rows_after(rename_key("a/file", to)),
            "{to}"
        );
    }
    let deletion = change("a/file", Action::Delete(Default::default()));
    assert_eq!(rows_after(deletion), rows_after(delete_key("a/file", false)));
}

#[test]
fn a_lease_names_the_gateway_that_resumed_it_last_but_only_to_its_holder() {
    let mut om = Om::with_hsync(TREE);
    om.ok(create_leased("file"));
    let id = om.entry("file").id;
    assert_eq!(om.ask(USER, "file", Question::Writer(id)).gateway, 0);
    for gateway in [7, 8, 0] {
        let resume = Resume { client: "client".into(), id, gateway, ..Resume::default() };
        om.ok(change("file", Action::Resume(resume)));
        assert_eq!(om.ask(USER, "file", Question::Writer(id)).gateway, gateway);
    }
    let (query, bob) = (Query::new("vol", "buck", "file", Question::Writer(id)), "bob");
    assert!(
        crate::command::inode::read(&query, &om.ns(), &Caller { user: bob, ..om.caller() })
            .is_err()
    );
}

#[test]
fn a_recovery_adds_nothing_to_an_append_that_has_reported_no_block() {
    let capacity = Om::new().rules.agreed.block_bytes;
    for (is_leased, size) in [0, 3, capacity].into_iter().flat_map(|it| [(true, it), (false, it)]) {
        let mut om = Om::with_hsync(TREE);
        let open = om.ok(create_key("log", size)).create_key_response.unwrap();
        let mut close = commit_key("log", &open, size);
        let written = &mut close.commit_key_request.as_mut().unwrap().key_args.key_locations;
        written.retain(|it| it.length > 0);
        written.iter_mut().for_each(|it| it.block_id.block_commit_sequence_id = Some(7));
        om.ok(close);
        let file = om.info("log").get_key_info_response.unwrap().key_info.unwrap();
        let before = open_keys::local_ids(&file);
        if !is_leased {
            om.rules.agreed.level = FeatureLevel::SNAPSHOTS;
        }
        let leased = change("log", Action::Append(new_lease()));
        let opened = om.ok(if is_leased { leased } else { append::append("log") });
        let writer = opened.create_file_response.unwrap().id();
        let allocated = om.ok(requests::allocate("log", writer)).allocate_block_response.unwrap();
        let shown = om.ok(keys::recover("log", true)).recover_lease_response.unwrap();
        assert_eq!(open_keys::local_ids(&shown.open_key_info.unwrap()), before, "{size}");

        let mut blocks = shown.key_info.unwrap().latest_blocks().to_vec();
        blocks.extend(allocated.key_location.filter(|_| size > 0));
        let mut close = commit("log", 0, crate::rows::key::length_of(&blocks), blocks);
        close.commit_key_request.as_mut().unwrap().recovery = Some(true);
        om.ok(close);
        om.rules.agreed.level = FeatureLevel::CURRENT;
        assert_eq!(om.entry("log").length, size);
    }
}
