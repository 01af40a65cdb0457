//! Values of rows as JSON. The main messages have the fields of the Java classes that they are read into
//! (`OmKeyInfo`, `ContainerInfo`, …); all others have those of their definition in `proto/`.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use container_store::PackLocation;
use om_core::reserved::Reservation;
use ozone_client::Acl;
use prost::Message;
use prost_reflect::{DynamicMessage, FieldDescriptor, ReflectMessage, Value as Field};
use serde_json::{Map, Value, json};
use uuid::Uuid;

use super::keys::text;
use super::snapshots;
use super::tables::BLOCK_DATA;
use crate::descriptors;

/// How a table encodes its values.
#[derive(Clone, Copy)]
pub(super) enum ValueType {
    /// With its full name.
    Message(&'static str),
    Text,
    Long,
    Bytes,
    TransactionInfo,
    Reservation,
    Snapshot(snapshots::Kind),
    /// Blocks and counters in one table.
    SchemaOne,
}

impl ValueType {
    pub fn decode(self, key: &[u8], value: &[u8]) -> Result<Value, String> {
        let is_counter = key.starts_with(b"#") && !key.starts_with(b"#deleting#");
        match self {
            Self::Message(name) => {
                let decoded = descriptors::decode(name, value).map_err(|e| e.to_string())?;
                let mut shown = message(&decoded);
                if name == BLOCK_DATA
                    && let Some(location) = PackLocation::of_row(value)
                {
                    shown["pack"] = json!({"number": location.pack, "offset": location.offset});
                }
                Ok(shown)
            }
            Self::Text => Ok(text(value).into()),
            Self::Long => match value.try_into() {
                Ok(bytes) => Ok(i64::from_be_bytes(bytes).into()),
                Err(_) => Err(format!("a long has 8 bytes, got {}", value.len())),
            },
            Self::Bytes => Ok(json!({"bytes": BASE64_STANDARD.encode(value)})),
            Self::TransactionInfo => Ok(json!({"transactionInfoString": text(value)})),
            Self::Reservation if is_counter => Self::Bytes.decode(key, value),
            Self::Reservation => {
                let Reservation { block, index } =
                    Reservation::decode(value).map_err(|e| e.to_string())?;
                Ok(
                    json!({"containerID": block.container_id, "localID": block.local_id, "index": index}),
                )
            }
            Self::Snapshot(kind) => kind.decode(key, value),
            Self::SchemaOne if key.starts_with(b"#deleted#") => Self::Bytes.decode(key, value),
            Self::SchemaOne if is_counter => Self::Long.decode(key, value),
            Self::SchemaOne => Self::Message(BLOCK_DATA).decode(key, value),
        }
    }

    /// The simple name of the Java class.
    pub fn type_name(self) -> &'static str {
        match self {
            Self::Message(name) => match name.rsplit('.').next().unwrap_or(name) {
                "VolumeInfo" => "OmVolumeArgs",
                "BucketInfo" => "OmBucketInfo",
                "KeyInfo" => "OmKeyInfo",
                "DirectoryInfo" => "OmDirectoryInfo",
                "RepeatedKeyInfo" => "RepeatedOmKeyInfo",
                "MultipartKeyInfo" => "OmMultipartKeyInfo",
                "ContainerInfoProto" => "ContainerInfo",
                other => other,
            },
            Self::Text => "String",
            Self::Long => "Long",
            Self::Bytes => "ByteString",
            Self::TransactionInfo => "TransactionInfo",
            Self::Reservation => "Reservation",
            Self::Snapshot(kind) => kind.type_name(),
            Self::SchemaOne => "BlockData",
        }
    }
}

pub(super) fn message(source: &DynamicMessage) -> Value {
    let view = View { source, shown: Map::new() };
    let view = match source.descriptor().name() {
        "UUID" => {
            let half = |name| view.get(name).as_i64().unwrap_or_default().cast_unsigned();
            return Uuid::from_u64_pair(half("mostSigBits"), half("leastSigBits"))
                .to_string()
                .into();
        }
        "DatanodeIDProto" => return view.get("uuid"),
        "PipelineID" => return view.first_of("uuid128 id").unwrap_or_default(),
        "OzoneAclInfo" => acl(view),
        "VolumeInfo" => view.always(
            "metadata objectID updateID adminName ownerName volume creationTime modificationTime \
             quotaInBytes quotaInNamespace usedNamespace acls=volumeAcls refCount",
        ),
        "BucketInfo" => bucket(view),
        "DefaultReplicationConfig" => {
            view.if_set("ecReplicationConfig").replication("type", "factor")
        }
        "ECReplicationConfig" => {
            let codec = view.text("codec").to_uppercase();
            view.always("data parity ecChunkSize").with("codec", codec)
        }
        "KeyInfo" => key(view),
        "KeyLocationList" => key_locations(view),
        "KeyLocation" => view.always("blockID length offset createVersion partNumber"),
        "BlockID" => view.always("containerBlockID blockCommitSequenceId"),
        "DirectoryInfo" => view
            .always("metadata objectID updateID parentObjectID=parentID name")
            .if_set("owner=ownerName")
            .always("creationTime modificationTime acls"),
        "RepeatedKeyInfo" => view.always("omKeyInfoList=keyInfo bucketId"),
        "MultipartKeyInfo" => multipart_upload(view),
        "SnapshotInfo" => snapshot(view),
        "ContainerInfoProto" => container(view),
        "Pipeline" => pipeline(view),
        "BlockData" => block(view),
        "DatanodeBlockID" => {
            let id =
                json!({"containerID": view.get("containerID"), "localID": view.get("localID")});
            let is_ec = view.get("replicaIndex") != 0;
            let view = view.with("containerBlockID", id).always("blockCommitSequenceId");
            if is_ec { view.always("replicaIndex") } else { view }
        }
        _ => {
            let fields = source.fields();
            return fields
                .map(|(field, value)| (field.name().to_owned(), show(&field, value)))
                .collect();
        }
    };
    Value::Object(view.shown)
}

