//! Datanodes, pipelines and containers as the Java tools print them, in lines and in JSON.

use chrono::{SecondsFormat, Utc};
use hdds_proto::convert;
use hdds_proto::hdds::{
    ContainerInfoProto, DatanodeDetailsProto, NodeOperationalState, Pipeline, PipelineState, Port,
    ScmContainerReplicaProto,
};
use hdds_types::ReplicationConfig;
use hdds_types::network::DEFAULT_RACK;
use ozone_cli::json::instant;
use ozone_cli::model;
use serde_json::{Map, Value, json};

/// A datanode's id.
pub fn id(details: &DatanodeDetailsProto) -> String {
    convert::datanode_id(details).map(|id| id.to_string()).unwrap_or_default()
}

/// Its rack.
pub fn location(details: &DatanodeDetailsProto) -> &str {
    details.network_location.as_deref().unwrap_or(DEFAULT_RACK)
}

/// What it is meant to do, as it said last.
pub fn persisted(details: &DatanodeDetailsProto) -> &'static str {
    let known = details.persisted_op_state.and_then(|state| state.try_into().ok());
    known.unwrap_or(NodeOperationalState::InService).as_str_name()
}

/// `id(host/ip)`.
fn full_name(details: &DatanodeDetailsProto) -> String {
    format!("{}({}/{})", id(details), details.host_name, details.ip_address)
}

/// Ports, as a list of names and numbers.
pub fn ports(ports: &[Port]) -> Value {
    ports.iter().map(|port| json!({ "name": port.name, "value": port.value })).collect()
}

/// `ip`, `/rack/id` and whatever else `DatanodeDetails` has.
pub fn datanode(details: &DatanodeDetailsProto) -> Value {
    let (id, rack) = (id(details), location(details));
    let path = format!("{}/{id}", rack.trim_end_matches('/'));
    let port = |name: &str| {
        let port = details.ports.iter().find(|port| port.name == name);
        port.map(|port| json!({ "name": port.name, "value": port.value }))
    };
    let mut map = Map::new();
    let mut put = |key: &str, value: Value| map.insert(key.to_owned(), value);
    put("level", json!(path.matches('/').count() + 1));
    put("cost", json!(0));
    put("id", uuid(&id));
    put("ipAddress", json!(details.ip_address));
    put("hostName", json!(details.host_name));
    put("ports", ports(&details.ports));
    put("setupTime", json!(0));
    put("persistedOpState", json!(persisted(details)));
    put("persistedOpStateExpiryEpochSec", json!(details.persisted_op_state_expiry.unwrap_or(0)));
    put("initialVersion", json!(0));
    put("currentVersion", json!(details.current_version.unwrap_or(0)));
    put("uuidString", json!(id));
    put("ipAddressAsByteString", text(&details.ip_address));
    put("hostNameAsByteString", text(&details.host_name));
    for (key, name) in [("ratisPort", "RATIS"), ("standalonePort", "STANDALONE")] {
        if let Some(port) = port(name) {
            put(key, port);
        }
    }
    let persisted = persisted(details);
    put("decommissioned", json!(persisted.starts_with("DECOMMISSION")));
    put("maintenance", json!(persisted.ends_with("MAINTENANCE")));
    put("numOfLeaves", json!(1));
    put("networkLocation", json!(rack));
    put("networkName", json!(id));
    put("networkLocationAsByteString", text(rack));
    put("networkNameAsByteString", text(&id));
    put("networkFullPath", json!(path));
    Value::Object(map)
}

/// What Jackson makes of a `ByteString`.
fn bytes(text: &str) -> Value {
    json!({ "validUtf8": true, "empty": text.is_empty() })
}

fn text(text: &str) -> Value {
    json!({ "string": text, "bytes": bytes(text) })
}

fn uuid(id: &str) -> Value {
    json!({ "uuid": id, "byteString": bytes(id) })
}

/// A pipeline's id.
pub fn pipeline_id(pipeline: &Pipeline) -> String {
    convert::pipeline_id(&pipeline.id).map(|id| id.to_string()).unwrap_or_default()
}

/// `OPEN`, `CLOSED` and so on.
pub fn pipeline_state(pipeline: &Pipeline) -> &'static str {
    let name = PipelineState::as_str_name(&pipeline.state());
    name.strip_prefix("PIPELINE_").unwrap_or(name)
}

/// What it is made for; `None` if its fields do not fit each other.
pub fn replication_of(pipeline: &Pipeline) -> Option<ReplicationConfig> {
    convert::replication(
        pipeline.r#type().into(),
        pipeline.factor,
        pipeline.ec_replication_config.as_ref(),
    )
}

/// As Java writes a replication: it has its own spelling for one type.
pub fn replication(config: Option<ReplicationConfig>) -> String {
    config.map(|config| config.to_string().replace("STAND_ALONE", "STANDALONE")).unwrap_or_default()
}

/// The datanode that leads a pipeline, if that is known.
pub fn leader(pipeline: &Pipeline) -> Option<String> {
    let halves = pipeline.leader_datanode_id.as_ref().map(|id| id.uuid);
    match halves.or(pipeline.leader_id128) {
        Some(halves) => Some(convert::uuid(&halves).to_string()),
        None => pipeline.leader_id.clone().filter(|id| !id.is_empty()),
    }
}

fn replica_index(pipeline: &Pipeline, member: usize) -> u32 {
    pipeline.member_replica_indexes.get(member).copied().unwrap_or(0)
}

fn created(pipeline: &Pipeline) -> i64 {
    pipeline.creation_time_stamp.unwrap_or(0).cast_signed()
}

