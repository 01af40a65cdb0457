//! Reads the cluster time, so that a client's wrong clock deletes nothing early.

use bytes::{Buf, Bytes};
use chrono::{DateTime, Utc};
use hadoop_rpc::client::CallError;

use super::{Method, OmClient, SUBMIT};
use crate::ClientError;

/// The RPC method that returns both ends of a [`ClusterTime`], in milliseconds since 1970, as big-endian 64-bit numbers.
const METHOD: &str = "getClusterTime";

/// The interval that contains the right time. It is a single point unless the cluster's clocks leave a doubt.
pub(crate) struct ClusterTime {
    pub earliest: DateTime<Utc>,
    pub latest: DateTime<Utc>,
}

impl OmClient {
    /// Java Ozone and earlier releases lack the method, so this machine's clock applies there.
    pub(crate) async fn cluster_time(&self) -> Result<ClusterTime, ClientError> {
        let method = Method { name: METHOD, ..SUBMIT };
        let mut response = match self.ask_leader_as(method, Bytes::new()).await {
            Err(ClientError::Rpc(_, Some(CallError::Remote { class, .. })))
                if class.ends_with("RpcNoSuchMethodException") =>
            {
                let now = Utc::now();
                return Ok(ClusterTime { earliest: now, latest: now });
            }
            response => response?,
        };
        let mut next = || {
            let time = response.try_get_i64().ok().and_then(DateTime::from_timestamp_millis);
            time.ok_or(ClientError::Malformed("the cluster time"))
        };
        Ok(ClusterTime { earliest: next()?, latest: next()? })
    }
}