/// Numbers are signed, as in Java and in the keys of rows.
fn show(field: &FieldDescriptor, value: &Field) -> Value {
    match value {
        Field::Bool(value) => (*value).into(),
        Field::I32(number) => (*number).into(),
        Field::I64(number) => (*number).into(),
        Field::U32(number) => (*number).into(),
        Field::U64(number) => number.cast_signed().into(),
        Field::F32(number) => (*number).into(),
        Field::F64(number) => (*number).into(),
        Field::String(text) => text.as_str().into(),
        Field::Bytes(bytes) if field.name().ends_with("TransactionInfo") => text(bytes).into(),
        Field::Bytes(bytes) => hex::encode(bytes).into(),
        Field::EnumNumber(number) => descriptors::enum_name(&field.kind(), *number).into(),
        Field::Message(inner) => message(inner),
        Field::List(pairs)
            if field.kind().as_message().is_some_and(|of| of.name() == "KeyValue") =>
        {
            let pairs = pairs.iter().filter_map(Field::as_message);
            let views = pairs.map(|source| View { source, shown: Map::new() });
            views.map(|pair| (pair.text("key"), pair.get("value"))).collect()
        }
        Field::List(items) => items.iter().map(|item| show(field, item)).collect(),
        Field::Map(_) => format!("{value:?}").into(),
    }
}

/// A JSON object that is put together from the fields of a message. A list of fields has names, or
/// `javaName=protoName`, between spaces.
struct View<'a> {
    source: &'a DynamicMessage,
    shown: Map<String, Value>,
}

impl View<'_> {
    /// The field, or its default.
    fn get(&self, name: &str) -> Value {
        let field = self.source.descriptor().get_field_by_name(name);
        let field = field.expect("the schemas of all tables are derived in a test");
        show(&field, &self.source.get_field(&field))
    }

    fn text(&self, name: &str) -> String {
        self.get(name).as_str().unwrap_or_default().to_owned()
    }

    fn first_of(&self, names: &str) -> Option<Value> {
        names.split(' ').find(|name| self.source.has_field_by_name(name)).map(|name| self.get(name))
    }

    fn with(mut self, name: &str, value: impl Into<Value>) -> Self {
        let value = value.into();
        if !value.is_null() {
            self.shown.insert(name.to_owned(), value);
        }
        self
    }

    fn always(self, fields: &str) -> Self {
        names(fields).fold(self, |view, (shown, name)| {
            let value = view.get(name);
            view.with(shown, value)
        })
    }

    fn if_set(self, fields: &str) -> Self {
        names(fields).fold(self, |view, (shown, name)| {
            let value = view.first_of(name);
            view.with(shown, value)
        })
    }

    /// A time in milliseconds as Jackson prints an `Instant`: in seconds.
    fn seconds(self, shown: &str, name: &str) -> Self {
        let seconds = self.get(name).as_f64().map(|milliseconds| milliseconds / 1000.0);
        self.with(shown, seconds)
    }

    fn replication(self, kind: &str, factor: &str) -> Self {
        let config = match self.get(kind) {
            kind if kind == "EC" => self.get("ecReplicationConfig"),
            kind => json!({"replicationFactor": self.get(factor), "replicationType": kind}),
        };
        self.with("replicationConfig", config)
    }
}

fn names(fields: &str) -> impl Iterator<Item = (&str, &str)> {
    fields.split_whitespace().map(|field| field.split_once('=').unwrap_or((field, field)))
}

