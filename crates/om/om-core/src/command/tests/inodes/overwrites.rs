//! The mode of a file whose writer names none.

use om_proto::inode::{Umask, property};

use super::requests::*;
use super::*;

impl Om {
    /// Writes a file as `user`, and returns its owner and mode.
    fn write_file(&mut self, user: &str, name: &str, umask: Option<&str>) -> (String, u32) {
        let mut create = create_key(name, 3);
        let args = &mut create.create_key_request.as_mut().unwrap().key_args;
        args.metadata.extend(umask.map(|it| pair(property::UMASK, it)));
        args.owner_name = Some(user.to_owned());
        let open = self.served(user, create).create_key_response.unwrap();
        self.served(user, commit_key(name, &open, 3));
        assert!(!format!("{:?}", self.info(name)).contains(property::UMASK));
        let entry = self.entry(name);
        (entry.owner, entry.mode)
    }
}

#[test]
fn a_colleagues_overwrite_keeps_the_mode_and_where_that_is_enforced_the_owner() {
    for (level, is_enforced, owner, mode) in [
        (FeatureLevel::CURRENT, true, "alice", 0o662),
        (FeatureLevel::CURRENT, false, "bob", 0o662),
        (FeatureLevel::IDENTITIES, true, "bob", 0o644),
    ] {
        let om = &mut Home::new(false, [0o777, 0o662]).om;
        om.ok(change("", Action::Enforce(is_enforced)));
        om.rules.agreed.level = level;
        let id = om.entry("home/file").id;
        assert_eq!(om.write_file("bob", "home/file", None), (owner.to_owned(), mode));
        assert_ne!(om.entry("home/file").id, id);
    }
}

#[test]
fn a_temporary_copy_has_the_mode_of_its_target_but_belongs_to_its_writer() {
    let om = &mut Home::new(false, [0o777, 0o440]).om;
    assert_eq!(om.write_file("bob", "home/file._COPYING_", None), ("bob".to_owned(), 0o640));
    assert_eq!(om.write_file("bob", "home/new._COPYING_", None), ("bob".to_owned(), 0o644));
}

#[test]
fn a_temporary_copy_takes_nothing_from_what_an_earlier_one_has_left() {
    let om = &mut Home::new(false, [0o777, 0o440]).om;
    om.write_file("bob", "home/new._COPYING_", Some("000"));
    let written = om.write_file("alice", "home/new._COPYING_", Some("077"));
    assert_eq!(written, ("alice".to_owned(), 0o600));
}

#[test]
fn a_clients_umask_replaces_that_of_the_site_for_new_entries() {
    let om = &mut Home::new(false, [0o777, 0o666]).om;
    om.rules.agreed.umask = Umask::from_bits(0o027);
    for (name, umask, expected) in
        [("home/a/file", None, [0o750, 0o640]), ("home/b/file", Some("077"), [0o700, 0o600])]
    {
        let (_, mode) = om.write_file("bob", name, umask);
        assert_eq!([om.entry(&name[..6]).mode, mode], expected);
    }
    assert_eq!(om.write_file("bob", "home/file", Some("077")).1, 0o666);
    om.rules.agreed.level = FeatureLevel::IDENTITIES;
    assert_eq!(om.write_file("bob", "home/older", Some("077")).1, 0o644);
}

#[test]
fn a_writer_cannot_publish_a_synced_file_when_it_closes_it() {
    let mut om = Om::with_hsync(TREE);
    let open = *om.ok(create_key("log", 9)).create_key_response.unwrap();
    om.ok(keys::hsync("log", &open, 3, None));
    let mut close = commit_key("log", &open, 9);
    let metadata = &mut close.commit_key_request.as_mut().unwrap().key_args.metadata;
    metadata.push(pair(s3_authz::OBJECT_ACL, "public-read"));
    om.ok(close);
    assert!(!format!("{:?}", om.info("log")).contains("public-read"));
}
