//! What gateways need of an Ozone Manager; see [`om_proto::gateways`].

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use hadoop_rpc::client::CallError;
use hdds_proto::recovery::Sender;
use om_proto::gateways::{self, Gateway};
use om_proto::{OmRequest, Status};
use parking_lot::Mutex;
use prost::Message;

use super::{Method, OmClient, OmTarget, SUBMIT, status_error};
use crate::{ClientError, OzoneClient};

/// A callback that receives a request and the index of its log entry, whatever the status of its response.
pub type LogObserver = Arc<dyn Fn(&OmRequest, u64) + Send + Sync>;

/// The epochs in the responses to heartbeats. Every restore, rebuild and recovery of the Ozone Managers begins a new one.
#[derive(Default)]
pub(super) struct Epochs {
    /// The last epoch of each member, by node id. Former members may still respond beside a restored one, with another epoch.
    numbers: Mutex<HashMap<String, u64>>,
    changes: AtomicU64,
    has_heartbeats: AtomicBool,
}

impl Epochs {
    /// Records a member's epoch. Its first response counts as a change unless it has the original epoch,
    /// since a restore may have come just before that response.
    fn note(&self, node: &str, number: u64) {
        if self.numbers.lock().insert(node.to_owned(), number).unwrap_or(0) != number {
            self.changes.fetch_add(1, Ordering::Relaxed);
        }
    }
}

impl OzoneClient {
    /// Returns a client that calls `observer` for each request of an S3 user that the Ozone Manager has logged. A retried request has
    /// the index at which it was applied. Java Ozone reports no index.
    #[must_use]
    pub fn observing_log(mut self, observer: LogObserver) -> Self {
        self.om.log_observer = Some(observer);
        self
    }
}

pub(super) async fn observed(
    observer: &LogObserver,
    request: OmRequest,
    response: impl Future<Output = Result<Bytes, ClientError>>,
) -> Result<Bytes, ClientError> {
    let response = response.await?;
    if let Some(index) = gateways::log_index(&response) {
        observer(&request, index);
    }
    Ok(response)
}

impl OmClient {
    /// A number that changes when [`Self::report_gateway`] finds that the Ozone Managers may have lost what they had acknowledged.
    pub(crate) fn epoch_changes(&self) -> u64 {
        self.inner.epochs.changes.load(Ordering::Relaxed)
    }

    /// Whether this client or one of its clones has called [`Self::report_gateway`].
    pub(crate) fn is_gateway(&self) -> bool {
        self.inner.epochs.has_heartbeats.load(Ordering::Relaxed)
    }

    /// The gateways that report to the Ozone Manager.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn list_gateways(&self) -> Result<Vec<Gateway>, ClientError> {
        let reply =
            self.ask_leader_as(Method { name: gateways::LIST, ..SUBMIT }, Bytes::new()).await?;
        gateways::Gateways::decode(reply)
            .map(|it| it.gateways)
            .map_err(|_| ClientError::Malformed("the list of gateways"))
    }

    /// Sends a gateway's heartbeat to one Ozone Manager, without retries. Later calls also go to the members that the response names. If the
    /// Ozone Manager was restored, the next hsync of each writer of this client and its clones checks that its key is still open.
    ///
    /// # Errors
    /// The Ozone Manager is unreachable or denies the call; `NOT_SUPPORTED_OPERATION` if it is Java Ozone or an earlier release.
    pub async fn report_gateway(
        &self,
        target: &OmTarget,
        gateway: &Gateway,
    ) -> Result<(), ClientError> {
        self.inner.epochs.has_heartbeats.store(true, Ordering::Relaxed);
        let method = Method { name: gateways::HEARTBEAT, ..SUBMIT };
        match self.ask_member(target, method, gateway.encode_to_vec().into()).await {
            Err(ClientError::Rpc(text, Some(CallError::Remote { class, .. })))
                if class.ends_with("RpcNoSuchMethodException") =>
            {
                Err(status_error(Status::NotSupportedOperation.into(), Some(text)))
            }
            response => {
                let response = response?;
                if let Some(epoch) = super::decode::<Sender>(response.clone())?.epoch {
                    self.inner.epochs.note(&target.node, epoch.number);
                }
                let gateways::Gateways { members, machine, .. } = super::decode(response)?;
                if !machine.is_empty() && !gateway.machine.is_empty() {
                    self.inner.contacts.note_machine(&target.node, machine == gateway.machine);
                }
                members.iter().for_each(|it| self.inner.members.learn(self.targets().len(), it));
                Ok(())
            }
        }
    }
}
