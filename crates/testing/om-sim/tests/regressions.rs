//! Sequences that once broke a rule, as the shrinker printed them.

use om_sim::Action::*;
use om_sim::Layout::{self, *};
use om_sim::Replication::*;
use om_sim::Setup;
use om_sim::Step::{self, *};

/// Replays the steps, and also with each task paused at its other pause points, since their number changes with the protocol.
fn passes(layout: Layout, steps: &[Step]) {
    passes_once(layout, steps);
    for (index, step) in steps.iter().enumerate() {
        let Begin(slot, _, action) = *step else { continue };
        for points in 0..10 {
            let mut varied = steps.to_vec();
            varied[index] = Begin(slot, points, action);
            passes_once(layout, &varied);
        }
    }
}

fn passes_once(layout: Layout, steps: &[Step]) {
    let report = om_sim::replay(Setup { layout, unit_bytes: 1 }, steps);
    assert!(report.violation.is_none(), "{report}\n{:#?}", report.outcomes);
}

#[test]
fn a_rename_into_the_root_replaces_nothing() {
    passes(Fso, &[Do(Put("a/b/a", 42, Three)), Do(Rename("a/b/a", ""))]);
}

#[test]
fn a_writer_that_outlives_an_om_restore_leaves_no_short_key() {
    passes(
        Fso,
        &[
            Do(Open(0, "b")),
            Do(Hsync(0, 6)),
            Do(Backup(true)),
            Do(Write(0, 16)),
            Do(RestoreOm(0)),
            Do(Hsync(0, 2)),
        ],
    );
}

#[test]
fn a_writer_that_outlives_an_om_restore_leaves_no_hole() {
    passes(
        Fso,
        &[
            Do(Backup(false)),
            Do(Open(1, "a/a/a")),
            Do(Backup(false)),
            Do(Hsync(1, 0)),
            Do(Backup(false)),
            Do(Write(1, 4)),
            Do(Hsync(1, 26)),
            Do(RestoreOm(2)),
            Do(Hsync(1, 3)),
        ],
    );
}

#[test]
fn a_snapshot_does_not_grow_with_an_open_file() {
    passes(
        LegacyPaths,
        &[Do(Open(0, "a/a")), Do(Hsync(0, 40)), Do(CreateSnapshot), Do(Hsync(0, 6))],
    );
}

#[test]
fn a_restore_of_an_open_file_gives_what_the_snapshot_reads() {
    passes(
        Fso,
        &[
            Do(SetSchedule(2)),
            Do(Open(1, "b/b")),
            Do(Hsync(1, 6)),
            Do(Write(1, 32)),
            Begin(2, 1, Delete("b/b")),
            Do(FollowSchedule),
            Begin(2, 11, RestoreSnapshot(2, "", false)),
        ],
    );
}

#[test]
fn a_release_keeps_the_blocks_that_a_snapshot_has_below_a_deleted_directory() {
    passes(
        Fso,
        &[
            Do(Put("b/b", 2, Three)),
            Do(CreateSnapshot),
            Do(Delete("b")),
            Do(Backup(true)),
            Do(DeleteSnapshot(0)),
            Do(Reclaim),
            Do(RestoreOm(5)),
        ],
    );
}

#[test]
fn a_backup_holds_converted_blocks_after_their_snapshot_is_deleted() {
    passes(
        Fso,
        &[
            Do(Backup(false)),
            Do(Backup(true)),
            Do(Put("b/b", 16, One)),
            Do(Backup(false)),
            Do(CreateSnapshot),
            Do(Convert(Three)),
            Do(DeleteSnapshot(0)),
            Do(Reclaim),
            Do(RestoreOm(2)),
        ],
    );
}

#[test]
fn a_schedule_keeps_the_snapshot_that_is_being_restored() {
    passes(
        Fso,
        &[
            Do(SetSchedule(1)),
            Do(BeginUpload(1, "a/a")),
            Do(UploadPart(1, 2, 37)),
            Begin(0, 0, CompleteUpload(1, 2)),
            Do(FollowSchedule),
            Finish(0),
            Begin(2, 9, RestoreSnapshot(0, "", true)),
            Do(FollowSchedule),
        ],
    );
}