/// The Java tool leaves the rights out.
fn acl(view: View<'_>) -> View<'_> {
    let bits = hex::decode(view.text("rights")).unwrap_or_default();
    let rights = u16::from_le_bytes([0, 1].map(|at| bits.get(at).copied().unwrap_or(0)));
    let (kind, scope) = (Default::default(), Default::default());
    let names = Acl { kind, name: String::new(), rights, scope }.right_names();
    view.always("type name aclScope").with("aclList", names)
}

fn bucket(view: View<'_>) -> View<'_> {
    view.always("metadata objectID updateID volumeName bucketName acls isVersionEnabled")
        .always("storageType creationTime modificationTime")
        .if_set("bekInfo=beinfo defaultReplicationConfig sourceVolume sourceBucket")
        .always("usedBytes usedNamespace quotaInBytes quotaInNamespace")
        .always("snapshotUsedBytes snapshotUsedNamespace bucketLayout")
        .if_set("owner")
}

fn key(view: View<'_>) -> View<'_> {
    let name = view.text("keyName");
    let file_name = name.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
    view.always("metadata objectID updateID parentObjectID=parentID volumeName bucketName keyName")
        .always("dataSize keyLocationVersions=keyLocationList creationTime modificationTime")
        .replication("type", "factor")
        .if_set("encInfo=fileEncryptionInfo fileChecksum")
        .always("isFile")
        .with("fileName", file_name)
        .if_set("ownerName")
        .always("acls tags")
        .if_set("expectedDataGeneration")
}

fn key_locations(view: View<'_>) -> View<'_> {
    let mut by_version = Map::from_iter([(view.get("version").to_string(), json!([]))]);
    if let Value::Array(locations) = view.get("keyLocations") {
        for location in locations {
            let version = by_version.entry(location["createVersion"].to_string());
            if let Value::Array(group) = version.or_insert(json!([])) {
                group.push(location);
            }
        }
    }
    view.always("version").with("locationVersionMap", by_version).always("isMultipartKey")
}

fn multipart_upload(view: View<'_>) -> View<'_> {
    let parts = json!({"sorted": view.get("partKeyInfoList")});
    view.always("objectID updateID uploadID")
        .if_set("volumeName bucketName keyName ownerName")
        .always("acls creationTime")
        .replication("type", "factor")
        .with("partKeyInfoMap", parts)
        .always("parentID schemaVersion")
}

fn snapshot(view: View<'_>) -> View<'_> {
    view.always("snapshotId=snapshotID name volumeName bucketName snapshotStatus")
        .always("creationTime deletionTime")
        .if_set("pathPreviousSnapshotId=pathPreviousSnapshotID")
        .if_set("globalPreviousSnapshotId=globalPreviousSnapshotID")
        .always("snapshotPath deepClean sstFiltered referencedSize referencedReplicatedSize")
        .always("exclusiveSize exclusiveReplicatedSize exclusiveSizeDeltaFromDirDeepCleaning")
        .always("exclusiveReplicatedSizeDeltaFromDirDeepCleaning deepCleanedDeletedDir")
        .if_set("createTransactionInfo lastTransactionInfo")
}

fn container(view: View<'_>) -> View<'_> {
    view.always("state")
        .seconds("stateEnterTime", "stateEnterTime")
        .if_set("pipelineID")
        .replication("replicationType", "replicationFactor")
        .always(
            "usedBytes numberOfKeys owner containerID deleteTransactionId sequenceId suppressed",
        )
}

fn pipeline(view: View<'_>) -> View<'_> {
    let (members, indexes) = (view.get("members"), view.get("memberReplicaIndexes"));
    let (mut status, mut replica_indexes) = (Map::new(), Map::new());
    for (at, member) in members.as_array().into_iter().flatten().enumerate() {
        let text = |name: &str| member[name].as_str();
        let id = text("id").or(text("uuid128")).or(text("uuid")).unwrap_or_default();
        let (host, ip) = (text("hostName").unwrap_or(""), text("ipAddress").unwrap_or(""));
        let node = format!("{id}({host}/{ip})");
        // The time of a node's last report is not stored.
        status.insert(node.clone(), json!(-1));
        replica_indexes.insert(node, indexes.get(at).cloned().unwrap_or(json!(0)));
    }
    let node = |names| view.first_of(names).map(|id| json!({"uuid": id}));
    let leader = node("leaderDatanodeID leaderID128 leaderID");
    let suggested = node("suggestedLeaderDatanodeID suggestedLeaderID");
    let (id, state) = (json!({"id": view.get("id")}), view.text("state"));
    view.with("id", id)
        .replication("type", "factor")
        .with("state", state.trim_start_matches("PIPELINE_"))
        .with("nodeStatus", status)
        .with("replicaIndexes", replica_indexes)
        .with("leaderId", leader)
        .seconds("creationTimestamp", "creationTimeStamp")
        .with("suggestedLeaderId", suggested)
}

fn block(view: View<'_>) -> View<'_> {
    let chunks = view.get("chunks");
    let lengths = chunks.as_array().into_iter().flatten().filter_map(|chunk| chunk["len"].as_i64());
    let size = lengths.fold(0, i64::saturating_add);
    view.always("blockID metadata").with("chunkList", chunks).with("size", size)
}
