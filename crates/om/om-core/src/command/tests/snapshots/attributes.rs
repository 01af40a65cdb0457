//! What a restore does to modes, quotas and file ids.

use om_proto::inode::{Action, Owner, Quota};

use super::*;
use crate::command::tests::inodes;

/// A bucket that enforces modes, with files of ten bytes.
fn with_modes(files: &[&str]) -> Cluster {
    let mut om = Om::with_hsync(FileSystemOptimized);
    om.ok(inodes::change("", Action::Enforce(true)));
    files.iter().for_each(|name| drop(om.put(name, 10)));
    Cluster::of(om)
}

#[test]
fn a_restore_does_not_bring_back_a_quota_that_was_cleared() {
    let limit = |names| inodes::change("dir", Action::SetQuota(Quota { names, bytes: None }));
    let mut cluster = with_modes(&["dir/a"]);
    cluster.om.ok(limit(Some(5)));
    cluster.snapshot("one");
    cluster.om.ok(limit(Some(-1)));
    for deletes in [false, true] {
        assert_eq!(cluster.restore_path("one", "", deletes), Ok(0));
    }
}

#[test]
fn a_restore_that_keeps_newer_files_opens_a_directory_neither_for_them_nor_for_the_old_ones() {
    for (old, live, group, expected) in [
        (0o755, 0o700, None, 0o700),
        (0o700, 0o755, None, 0o700),
        (0o1775, 0o757, None, 0o1755),
        (0o751, 0o775, Some("staff"), 0o711),
    ] {
        let mut cluster = with_modes(&["dir/old"]);
        cluster.om.ok(inodes::change("dir", Action::SetMode(old)));
        cluster.snapshot("one");
        let before = cluster.om.entry("dir");
        let owner = Owner { user: Some("alice".into()), group: group.map(Into::into) };
        cluster.om.ok(inodes::change("dir", Action::SetOwner(owner)));
        cluster.om.ok(inodes::change("dir", Action::SetMode(live)));
        cluster.om.put("dir/new", 1);
        cluster.restore_path("one", "dir", false).unwrap();
        let entry = cluster.om.entry("dir");
        assert_eq!((entry.mode, &*entry.owner), (expected, "alice"), "{old:o} {live:o}");
        assert_eq!(cluster.restore_path("one", "dir", false), Ok(0));
        cluster.restore_path("one", "dir", true).unwrap();
        assert_eq!(cluster.om.entry("dir"), before);
    }
}

#[test]
fn a_restore_gives_a_file_with_a_mode_a_new_id_if_its_bytes_change() {
    let mut cluster = with_modes(&["cut", "edited", "replaced"]);
    cluster.snapshot("one");
    cluster.om.ok(inodes::change("cut", Action::Truncate(5)));
    cluster.om.ok(inodes::change("edited", Action::SetMode(0o600)));
    cluster.om.put("replaced", 10);
    let before = ["cut", "edited", "replaced"].map(|name| (name, cluster.om.entry(name).id));
    assert_eq!(cluster.restore_path("one", "", false), Ok(3));
    assert_eq!(before.map(|(name, id)| cluster.om.entry(name).id == id), [false, true, false]);
}
