//! Makes sure at startup that this OM can apply the rest of the Raft log, and applies no entry twice.
//!
//! A killed Java OM leaves log entries that its tables lack. If one is unsupported, startup fails
//! and the directory is unchanged.

pub(crate) mod position;

use std::ops::ControlFlow;

use anyhow::{Context, bail};
use multiraft::{GroupId, TermIndex};
use om_core::{Agreed, Applied, FeatureLevel, command};
use om_proto::OmRequest;
use prost::Message;

use crate::database;
use crate::settings::Settings;

/// The advice to the operator when a log entry is unsupported.
pub(crate) const WAY_OUT: &str = "Start the Java Ozone Manager once on this directory, wait until it serves \
                                  and stop it; then start this one again";

/// Checks the Raft log entries that `om.db` lacks, and then corrects its position if it has some of them after all.
///
/// # Errors
/// An entry is unsupported, or the disk cannot be read.
pub(crate) fn prepare_replay(settings: &Settings, group: GroupId) -> anyhow::Result<()> {
    let store = database::look_in(&settings.directory)?;
    let flushed = store.as_ref().map_or(Ok(None), |store| Applied::in_store(store))?;
    let entries = check_entries(settings, group, flushed)?;
    match store.zip(flushed).filter(|_| entries > 0) {
        Some((store, flushed)) => position::correct_by_log(settings, group, store, flushed),
        None => Ok(()),
    }
}

/// Checks that the entries after `flushed` are supported, and returns their number.
fn check_entries(
    settings: &Settings,
    group: GroupId,
    flushed: Option<Applied>,
) -> anyhow::Result<u64> {
    let (mut entries, mut unserved) = (0, None);
    let after = flushed.map(|at| at.index);
    multiraft::look_behind(&settings.ratis_directory, group, after, &mut |at, entry| {
        entries += 1;
        unserved = served(&entry.log_data).err().map(|what| stop_message(at, &what));
        if unserved.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })
    .with_context(|| {
        format!("failed to read the Raft log in {}", settings.ratis_directory.display())
    })?;
    match unserved {
        Some(stop_message) => bail!("{stop_message}. Nothing was changed. {WAY_OUT}"),
        None => Ok(entries),
    }
}

/// The settings for the entries of a Java leader. It keeps no object versions, so all members apply them without.
pub(crate) fn agreed_with_java(own: Agreed) -> Agreed {
    Agreed { versions: false, level: FeatureLevel::BASE, ..own }
}

/// The request of an entry and the settings that it was logged under, or why it cannot be carried out.
/// Entries of Java name no settings.
pub(crate) fn served(log_data: &[u8]) -> Result<(Box<OmRequest>, Option<Agreed>), String> {
    let mut request = Box::<OmRequest>::default();
    request
        .merge(log_data)
        .map_err(|error| format!("an unknown or malformed request ({error})"))?;
    let agreed = match &request.agreed {
        Some(stamp) => Some(Agreed::from_stamp(stamp).ok_or("a request of a newer feature level")?),
        None => None,
    };
    if let Some(what) = command::unserved(&request) {
        return Err(what);
    }
    // Decoding drops unknown fields, and any of them may change what Java Ozone does with the request.
    if agreed.is_none() && request.encoded_len() < log_data.len() {
        return Err(format!(
            "{} with a field of a later Java Ozone",
            request.cmd_type().as_str_name()
        ));
    }
    Ok((request, agreed))
}

/// Names an entry that stops this Ozone Manager.
pub(crate) fn stop_message(at: TermIndex, what: &str) -> String {
    format!(
        "entry {} (term {}) of the Raft log is {what}, which this release does not support",
        at.index, at.term
    )
}

#[cfg(test)]
mod tests {
    use om_proto::Type;

    use super::*;

    #[test]
    fn an_entry_of_java_with_a_condition_or_a_field_that_apply_would_ignore_is_not_served() {
        let mut delete = OmRequest { cmd_type: Type::DeleteKey.into(), ..OmRequest::default() };
        let mut body = om_proto::DeleteKeyRequest::default();
        delete.delete_key_request = Some(body.clone().into());
        assert!(served(&delete.encode_to_vec()).is_ok());
        body.key_args.expected_e_tag = Some("other".to_owned());
        delete.delete_key_request = Some(body.into());
        assert_eq!(served(&delete.encode_to_vec()).unwrap_err(), "DeleteKey with an expected ETag");

        // `OMRequest.deleteKeysRequest.deleteKeys.entries`, with one empty entry.
        let mut entry =
            OmRequest { cmd_type: Type::DeleteKeys.into(), ..OmRequest::default() }.encode_to_vec();
        prost::encoding::bytes::encode(
            38,
            &b"\x0a\x06\x0a\x00\x12\x00\x2a\x00".to_vec(),
            &mut entry,
        );
        assert_eq!(served(&entry).unwrap_err(), "DeleteKeys with a field of a later Java Ozone");
    }

    #[test]
    fn what_java_carries_out_and_this_one_cannot_is_named_and_what_both_reject_passes() {
        let of = |cmd_type: i32| {
            served(&OmRequest { cmd_type, ..OmRequest::default() }.encode_to_vec()).err()
        };
        assert_eq!(
            of(Type::SnapshotMoveDeletedKeys.into()).as_deref(),
            Some("SnapshotMoveDeletedKeys")
        );
        assert!(of(9999).is_some_and(|what| what.contains("9999")));
        assert!(served(b"\xff\xff").is_err());
        let later = OmRequest { agreed: Some(b"\xff".as_slice().into()), ..OmRequest::default() };
        let stop_message = served(&later.encode_to_vec()).err();
        assert_eq!(stop_message.as_deref(), Some("a request of a newer feature level"));
        for kind in [
            Type::CreateKey,
            Type::CreateSnapshot,
            Type::SnapshotPurge,
            Type::RecoverTrash,
            Type::GetDelegationToken,
        ] {
            assert_eq!(of(kind.into()), None, "{kind:?}");
        }
    }
}