/// A pipeline in one line.
pub fn pipeline_line(pipeline: &Pipeline) -> String {
    let member = |(at, details)| {
        format!(" {{{}, ReplicaIndex: {}}},", full_name(details), replica_index(pipeline, at))
    };
    format!(
        "Pipeline{{ Id: {}, Nodes: [{}], ReplicationConfig: {}, State:{}, leaderId:{}, CreationTimestamp{}[Etc/UTC]}}",
        pipeline_id(pipeline),
        pipeline.members.iter().enumerate().map(member).collect::<String>(),
        replication(replication_of(pipeline)),
        pipeline_state(pipeline),
        leader(pipeline).unwrap_or_default(),
        instant(created(pipeline)),
    )
}

/// A pipeline as JSON.
pub fn pipeline(pipeline: &Pipeline) -> Value {
    let members: Vec<Value> = pipeline.members.iter().map(datanode).collect();
    let leader = leader(pipeline);
    let leads = |details: &&DatanodeDetailsProto| leader.as_deref() == Some(id(details).as_str());
    let indexes = pipeline.members.iter().enumerate();
    let indexes: Map<String, Value> = indexes
        .map(|(at, details)| (full_name(details), json!(replica_index(pipeline, at))))
        .collect();
    let suggested = pipeline.suggested_leader_datanode_id.as_ref().map(|id| id.uuid);
    let suggested = suggested.or(pipeline.suggested_leader_id);
    let first = members.first().cloned();
    let of_leader = pipeline.members.iter().find(leads).map(datanode);
    let config = replication_of(pipeline);
    let fields = [
        ("id", Some(json!({ "id": pipeline_id(pipeline) }))),
        ("replicationConfig", config.map(model::replication)),
        ("replicaIndexes", Some(Value::Object(indexes))),
        ("nodesInOrder", Some(json!(members))),
        ("leaderId", leader.as_deref().map(uuid)),
        ("creationTimestamp", Some(json!(instant(created(pipeline))))),
        ("suggestedLeaderId", suggested.map(|halves| uuid(&convert::uuid(&halves).to_string()))),
        ("stateEnterTime", Some(json!(Utc::now().to_rfc3339_opts(SecondsFormat::Nanos, true)))),
        ("empty", Some(json!(members.is_empty()))),
        ("type", config.map(|config| json!(config.type_name()))),
        ("pipelineState", Some(json!(pipeline_state(pipeline)))),
        ("nodes", Some(json!(members))),
        ("leaderNode", of_leader),
        ("firstNode", first.clone()),
        ("closestNode", first),
        ("healthy", Some(json!(false))),
    ];
    fields.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect()
}

/// A container as JSON.
pub fn container(info: &ContainerInfoProto) -> Value {
    let state = info.state().as_str_name();
    let config = convert::replication(
        info.replication_type,
        info.replication_factor,
        info.ec_replication_config.as_ref(),
    );
    json!({
        "state": state,
        "stateEnterTime": instant(info.state_enter_time.unwrap_or(0)),
        "replicationConfig": config.map(model::replication),
        "usedBytes": info.used_bytes,
        "numberOfKeys": info.number_of_keys,
        "lastUsed": Utc::now().to_rfc3339_opts(SecondsFormat::Nanos, true),
        "owner": info.owner,
        "containerID": info.container_id,
        "deleteTransactionId": info.delete_transaction_id.unwrap_or(0),
        "sequenceId": info.sequence_id.unwrap_or(0),
        "healthState": "HEALTHY",
        "open": state == "OPEN",
        "deleted": state == "DELETED",
    })
}

/// A replica as JSON.
pub fn replica(replica: &ScmContainerReplicaProto) -> Value {
    json!({
        "containerID": replica.container_id,
        "state": replica.state,
        "datanodeDetails": datanode(&replica.datanode_details),
        "placeOfBirth": uuid(&replica.place_of_birth),
        "sequenceId": replica.sequence_id,
        "keyCount": replica.key_count,
        "bytesUsed": replica.bytes_used,
        "replicaIndex": replica.replica_index.unwrap_or(-1),
        "dataChecksum": format!("{:x}", replica.data_checksum.unwrap_or(0)),
    })
}

/// A size with two digits behind the point and a unit: `12.05 GB`.
pub fn size(bytes: i64) -> String {
    const UNITS: [&str; 7] = ["", "K", "M", "G", "T", "P", "E"];
    let (sign, bytes) = (if bytes < 0 { "-" } else { "" }, bytes.unsigned_abs());
    let mut power = bytes.checked_ilog2().map_or(0, |bits| (bits / 10) as usize);
    let unit = 1_u64 << (10 * power);
    if bytes % unit == 0 {
        return format!("{sign}{} {}B", bytes / unit, UNITS[power]);
    }
    #[allow(clippy::cast_precision_loss, reason = "two digits are shown")]
    let mut value = bytes as f64 / unit as f64;
    // Rounded up, it is one of the next unit.
    if value >= 1023.995 && power + 1 < UNITS.len() {
        (power, value) = (power + 1, value / 1024.0);
    }
    format!("{sign}{value:.2} {}B", UNITS[power])
}

/// A time in milliseconds since 1970 as `java.util.Date` prints it, in UTC.
pub fn java_date(milliseconds: i64) -> String {
    let time = chrono::DateTime::from_timestamp_millis(milliseconds).unwrap_or_default();
    time.format("%a %b %d %H:%M:%S UTC %Y").to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_two_digits_unless_they_are_whole() {
        assert_eq!(size(0), "0 B");
        assert_eq!(size(1023), "1023 B");
        assert_eq!(size(5 << 30), "5 GB");
        assert_eq!(size(270_553_174_016), "251.97 GB");
        assert_eq!(size((1 << 30) - 1), "1.00 GB");
        assert_eq!(size(-2048), "-2 KB");
    }
}
