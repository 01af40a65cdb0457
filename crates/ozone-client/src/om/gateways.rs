//! What gateways need of an Ozone Manager; see [`om_proto::gateways`].

use std::sync::Arc;

use bytes::Bytes;
use hadoop_rpc::client::CallError;
use om_proto::gateways::{self, Gateway};
use om_proto::{OmRequest, Status};
use prost::Message;

use super::{Method, OmClient, OmTarget, SUBMIT, status_error};
use crate::{ClientError, OzoneClient};

/// A callback that receives a request and the index of its log entry, whatever the status of its response.
pub type LogObserver = Arc<dyn Fn(&OmRequest, u64) + Send + Sync>;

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

    /// Sends a gateway's heartbeat to one Ozone Manager, without retries. Later calls also go to the members that it names.
    ///
    /// # Errors
    /// It is unreachable or denies the call; `NOT_SUPPORTED_OPERATION` if it is Java Ozone or an earlier release.
    pub async fn report_gateway(
        &self,
        target: &OmTarget,
        gateway: &Gateway,
    ) -> Result<(), ClientError> {
        let method = Method { name: gateways::HEARTBEAT, ..SUBMIT };
        match self.ask_member(target, method, gateway.encode_to_vec().into()).await {
            Err(ClientError::Rpc(text, Some(CallError::Remote { class, .. })))
                if class.ends_with("RpcNoSuchMethodException") =>
            {
                Err(status_error(Status::NotSupportedOperation.into(), Some(text)))
            }
            response => {
                let members = super::decode::<gateways::Gateways>(response?)?.members;
                members.iter().for_each(|it| self.inner.members.learn(self.targets().len(), it));
                Ok(())
            }
        }
    }
}
