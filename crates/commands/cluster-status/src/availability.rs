//! What clients can read and write, according to SCM's probes of the datanodes. The operator's machine need not reach the datanodes itself.

use std::collections::BTreeSet;

use hdds_client::scm::ScmClient;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// What unreachable datanodes mean for clients.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Availability {
    /// The UUIDs of the datanodes that SCM cannot reach.
    pub unreachable_datanodes: BTreeSet<String>,
    /// The number of containers with too few reachable replicas.
    pub unreadable_containers: u64,
    /// Whether SCM has stopped counting at its limit, so that more containers may be unreadable.
    pub has_more_unreadable: bool,
    /// The ids of some unreadable containers.
    pub unreadable_samples: Vec<u64>,
    /// The replication configs without a pipeline that can commit.
    pub unwritable_replications: Vec<String>,
    /// The running datanodes that SCM rejects because another datanode has their id.
    #[serde(default)]
    pub duplicate_datanodes: Vec<DuplicateDatanode>,
}

/// Two machines with one datanode id.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct DuplicateDatanode {
    /// The UUID that both datanodes use.
    pub id: String,
    /// The host name of the datanode that SCM has accepted.
    pub host: String,
    /// The host name and address of the datanode that SCM has accepted.
    pub owner: String,
    /// The host name and address of the datanode that SCM rejects.
    pub rejected: String,
    /// For how long SCM has rejected the second datanode.
    pub for_seconds: u64,
}

impl Availability {
    pub(crate) async fn query(scm: &ScmClient) -> Option<Self> {
        let beans = scm.metrics("Ozonide:name=Availability").await.ok()?;
        Self::deserialize(serde_json::from_str::<Value>(&beans).ok()?.pointer("/beans/0")?).ok()
    }
}
