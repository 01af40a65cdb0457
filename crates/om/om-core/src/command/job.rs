//! The epoch of a client's job, in requests and responses. [`epoch`] has the rule.

use bytes::Bytes;
use om_proto::OmRequest;
use om_proto::extended::Extended;
use om_proto::recovery::{EpochNotice, JobStep};

use crate::Operation;
use crate::namespace::Namespace;
use crate::rules::epoch;

/// Lets the leader prepare a job's write, unless the job is of another epoch.
///
/// # Errors
/// The encoded response that rejects the write.
pub fn admit(
    ns: &Namespace<'_>,
    step: JobStep,
    operation: &Operation,
    request: &OmRequest,
) -> Result<(), Bytes> {
    // A rejected job must still be able to free its blocks, and to unpin its snapshot.
    let is_exempt = matches!(operation, Operation::Abort(_))
        || matches!(operation.extended(), Some(Extended::Restore(it)) if it.session != 0);
    let Some(own) = step.epoch.filter(|_| !is_exempt) else { return Ok(()) };
    let Err(failure) = epoch::check_job(ns, own, operation.name()) else { return Ok(()) };
    let mut reply = super::reply_to(request);
    super::set_error(&mut reply, failure.into_error());
    Err(EpochNotice::REJECTION.append_to(&reply.encoded()))
}

/// Adds the current epoch to the response to a job that does not have it.
pub fn announce(ns: &Namespace<'_>, step: JobStep, response: Bytes) -> Bytes {
    match epoch::current(ns) {
        Ok(epoch) if step.epoch != Some(epoch) => EpochNotice::new(epoch).append_to(&response),
        // After a failed read, the job learns the epoch from its next response.
        _ => response,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use om_proto::abort::{Abort, OpenKeyId};
    use om_proto::snapshot::Restore;
    use om_proto::{KeyInfo, Type};
    use ozone_db::MemoryStore;

    use super::*;
    use crate::{Agreed, TableCache, tables};

    /// What an OM in epoch 500 adds to its response to a job's write.
    fn notice(own: Option<u64>, request: &OmRequest) -> EpochNotice {
        let (cache, agreed) =
            (TableCache::new(Arc::new(MemoryStore::default())), Agreed::default());
        let (mut ns, step) = (Namespace::new(&cache, &agreed), JobStep::new(own));
        ns.put_bytes(tables::META_SLOT, tables::EPOCH_KEY, Some("500 1 om".into()));
        let rejection = admit(&ns, step, &Operation::of_request(request), request).err();
        EpochNotice::of(&announce(&ns, step, rejection.unwrap_or_default()))
    }

    #[test]
    fn a_job_writes_only_in_its_own_epoch_and_learns_of_any_other() {
        let delete = OmRequest { cmd_type: Type::DeleteKey.into(), ..OmRequest::default() };
        assert_eq!(notice(None, &delete), EpochNotice::new(500));
        assert_eq!(notice(Some(500), &delete), EpochNotice::default());
        for other in [0, 499, 501] {
            let notice = notice(Some(other), &delete);
            assert_eq!((notice.is_rejected, notice.epoch), (true, Some(500)), "{other}");
        }
    }

    #[test]
    fn a_job_of_a_former_epoch_may_abort_its_key_and_unpin_its_snapshot() {
        let mut restore = Restore::new("vol1", "bucket1", "monday");
        (restore.session, restore.ends) = (7, true);
        let abort = Abort::Key(OpenKeyId::new(&KeyInfo::default(), 7));
        for request in [restore.into_request(), abort.into_request()] {
            assert_eq!(notice(Some(0), &request), EpochNotice::new(500));
        }
    }
}
