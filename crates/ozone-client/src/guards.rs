//! The guards of S3 access, which the Ozone Managers store for all gateways and consoles.

use om_proto::Status;
use om_proto::extended::{self, Extended};
use om_proto::guards::Query;
pub use om_proto::guards::{Change, Guards, Mode, Response};
use ozone_config::{ConfigError, Configuration};

use crate::{ClientError, OzoneClient};

const ACCESS_CONTROL: &str = "ozonide.s3.access.control";

/// The value of `ozonide.s3.access.control`; `None` if it is unset or empty.
///
/// # Errors
/// The value is malformed.
pub fn setting(conf: &Configuration) -> Result<Option<bool>, ConfigError> {
    let is_set = conf.is_set(ACCESS_CONTROL)
        && conf.get(ACCESS_CONTROL)?.is_some_and(|text| !text.trim().is_empty());
    is_set.then(|| conf.boolean(ACCESS_CONTROL, false)).transpose()
}

impl OzoneClient {
    /// Reads the guards. Java Ozone and earlier releases have none, which yields an empty response.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn guards(&self) -> Result<Response, ClientError> {
        self.query_guards(Query::default()).await
    }

    /// For a proxy of `holder`, or an S3 administrator: checks that the holder's key file, which was issued at this time, is not revoked.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` if it is, or see [`ClientError`].
    pub async fn check_key_file(&self, holder: &str, issued_ms: u64) -> Result<(), ClientError> {
        let mut query = Query::default();
        (query.key_holder, query.key_issued) = (Some(holder.to_owned()), Some(issued_ms));
        self.query_guards(query).await.map(drop)
    }

    async fn query_guards(&self, query: Query) -> Result<Response, ClientError> {
        let request = Extended::ReadGuards(query).into_request();
        match Box::pin(self.om().submit(request)).await {
            Err(error) if error.status() == Some(Status::NotSupportedOperation) => {
                Ok(Response::default())
            }
            response => {
                extended::read_result(&response?).ok_or(ClientError::Malformed("the guards"))
            }
        }
    }

    /// Changes the guards that `change` names. Gateways follow within a second.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` unless the caller is an administrator, or `NOT_SUPPORTED_OPERATION` before the upgrade is finalized.
    pub async fn change_guards(&self, change: Change) -> Result<(), ClientError> {
        Box::pin(self.om().submit(Extended::ChangeGuards(change).into_request())).await.map(drop)
    }

    /// Returns a client with which an S3 administrator may look up any bucket, also where Ranger does not allow that.
    #[must_use]
    pub fn for_bucket_lookups(&self) -> Self {
        let mut client = self.clone();
        client.om.looks_up_buckets = true;
        client
    }

    /// What a gateway with this configuration enforces.
    ///
    /// # Errors
    /// The setting is malformed, or see [`ClientError`].
    pub async fn access_mode(&self, conf: &Configuration) -> Result<Mode, ClientError> {
        let setting = setting(conf)?;
        Ok(self.guards().await?.guards.unwrap_or_default().mode(setting))
    }
}
