//! Sizes of paths and keys of containers, without a scan.

use om_proto::Status;
use om_proto::extended::Extended;
pub use om_proto::usage::{
    BINS, CHILDREN_MAX, CONTAINER_KEYS_MAX, Capacity, Child, ContainerKey, ContainerKeys, PathKind,
    Quota, Totals, Usage, UsageQuery,
};
use om_proto::usage::{CapacityQuery, ContainerQuery, Response};
use thiserror::Error;

use crate::{ClientError, OzoneClient};

/// Why a query for usage or for a container's keys failed.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum UsageError {
    /// The Ozone Manager is rebuilding its tables; retry later.
    #[error("the Ozone Manager is rebuilding its usage tables (INITIALIZING); retry later")]
    Initializing,
    /// Java Ozone and older releases keep no sizes, and no release has them for paths in snapshots. The text says which applies.
    #[error("{0}")]
    Unsupported(String),
    /// The volume, bucket or path does not exist.
    #[error("path not found")]
    NotFound,
    /// Any other failure, such as PERMISSION_DENIED.
    #[error(transparent)]
    Client(ClientError),
}

impl From<ClientError> for UsageError {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::Om(error) if error.status == Status::NotSupportedOperation => {
                Self::Unsupported(error.message)
            }
            error => match error.status() {
                Some(Status::VolumeNotFound | Status::BucketNotFound | Status::KeyNotFound) => {
                    Self::NotFound
                }
                _ => Self::Client(error),
            },
        }
    }
}

impl OzoneClient {
    /// The size, counts, file size distribution and quota of a path, and a page of its children. It includes every write
    /// that was acknowledged before the call.
    ///
    /// # Errors
    /// See [`UsageError`].
    pub async fn usage(&self, query: &UsageQuery) -> Result<Usage, UsageError> {
        self.ask_usage(Extended::Usage(query.clone())).await?.usage.ok_or(UsageError::Initializing)
    }

    /// A page of the keys and noncurrent versions that have blocks in a container, for administrators. Open keys, parts of
    /// incomplete uploads, deleted keys and keys that only snapshots have are not listed.
    ///
    /// # Errors
    /// See [`UsageError`]. An unknown container has no keys.
    pub async fn container_keys(
        &self,
        container: i64,
        start_after: Option<&str>,
        limit: u32,
    ) -> Result<ContainerKeys, UsageError> {
        let mut query = ContainerQuery::default();
        (query.container, query.limit) = (container, limit);
        query.start_after = start_after.map(str::to_owned);
        self.ask_usage(Extended::ContainerKeys(query)).await?.keys.ok_or(UsageError::Initializing)
    }

    /// The capacity of the cluster; `None` if the Ozone Manager cannot get it from SCM.
    ///
    /// # Errors
    /// See [`UsageError`].
    pub async fn capacity(&self) -> Result<Option<Capacity>, UsageError> {
        Ok(self.ask_usage(Extended::Capacity(CapacityQuery::default())).await?.capacity)
    }

    async fn ask_usage(&self, request: Extended) -> Result<Response, ClientError> {
        let response = self.om.submit(request.into_request()).await?;
        Response::from_response(&response).ok_or(ClientError::Malformed("the usage"))
    }
}
