//! The root directory of a bucket in its snapshots.

use om_proto::inode::Diff;

use super::super::snapshots::cluster::{Cluster, create_snapshot, delete_snapshot};
use super::requests::*;
use super::*;
use crate::rows::tables::META_SLOT;

/// Takes a snapshot with an id of its own.
fn take(om: &mut Om, name: &str) {
    let mut request = create_snapshot(name);
    prepare(&mut request, &om.ns(), &om.caller()).unwrap();
    let id = &mut request.create_snapshot_request.as_mut().unwrap().snapshot_id;
    id.as_mut().unwrap().most_sig_bits = om.index.cast_signed();
    om.write_own(request);
}

fn is_served(om: &mut Om, snapshot: &str) -> bool {
    let name = format!(".snapshot/{snapshot}/home/file");
    let requests = [reads(&name), vec![query(&name, Question::Status(Empty {}))]].concat();
    let mut statuses = Vec::from_iter(requests.into_iter().map(|it| om.serve("bob", it).status()));
    statuses.retain(|it| [Status::Ok, Status::PermissionDenied].contains(it));
    statuses.dedup();
    assert_eq!(statuses.len(), 1, "{statuses:?}");
    statuses == [Status::Ok]
}

#[test]
fn a_snapshot_is_read_only_if_both_its_root_and_the_present_one_allow_that() {
    for has_acls in [false, true] {
        let om = &mut Home::new(has_acls, [0o777, 0o666]).om;
        om.ok(change("", Action::SetMode(0o700)));
        take(om, "closed");
        assert_eq!([is_served(om, "one"), is_served(om, "closed")], [false, false]);
        om.ok(change("", Action::SetMode(0o755)));
        assert_eq!([is_served(om, "one"), is_served(om, "closed")], [true, false]);
    }
}

#[test]
fn a_snapshot_shows_the_attributes_that_its_root_had() {
    let om = &mut Home::new(false, [0o777, 0o666]).om;
    om.ok(change("", Action::SetMode(0o750)));
    om.ok(set_xattr(""));
    assert_eq!(om.entry(".snapshot/one").mode, 0o1777);
    assert_eq!(om.ask(USER, ".snapshot", Question::List(String::new())).entries[0].mode, 0o1777);
    let count = |path| om.ask(USER, path, Question::Xattrs(Default::default())).xattrs.len();
    assert_eq!([count(".snapshot/one"), count("")], [0, 1]);
}

#[test]
fn a_diff_reports_changed_attributes_of_the_root() {
    let om = &mut Home::new(false, [0o777, 0o666]).om;
    let changed = |om: &Om, top: &str, from: &str, to: &str| {
        let diff = Question::Diff(Diff { from: from.into(), to: to.into() });
        Vec::from_iter(om.ask(USER, top, diff).differences.into_iter().map(|it| it.path))
    };
    assert!(changed(om, "", "one", "").is_empty());
    om.ok(set_xattr(""));
    take(om, "two");
    for (from, to) in [("one", ""), ("one", "two"), ("two", "one")] {
        assert_eq!(changed(om, "", from, to), [""], "{from} to {to}");
    }
    assert!(changed(om, "", "two", "").is_empty() && changed(om, "home", "one", "two").is_empty());
}

#[test]
fn a_root_is_stored_from_feature_level_6_on_and_until_the_purge() {
    let roots = |cluster: &Cluster| {
        let mut count = 0;
        let visit = &mut |_: &[u8], _: &[u8]| {
            count += 1;
            std::ops::ControlFlow::Continue(())
        };
        cluster.om.ns().scan_prefix(META_SLOT, b"#ROOT/", None, visit).unwrap();
        count
    };
    let mut cluster = Cluster::new(TREE);
    cluster.om.rules.agreed.level = FeatureLevel::IDENTITIES;
    cluster.snapshot("earlier");
    assert_eq!(roots(&cluster), 0);
    cluster.om.rules.agreed.level = FeatureLevel::ACCOUNT;
    cluster.snapshot("later");
    assert_eq!(roots(&cluster), 1);
    cluster.apply(delete_snapshot("later"));
    cluster.settle();
    assert_eq!(roots(&cluster), 0);
}