#[test]
fn a_restore_under_a_deny_does_not_delete_and_then_fail() {
    passes(
        Legacy,
        &[
            Do(Put("a/a/a", 4, One)),
            Do(CreateSnapshot),
            Do(DenyWrites(Some("a/a/a"))),
            Do(Put("a/a", 31, Three)),
            Do(RestoreSnapshot(1, "", true)),
        ],
    );
}

#[test]
fn a_restore_brings_back_a_key_below_a_file() {
    passes(
        LegacyPaths,
        &[
            Do(Put("b/a", 4, Three)),
            Do(Rename("b/a", "a/a/a")),
            Do(Put("a/a", 36, One)),
            Do(CreateSnapshot),
            Do(Rename("a/a/a", "a/b")),
            Do(Delete("a/b")),
            Do(RestoreSnapshot(0, "", true)),
        ],
    );
}

#[test]
fn a_restore_beyond_the_quota_deletes_nothing() {
    passes(
        Fso,
        &[
            Do(CreateSnapshot),
            Do(Put("a/a/a", 2, Three)),
            Do(CreateSnapshot),
            Do(RestoreSnapshot(0, "", true)),
            Do(SetQuota(Some(14), None)),
            Do(Put("a/a/a", 4, Three)),
            Do(Rename("a/a/a", "a/a/b")),
            Do(RestoreSnapshot(1, "", true)),
        ],
    );
}

#[test]
fn a_slow_lease_recovery_keeps_what_the_next_writer_has_synced() {
    passes(
        Fso,
        &[
            Do(BeginUpload(0, "a")),
            Do(UploadPart(0, 2, 2)),
            Do(CompleteUpload(0, 1)),
            Do(Append(1, "a")),
            Begin(1, 1, RecoverLease("a")),
            Begin(2, 4, RecoverLease("a")),
            Begin(1, 2, UploadPart(2, 3, 3)),
            Do(Append(1, "a")),
            Do(Hsync(1, 3)),
        ],
    );
}

#[test]
fn closing_an_appended_file_keeps_a_revoked_right_revoked() {
    passes(
        Fso,
        &[Do(Put("b/b", 4, One)), Do(Grant("b/b")), Do(Append(1, "b/b")), Do(Revoke("b/b"))],
    );
}

#[test]
fn an_overwrite_keeps_a_right_revoked_that_was_revoked_while_it_was_open() {
    passes(
        Obs,
        &[
            Do(Put("a/a", 2, Three)),
            Do(Grant("a/a")),
            Do(Open(1, "a/a")),
            Do(Revoke("a/a")),
            Do(Close(1)),
        ],
    );
}

#[test]
fn a_file_that_is_closed_empty_frees_its_unsynced_blocks() {
    passes(Fso, &[Do(Open(1, "a")), Do(Close(1)), Do(Append(2, "a")), Do(Write(2, 42))]);
}

#[test]
fn a_slow_lease_recovery_leaves_another_file_of_that_name_alone() {
    passes(
        Fso,
        &[
            Do(Put("a/a-/a", 2, Three)),
            Do(Append(1, "a/a-/a")),
            Begin(2, 1, Append(2, "a/a-/a")),
            Begin(0, 3, RecoverLease("a/a-/a")),
            Do(Put("a/a-/a", 4, Three)),
            Finish(2),
        ],
    );
}

#[test]
fn a_rename_that_an_hsync_overtakes_leaves_no_open_key_behind() {
    passes(Legacy, &[Begin(1, 1, Rename("b", "a-")), Do(Open(2, "b")), Do(Hsync(2, 4))]);
}

#[test]
fn an_overwrite_does_not_bring_back_a_right_that_a_restore_has_removed() {
    passes(
        Fso,
        &[
            Do(Put("b", 43, Three)),
            Do(Rename("b", "a")),
            Do(CreateSnapshot),
            Do(Grant("a")),
            Do(Open(2, "a")),
            Do(RestoreSnapshot(1, "", true)),
            Do(Hsync(2, 4)),
        ],
    );
}

#[test]
fn a_snapshot_holds_no_open_file_whose_directory_was_deleted_just_before() {
    passes(
        Fso,
        &[
            Begin(1, 1, CreateSnapshot),
            Do(Put("a/a/a", 5, One)),
            Do(Append(2, "a/a/a")),
            Do(Delete("a")),
        ],
    );
}

