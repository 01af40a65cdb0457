//! The Object Lock of a version, and the properties that store it.

use om_proto::object_lock::{LegalHold, Lock, Mode, Retention};

fn lock<'a>(properties: &[(&str, &'a str)]) -> Lock<'a> {
    Lock::read(|wanted| properties.iter().find(|(name, _)| *name == wanted).map(|pair| pair.1))
}

fn retained<'a>(mode: &'a str, until: &'a str) -> Lock<'a> {
    lock(&[("Lock-Mode", mode), ("Lock-Until", until)])
}

#[test]
fn a_lock_is_stored_as_earlier_releases_store_it() {
    let retention = Retention::new(Mode::Governance, 1_700_000_000_000);
    let stored = [("Lock-Mode", "GOVERNANCE"), ("Lock-Until", "1700000000000")];
    let expected = stored.map(|(name, value)| (name, Some(value.to_owned())));
    assert_eq!(Retention::properties(Some(retention)), expected);
    assert_eq!(lock(&stored).retention(), Some(retention));
    assert_eq!(Retention::properties(None), [("Lock-Mode", None), ("Lock-Until", None)]);
    assert_eq!(LegalHold::On.property(), ("Legal-Hold", "ON".to_owned()));
    assert_eq!(lock(&[("Legal-Hold", "OFF")]).legal_hold(), Some(LegalHold::Off));
}

#[test]
fn a_retention_binds_until_its_date_and_only_governance_can_be_bypassed() {
    for (mode, binds_with_bypass) in [("GOVERNANCE", false), ("COMPLIANCE", true), ("other", true)]
    {
        let lock = retained(mode, "100");
        assert!(lock.binding_retention(99, false).is_some(), "{mode}");
        assert_eq!(lock.binding_retention(99, true).is_some(), binds_with_bypass, "{mode}");
        assert_eq!(lock.binding_retention(100, false), None, "{mode}");
    }
    assert_eq!(retained("COMPLIANCE", "soon").binding_retention(0, false), None);
}

#[test]
fn a_retention_is_extended_only_in_its_own_mode() {
    let before = retained("other", "100");
    assert!(before.extends(&before) && retained("other", "101").extends(&before));
    for weaker in [retained("other", "99"), retained("other", ""), retained("COMPLIANCE", "101")] {
        assert!(!weaker.extends(&before), "{weaker:?}");
    }
    assert!(!Lock::default().extends(&before));
}
