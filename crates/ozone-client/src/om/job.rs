//! Jobs: requests that build on each other, and so must all meet one history of the Ozone Manager (OM).

use std::sync::Arc;

use bytes::Bytes;
use om_proto::OmRequest;
use om_proto::recovery::{EpochNotice, JobStep};
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::Notify;

use super::{OmClient, decode_response};
use crate::{ClientError, OzoneClient};

/// The epoch that the clients of one [`OzoneClient::for_job`] share.
#[derive(Default)]
#[non_exhaustive]
pub struct Job {
    epochs: Mutex<Epochs>,
    noticed: Notify,
}

#[derive(Default, Clone, Copy)]
struct Epochs {
    /// The epoch in which the job writes: that of the first response, until the job resumes in another.
    own: Option<u64>,
    /// The last epoch that an OM has named.
    latest: Option<u64>,
}

impl Job {
    /// Waits until a response shows that the OM is in another epoch than the job, and returns that epoch.
    pub async fn interrupted(&self) -> u64 {
        loop {
            let noticed = self.noticed.notified();
            let Epochs { own, latest } = *self.epochs.lock();
            match latest {
                Some(epoch) if latest != own => return epoch,
                _ => noticed.await,
            }
        }
    }

    /// Lets the job write in the epoch from [`Self::interrupted`]. The caller must have checked since that the OM still has all
    /// that the job builds on.
    pub fn resume_in(&self, epoch: u64) {
        self.epochs.lock().own = Some(epoch);
    }

    /// Records the epoch of a response. A rejection becomes an error without a status, since a caller
    /// could mistake a status for a fact about its key.
    pub(super) fn receive(&self, response: Bytes) -> Result<Bytes, ClientError> {
        let EpochNotice { epoch, is_rejected, .. } = EpochNotice::of(&response);
        if epoch.is_some() {
            let mut epochs = self.epochs.lock();
            *epochs = Epochs { own: epochs.own.or(epoch), latest: epoch };
            self.noticed.notify_waiters();
        }
        if is_rejected {
            return Err(ClientError::Rpc(decode_response(response)?.message().to_owned(), None));
        }
        Ok(response)
    }
}

impl OzoneClient {
    /// Returns a client for one job of several steps. If the OM is restored or recovered after its first response, the earlier steps
    /// may be lost, so all further writes fail with [`ClientError::Rpc`]. Reads go on. Java Ozone and earlier releases reject nothing.
    ///
    /// Clients that derive from it, also by this method, belong to the same job.
    #[must_use]
    pub fn for_job(&self) -> Self {
        let mut client = self.clone();
        client.om.job.get_or_insert_default();
        client
    }

    /// The job of a client from [`Self::for_job`].
    pub fn job(&self) -> Option<Arc<Job>> {
        self.om.job.clone()
    }
}

impl OmClient {
    /// Encodes a request. If this client belongs to a job, the job's epoch is appended.
    pub(super) fn encode(&self, request: &OmRequest) -> Bytes {
        let mut body = request.encoded();
        if let Some(job) = &self.job {
            body.extend(JobStep::new(job.epochs.lock().own).encode_to_vec());
        }
        body.into()
    }
}