#[test]
fn a_release_that_an_om_restore_overtakes_does_not_fence_the_restored_om() {
    passes(Fso, &[Do(Backup(false)), Begin(1, 0, Release), Advance(1, 2), Do(RestoreOm(2))]);
}

#[test]
fn a_java_recovery_after_an_abandoned_block_repeats_no_data() {
    passes(Fso, &[Do(Open(1, "a")), Do(CloseContainers), Do(Hsync(1, 26)), Do(RecoverAsJava("a"))]);
}

#[test]
fn a_java_recovery_keeps_synced_data_and_leaves_no_hole() {
    for unsynced in 0..70 {
        for between in [Flush, CloseContainers] {
            let steps = [
                Open(0, "a"),
                Hsync(0, 1),
                Hsync(0, 5),
                between,
                Write(0, unsynced),
                RecoverAsJava("a"),
            ];
            passes(Fso, &steps.map(Do));
        }
    }
}

#[test]
fn a_recovery_does_not_skip_a_block_that_an_om_restore_has_lost() {
    for recovery in [RecoverAsJava("a"), RecoverLease("a")] {
        let steps = [
            Put("a", 4, Three),
            Append(2, "a"),
            Backup(false),
            Hsync(2, 8),
            RestoreOm(0),
            Hsync(2, 16),
            recovery,
        ];
        passes(Fso, &steps.map(Do));
    }
}

#[test]
fn a_snapshot_restore_deletes_nothing_after_an_om_restore() {
    passes(
        Fso,
        &[
            Do(Put("a/a", 4, Three)),
            Do(CreateSnapshot),
            Do(Rename("a", "b")),
            Do(Backup(true)),
            Begin(0, 6, RestoreSnapshot(0, "", true)),
            Do(RestoreOm(0)),
        ],
    );
}

#[test]
fn the_versions_of_a_name_with_nul_are_not_taken_for_those_of_its_prefix() {
    passes(
        Obs,
        &[
            Begin(2, 1, Put("a\0\0", 4, One)),
            Do(Put("a", 32, Three)),
            Do(Open(0, "a\0\0")),
            Do(Close(0)),
            Do(SetVersioning(true)),
        ],
    );
}

#[test]
fn a_lease_expires_under_a_full_quota() {
    passes(Obs, &[Open(2, "a"), Hsync(2, 4), Hsync(2, 4), SetQuota(Some(2), Some(3))].map(Do));
}

#[test]
fn an_overwrite_without_a_lease_does_not_bring_back_a_revoked_right() {
    passes(
        Fso,
        &[
            Do(Put("a", 1, One)),
            Do(Grant("a")),
            Do(CreateInode(0, "a", One, false)),
            Do(Revoke("a")),
            Do(Close(0)),
        ],
    );
}

#[test]
fn a_file_that_is_renamed_during_its_overwrite_does_not_share_its_id() {
    passes(
        Fso,
        &[
            Do(Put("a", 1, One)),
            Do(Open(0, "a")),
            Do(Rename("a", "b")),
            Do(Close(0)),
            Do(AppendInode(0, "a")),
            Do(AppendInode(1, "b")),
            Do(Flush),
        ],
    );
}

#[test]
fn an_overwrite_does_not_bring_back_a_right_that_was_revoked_after_another_overwrite() {
    passes(
        Fso,
        &[
            Do(Put("a", 1, One)),
            Do(Grant("a")),
            Do(Open(0, "a")),
            Do(CreateInode(1, "a", One, true)),
            Do(Revoke("a")),
            Do(Close(0)),
        ],
    );
}

#[test]
fn a_block_counts_in_a_snapshot_with_its_greatest_length() {
    passes(
        Fso,
        &[
            Do(Put("b", 9, One)),
            Do(CreateSnapshot),
            Do(Rename("b", "a")),
            Do(RestoreSnapshot(0, "", false)),
            Do(Truncate("a", 2)),
            Do(CreateSnapshot),
            Do(DeleteSnapshot(0)),
            Do(Delete("a")),
            Do(Delete("b")),
            Do(Reclaim),
        ],
    );
}

