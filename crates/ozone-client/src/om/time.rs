//! Reads the cluster time, so that a client's clock or time zone deletes nothing early.

use bytes::{Buf, Bytes};
use chrono::{DateTime, FixedOffset, Local, Offset, TimeZone, Utc};

use super::{Method, OmClient, SUBMIT};
use crate::ClientError;

/// The RPC method that returns both ends of a [`ClusterTime`], in milliseconds since 1970, as big-endian 64-bit numbers.
const CLUSTER_TIME: Method = Method { name: "getClusterTime", ..SUBMIT };
/// The RPC method that takes one such time, and returns the leader's seconds east of UTC as a big-endian 32-bit number.
const UTC_OFFSET: Method = Method { name: "getUtcOffset", ..SUBMIT };

/// The interval that contains the right time. It is a single point unless the cluster's clocks leave a doubt.
pub(crate) struct ClusterTime {
    pub earliest: DateTime<Utc>,
    pub latest: DateTime<Utc>,
}

impl OmClient {
    /// Reads the cluster time, or this machine's clock if the Ozone Manager lacks the method.
    pub(crate) async fn cluster_time(&self) -> Result<ClusterTime, ClientError> {
        let Some(mut response) = self.call_if_supported(CLUSTER_TIME, Bytes::new()).await? else {
            let now = Utc::now();
            return Ok(ClusterTime { earliest: now, latest: now });
        };
        let mut next = || {
            let time = response.try_get_i64().ok().and_then(DateTime::from_timestamp_millis);
            time.ok_or(ClientError::Malformed("the cluster time"))
        };
        Ok(ClusterTime { earliest: next()?, latest: next()? })
    }

    /// The offset of the leader's time zone at a time, or that of this machine's zone if the Ozone Manager lacks the method.
    pub(crate) async fn utc_offset(&self, time_ms: i64) -> Result<FixedOffset, ClientError> {
        let request = Bytes::copy_from_slice(&time_ms.to_be_bytes());
        let offset = match self.call_if_supported(UTC_OFFSET, request).await? {
            Some(mut response) => response.try_get_i32().ok().and_then(FixedOffset::east_opt),
            None => Local.timestamp_millis_opt(time_ms).single().map(|time| time.offset().fix()),
        };
        offset.ok_or(ClientError::Malformed("the time zone"))
    }
}
