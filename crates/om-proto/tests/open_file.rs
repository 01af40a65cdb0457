//! The states of an open file, and their stored form.

use hdds_proto::hdds::KeyValue;
use om_proto::KeyInfo;
use om_proto::open_file::{self, Event, Holder, State};

const CLIENT: u64 = u64::MAX - 6;
const EVENTS: [Event; 8] = [
    Event::Append,
    Event::AllocateBlock,
    Event::Sync,
    Event::Close,
    Event::BeginRecovery,
    Event::FinishRecovery,
    Event::Delete,
    Event::Overwrite,
];

fn with(name: &str, value: &str) -> KeyInfo {
    let metadata = vec![KeyValue { key: name.into(), value: Some(value.into()) }];
    KeyInfo { metadata, ..KeyInfo::default() }
}

#[test]
fn an_open_key_reads_as_the_state_that_its_events_lead_to() {
    let mut keys = vec![(KeyInfo::default(), State::Unsynced)];
    for _ in 0..4 {
        for (key, state) in std::mem::take(&mut keys) {
            for event in EVENTS {
                let Some(next) = state.after(event).filter(|it| *it != State::Closed) else {
                    continue;
                };
                let mut key = key.clone();
                open_file::record(&mut key, event, CLIENT);
                assert_eq!(State::of(&key, CLIENT), next, "{event:?} in {state:?}");
                assert!(state.leads_to(next));
                keys.push((key, next));
            }
        }
    }
}

#[test]
fn a_writer_that_has_lost_its_file_never_writes_again() {
    for state in [State::Closed, State::Recovering, State::Deleted, State::Overwritten] {
        for event in [Event::AllocateBlock, Event::Sync, Event::Close] {
            assert_eq!(state.after(event), None, "{event:?} in {state:?}");
        }
    }
}

#[test]
fn the_marks_are_those_of_java_ozone() {
    for (event, name, value) in [
        (Event::Sync, "hsyncClientId", "-7"),
        (Event::BeginRecovery, "leaseRecovery", "true"),
        (Event::Delete, "deletedHsyncKey", "true"),
        (Event::Overwrite, "overwrittenHsyncKey", "true"),
    ] {
        let mut key = KeyInfo::default();
        open_file::record(&mut key, event, CLIENT);
        assert_eq!(key, with(name, value));
    }
    assert_eq!(State::of(&with("hsyncClientId", "8"), CLIENT), State::Unsynced);
}

#[test]
fn the_names_of_a_holder_may_contain_separators() {
    let holder =
        Holder { user: "a;é", client: ";1;b", hard_limit_ms: 5, epoch: 7, start: 9, gateway: 3 };
    let mut key = KeyInfo::default();
    holder.write_to(&mut key.metadata);
    assert_eq!(key, with("Inode.lease", "7;9@3;5;4;a;é;1;b"));
    assert_eq!(Holder::of(&key), Some(holder));
    assert_eq!(Holder::of(&with("Inode.lease", "7;9;5;3;a;é")), None);
}