#[test]
fn exported_snapshots_keep_the_blocks_of_edited_files() {
    passes(
        Fso,
        &[
            Do(Put("a", 20, One)),
            Do(Put("b", 4, One)),
            Do(CreateSnapshot),
            Do(ExportSnapshots),
            Do(Concat("a", "b", None)),
            Do(Truncate("a", 2)),
            Do(Reclaim),
            Do(CreateSnapshot),
            Do(Reclaim),
            Do(Delete("a")),
        ],
    );
}

#[test]
fn a_diff_has_the_new_mode_of_a_renamed_directory() {
    passes(
        Fso,
        &[
            Do(MakeDirectory("a")),
            Do(CreateSnapshot),
            Do(SetMode("a", 0o700)),
            Do(Rename("a", "b")),
            Do(CreateSnapshot),
            Do(CompareSnapshots(0, 1)),
        ],
    );
}

#[test]
fn a_migrated_snapshot_lacks_the_later_files_of_a_deleted_directory() {
    passes(
        Fso,
        &[
            Do(Put("a/a", 7, One)),
            Do(CreateSnapshot),
            Do(Put("a/b", 5, One)),
            Do(ExportSnapshots),
            Do(Delete("a")),
            Do(CreateSnapshot),
            Do(PurgeSnapshots(1)),
        ],
    );
}

#[test]
fn a_deny_passes_to_the_other_name_of_a_removed_user_or_the_removal_fails() {
    for listing_fails in [false, true] {
        passes(
            Obs,
            &[
                Do(PutUser("carol@KEYS")),
                Do(PutUser("carol")),
                Do(DenyUser("carol@KEYS", true)),
                Begin(0, 2, RemoveUser("carol@KEYS", listing_fails)),
                Do(Failover),
            ],
        );
    }
}

#[test]
fn a_version_listing_continues_after_a_directory_marker() {
    passes(LegacyPaths, &[Do(Open(2, "a/b")), Do(Hsync(2, 2)), Do(SetVersioning(false))]);
}

#[test]
fn a_restore_neither_exceeds_nor_removes_the_quota_of_a_directory() {
    for restore in [RestoreListed(0), RestoreSnapshot(0, "", true)] {
        for more in [0, 1] {
            let quota = SetDirectoryQuota("a", more);
            passes(
                Fso,
                &[Put("a/b", 2, Three), CreateSnapshot, Delete("a/b"), quota, restore].map(Do),
            );
        }
    }
}

#[test]
fn a_restore_does_not_bring_back_a_cleared_quota() {
    let (set, clear) = (SetDirectoryQuota("a", 0), ClearDirectoryQuota("a"));
    let restore = RestoreSnapshot(0, "", false);
    passes(Fso, &[Put("a/b", 2, Three), set, CreateSnapshot, clear, restore].map(Do));
}

#[test]
fn a_recovery_adds_nothing_of_a_leased_append_that_has_not_synced() {
    for size in [0, 3] {
        let steps = [Put("a", size, Three), AppendInode(0, "a"), Write(0, 42), RecoverLease("a")];
        passes(Fso, &steps.map(Do));
    }
}

/// All actions must succeed, except those in `rejected`.
fn passes_with(actions: &[om_sim::Action], rejected: &[om_sim::Action]) {
    let steps = Vec::from_iter(actions.iter().copied().map(Do));
    let report = om_sim::replay(Setup { layout: Fso, unit_bytes: 1 }, &steps);
    assert!(report.violation.is_none(), "{report}\n{:#?}", report.outcomes);
    for (action, error) in &report.outcomes[..actions.len()] {
        assert_eq!(error.is_some(), rejected.contains(action), "{action:?}: {error:?}");
    }
}

#[test]
fn enabling_modes_publishes_no_older_snapshot() {
    let older = [Put("a", 2, Three), SetMode("a", 0o644), CreateSnapshot];
    passes_with(&[&older[..], &[EnforceModes(true)]].concat(), &[]);
    let migrated = [ExportSnapshots, EnforceModes(true), CreateSnapshot, PurgeSnapshots(3)];
    passes_with(&[&older[..], &migrated].concat(), &[]);
}

