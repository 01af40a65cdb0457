//! Keeps a former leader from serving this client under a lease that has expired while its machine was paused.
//!
//! The pause of a virtual machine stops all its clocks, so only the client can tell how much time has passed. The other members wait
//! for a second before they replace a silent leader. No such pause fits between two requests that follow each other more closely, and
//! any other request makes the leader confirm its leadership.
//!
//! A gateway on the leader's machine is paused with it, and may have requests from outside waiting. So it never accepts the lease.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use om_proto::ReadConsistencyHint;
use om_proto::read_consistency_hint::LocalLeaseContext;
use parking_lot::Mutex;
use tokio::time::Instant;

/// The longest gap after a served request in which a request accepts the lease. It is less than half of the time after which a silent leader
/// is replaced, since one request may be sent into the pause.
const GAP_MAX: Duration = Duration::from_millis(300);
/// The field number of `OMRequest.readConsistencyHint`.
const HINT_FIELD: u32 = 7;

/// The Ozone Managers by node id.
#[derive(Default)]
pub(super) struct Contacts(Mutex<BTreeMap<String, Contact>>);

#[derive(Default)]
struct Contact {
    /// When the latest request that this OM has served was sent.
    served: Option<Instant>,
    /// Whether this OM runs on the machine of this client. Only gateways learn that.
    is_local: Option<bool>,
}

impl Contacts {
    /// Makes an encoded request accept the lease if `node` has served a recent one, and decline it otherwise.
    pub fn guard(&self, node: &str, now: Instant, request: Bytes) -> Bytes {
        let lease_time_ms =
            Some(if self.rules_out_pause(node, now) { GAP_MAX.as_millis() as u64 } else { 0 });
        // Protobuf merges the appended field into the request's hint. Java Ozone reads the context only for the consistency LOCAL_LEASE.
        let context = LocalLeaseContext { log_limit: None, lease_time_ms };
        let hint =
            ReadConsistencyHint { read_consistency: None, local_lease_context: Some(context) };
        let mut request = request.to_vec();
        prost::encoding::message::encode(HINT_FIELD, &hint, &mut request);
        request.into()
    }

    fn rules_out_pause(&self, node: &str, now: Instant) -> bool {
        let all = self.0.lock();
        let Some(contact) = all.get(node) else { return false };
        // If all members share this machine, a pause stops their elections too.
        let pauses_unnoticed =
            contact.is_local == Some(true) && all.values().any(|it| it.is_local == Some(false));
        !pauses_unnoticed && contact.served.is_some_and(|sent| now < sent + GAP_MAX)
    }

    pub fn note_served(&self, node: &str, sent: Instant) {
        let mut all = self.0.lock();
        match all.get_mut(node) {
            Some(contact) => contact.served = contact.served.max(Some(sent)),
            None => all.entry(node.to_owned()).or_default().served = Some(sent),
        }
    }

    pub fn note_machine(&self, node: &str, is_local: bool) {
        self.0.lock().entry(node.to_owned()).or_default().is_local = Some(is_local);
    }
}

#[cfg(test)]
mod tests {
    use om_proto::{OmRequest, ReadConsistencyProto};

    use super::*;

    #[test]
    fn only_a_request_that_closely_follows_a_served_one_accepts_the_lease() {
        let (contacts, start) = (Contacts::default(), Instant::now());
        let consistency = ReadConsistencyProto::LinearizableAllowFollower;
        let request = OmRequest {
            read_consistency_hint: crate::om::hint(consistency),
            ..OmRequest::default()
        };
        let accepts = |node, after| {
            let sent = contacts.guard(node, start + after, request.encoded().into());
            let hint = OmRequest::decoded(&sent).unwrap().read_consistency_hint.unwrap();
            assert_eq!(hint.read_consistency(), consistency);
            hint.local_lease_context.unwrap().lease_time_ms != Some(0)
        };
        assert!(!accepts("om1", Duration::ZERO));
        contacts.note_served("om1", start);
        assert!(accepts("om1", GAP_MAX / 2));
        assert!(!accepts("om2", GAP_MAX / 2));
        assert!(!accepts("om1", GAP_MAX));
    }

    #[test]
    fn a_gateway_declines_the_lease_of_its_own_machine_unless_all_members_run_there() {
        let (contacts, now) = (Contacts::default(), Instant::now());
        for node in ["om1", "om2"] {
            contacts.note_served(node, now);
            contacts.note_machine(node, true);
        }
        assert!(contacts.rules_out_pause("om1", now));
        contacts.note_machine("om2", false);
        assert!(!contacts.rules_out_pause("om1", now));
        assert!(contacts.rules_out_pause("om2", now));
    }
}
