//! What the console reads from the `/jmx` of OMs, S3 gateways and datanodes.

use std::time::Duration;

use anyhow::Context;
use futures_util::future::{join_all, try_join};
use ozone_http::PageClient;
use serde::Serialize;
use serde_json::Value;

use crate::traffic::Counters;

const TIMEOUT: Duration = Duration::from_secs(2);
const RESPONSE_BYTES_MAX: usize = 1 << 20;

pub async fn fetch(http: &PageClient, address: &str, pattern: &str) -> anyhow::Result<Vec<Value>> {
    let path = format!("/jmx?qry={pattern}");
    let body = tokio::time::timeout(TIMEOUT, http.get(address, &path, RESPONSE_BYTES_MAX));
    let mut page: Value = serde_json::from_slice(&body.await.context("timed out")??)?;
    let beans = page.get_mut("beans").context("the response has no beans")?;
    Ok(serde_json::from_value(beans.take())?)
}

pub fn count(bean: &Value, name: &str) -> u64 {
    bean[name].as_u64().unwrap_or_default()
}

/// The sum of the attributes whose names end like this.
fn sum_of(bean: &Value, end: &str) -> u64 {
    let named = bean.as_object().into_iter().flatten().filter(|(name, _)| name.ends_with(end));
    named.filter_map(|(_, value)| value.as_u64()).fold(0, u64::saturating_add)
}

#[derive(Clone, Debug, Default)]
pub struct OmMetrics {
    /// An estimate while the OM rebuilds its sizes.
    pub keys: u64,
    /// Without requests for the service list, which include the console's own probes.
    pub counters: Counters,
}

impl OmMetrics {
    pub async fn fetch(http: &PageClient, om: &cluster_status::Member) -> anyhow::Result<Self> {
        let operations = fetch(http, &om.http, "Hadoop:service=OzoneManager,name=OMMetrics");
        let rpc = fetch(http, &om.http, "Hadoop:service=OzoneManager,name=RpcActivityForPort*");
        let (operations, rpc) = try_join(operations, rpc).await?;
        let (operations, rpc) = operations.first().zip(rpc.first()).context("beans are missing")?;
        Ok(Self::of(&om.id, operations, rpc))
    }

    fn of(om: &str, operations: &Value, rpc: &Value) -> Self {
        let probes = count(operations, "NumGetServiceLists");
        let counters = Counters {
            source: om.to_owned(),
            requests: count(rpc, "RpcProcessingTimeNumOps").saturating_sub(probes),
            failures: sum_of(operations, "Fails"),
            written_bytes: count(operations, "TotalDataCommitted"),
            read_bytes: 0,
            p99_latency_ms: rpc["RpcProcessingTime60s99thPercentileLatency"].as_f64(),
        };
        Self { keys: count(operations, "NumKeys"), counters }
    }
}

/// The sums of the S3 gateways that respond at these web ports; `None` if none does.
pub async fn s3_counters(http: &PageClient, addresses: &[String]) -> Option<Counters> {
    let pattern = "Hadoop:service=S3Gateway,name=S3GatewayMetrics";
    let fetches: Vec<_> = addresses.iter().map(|it| fetch(http, it, pattern)).collect();
    let (mut sources, mut beans) = (Vec::new(), Vec::new());
    for (address, fetched) in addresses.iter().zip(join_all(fetches).await) {
        if let Some(bean) = fetched.ok().and_then(|mut found| found.pop()) {
            sources.push(address.as_str());
            beans.push(bean);
        }
    }
    let sum = |end| beans.iter().map(|bean| sum_of(bean, end)).fold(0, u64::saturating_add);
    (!beans.is_empty()).then(|| Counters {
        source: sources.join(","),
        requests: sum("Success").saturating_add(sum("Failure")),
        failures: sum("Failure"),
        written_bytes: sum("PutKeySuccessLength"),
        read_bytes: sum("GetKeySuccessLength"),
        p99_latency_ms: None,
    })
}

/// What the scanner of a datanode has done since the datanode started.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Scans {
    datanode: String,
    containers: u64,
    bytes: u64,
    corrupt: u64,
    reconciled: u64,
}

impl Scans {
    pub async fn fetch(http: &PageClient, node: &cluster_status::Datanode) -> anyhow::Result<Self> {
        let address = node.http.as_ref().context("it has no HTTP port")?.to_string();
        let pattern = "Hadoop:service=HddsDatanode,name=ContainerDataScannerMetrics*";
        let beans = fetch(&http.for_datanodes(), &address, pattern).await?;
        let sum = |name| beans.iter().map(|bean| count(bean, name)).fold(0, u64::saturating_add);
        Ok(Self {
            datanode: node.id.clone(),
            containers: sum("NumContainersScanned"),
            bytes: sum("NumBytesScanned"),
            corrupt: sum("NumUnHealthyContainers"),
            reconciled: sum("NumContainersReconciled"),
        })
    }
}

/// A data volume of a datanode.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Disk {
    datanode: String,
    path: String,
    state: String,
    capacity_bytes: u64,
    used_bytes: u64,
    remaining_bytes: u64,
}

impl Disk {
    /// Those of one datanode.
    pub async fn fetch(
        http: &PageClient,
        node: &cluster_status::Datanode,
    ) -> anyhow::Result<Vec<Self>> {
        let address = node.http.as_ref().context("it has no HTTP port")?.to_string();
        let pattern = "Hadoop:service=HddsDatanode,name=VolumeInfoMetrics-*";
        let text = |bean: &Value, name: &str| bean[name].as_str().unwrap_or_default().to_owned();
        let beans = fetch(&http.for_datanodes(), &address, pattern).await?;
        let disks = beans.iter().map(|bean| Self {
            datanode: node.id.clone(),
            path: text(bean, "tag.StorageDirectory"),
            state: text(bean, "tag.VolumeState"),
            capacity_bytes: count(bean, "OzoneCapacity"),
            used_bytes: count(bean, "OzoneUsed"),
            remaining_bytes: count(bean, "OzoneAvailable"),
        });
        Ok(disks.collect())
    }
}