#[test]
fn a_restore_publishes_no_newer_file() {
    let newer = [
        Put("a/a", 2, Three),
        EnforceModes(true),
        SetMode("a", 0o755),
        CreateSnapshot,
        SetMode("a", 0o700),
        Put("a/b", 2, Three),
    ];
    for restore in [false, true].map(|deletes| RestoreSnapshot(0, "", deletes)) {
        passes_with(&[&newer[..], &[restore]].concat(), &[]);
        passes(Fso, &[&newer.map(Do)[..], &[Begin(0, 3, restore)]].concat());
    }
}

#[test]
fn a_restored_file_with_other_bytes_has_another_id() {
    let (put, restore) = (Put("a", 2, Three), RestoreSnapshot(0, "", false));
    passes_with(&[put, SetMode("a", 0o644), CreateSnapshot, put, restore], &[]);
}

#[test]
fn a_conversion_stays_within_the_quota_of_a_directory() {
    let convert = Convert(Three);
    passes_with(&[Put("a/b", 2, One), SetDirectorySpaceQuota("a", 3), convert], &[convert]);
    passes_with(&[Put("a/b", 2, One), SetDirectorySpaceQuota("a", 4), convert], &[]);
}

#[test]
fn a_lease_holder_fails_only_below_a_full_directory() {
    let full = [CreateInode(0, "a/a", Three, true), SetDirectorySpaceQuota("a", 0)];
    let hsync = Hsync(0, 2);
    passes_with(&[&full[..], &[hsync]].concat(), &[hsync]);
    let moved = [RenameInode("a/a", "b", false), SetDirectoryQuota("a", 0), hsync, Close(0)];
    passes_with(&[&full[..], &moved].concat(), &[]);
}

#[test]
fn a_snapshot_in_java_ozones_format_is_restored_during_a_hold() {
    let actions = [
        Put("a", 2, Three),
        CreateSnapshot,
        Delete("a"),
        ExportSnapshots,
        Archive,
        LoseMetadata,
        RestoreSnapshot(0, "", true),
    ];
    passes_with(&actions, &[]);
}

#[test]
fn the_open_key_of_an_overwritten_append_to_an_upload_expires() {
    let upload = [BeginPublicUpload(0, "a"), UploadPart(0, 1, 2), CompleteUpload(0, 1)];
    let actions = [&[Open(0, "a")], &upload[..], &[Append(2, "a"), Hsync(0, 7)]].concat();
    passes(Fso, &Vec::from_iter(actions.into_iter().map(Do)));
}

#[test]
fn a_resumed_erasure_coded_file_may_reject_an_hsync() {
    passes(Fso, &[Do(CreateInode(0, "a", Ec, true)), Do(Resume(1, 0)), Do(Hsync(1, 7))]);
}

#[test]
fn a_truncate_completes_a_lease_recovery_that_has_begun() {
    let open = [Do(CreateInode(1, "a", Three, false)), Do(Hsync(1, 5))];
    passes(Fso, &[&open[..], &[Begin(0, 4, RecoverLease("a")), Do(Truncate("a", 1))]].concat());
}

#[test]
fn an_overwrite_in_an_enforcing_bucket_keeps_the_acl_of_a_later_file() {
    let actions =
        [Open(1, "a"), Open(0, "a"), EnforceModes(true), Hsync(0, 36), Grant("a"), Hsync(1, 5)];
    passes(Fso, &actions.map(Do));
}

#[test]
fn an_overwrite_in_an_enforcing_bucket_keeps_the_extended_attributes_of_a_file_without_a_mode() {
    let actions = [Put("a", 2, One), SetXattr("a", Some(1)), EnforceModes(true), Put("a", 4, One)];
    passes(Fso, &actions.map(Do));
}

#[test]
fn a_release_that_is_delayed_past_a_restore_does_not_supersede_the_restored_oms() {
    let restored = [Do(Backup(false)), Do(RestoreOm(0))];
    let overtaken = [Begin(0, 6, Release), Do(Release), Do(Reclaim), Do(RestoreOm(0))];
    passes(Obs, &[&restored[..], &overtaken].concat());
}

#[test]
fn a_truncate_recovers_an_expired_lease() {
    for append in [AppendInode(2, "a"), Append(2, "a")] {
        let open = [Put("a", 4, One), append, Hsync(2, 5), Wait(3600), Hsync(2, 3)];
        passes(Fso, &[&open.map(Do)[..], &[Do(Truncate("a", 12))]].concat());
    }
}
