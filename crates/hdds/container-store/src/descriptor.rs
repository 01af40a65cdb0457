//! The `.container` file: YAML, keys in order, with a checksum over itself.
//!
//! ```text
//!  !<KeyValueContainerData>
//!  checksum: <64 hex>      ◄─ sha256(sha256(the same text with 64 NULs in place of the digits))
//!  chunksPath: …
//! ```
//! Reads what SnakeYAML writes (`ContainerDataYaml`); writes the same bytes SnakeYAML would.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use hdds_types::ContainerId;
use ozone_host::Host;
use sha2::{Digest, Sha256};
use thiserror::Error;

use crate::ReplicaState;

/// Metadata of a descriptor: the number of blocks that could not be decoded, and the first of their local ids.
pub(crate) const UNDECODABLE_COUNT: &str = "undecodableBlockCount";
pub(crate) const UNDECODABLE_IDS: &str = "undecodableBlocks";
const TAG: &str = "!<KeyValueContainerData>";
/// How SnakeYAML prints a string of 64 NULs.
const NULL_CHECKSUM: &str = "checksum: !!binary |-\n  \
    AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA==";
/// The only engine and kind there have been since Ozone 1.0.
const DB_TYPE: &str = "RocksDB";
const CONTAINER_TYPE: &str = "KeyValueContainer";
/// The descriptor fields that this version understands.
const KNOWN: [&str; 15] = [
    "checksum",
    "chunksPath",
    "containerDBType",
    "containerID",
    "containerType",
    "dataScanTimestamp",
    "layOutVersion",
    "maxSize",
    "metadata",
    "metadataPath",
    "originNodeId",
    "originPipelineId",
    "replicaIndex",
    "schemaVersion",
    "state",
];
/// Maximum size of a descriptor file, in bytes.
const DESCRIPTOR_BYTES_MAX: u64 = 1 << 20;

/// The contents of a `.container` file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Descriptor {
    /// Directory of the block files.
    pub chunks_path: String,
    /// The container id.
    pub id: ContainerId,
    /// When the data was last scanned, in milliseconds since 1970.
    pub data_scan_timestamp: Option<u64>,
    /// 2 = FILE_PER_BLOCK, 1 = FILE_PER_CHUNK.
    pub layout_version: u32,
    /// Size at which the container is full, in bytes.
    pub bytes_max: u64,
    /// Arbitrary key-value pairs.
    pub metadata: BTreeMap<String, String>,
    /// Directory of this file.
    pub metadata_path: String,
    /// Datanode that created the container.
    pub origin_node: String,
    /// Pipeline through which it was created.
    pub origin_pipeline: String,
    /// The EC replica index, from 1; 0 if the container is not erasure-coded.
    pub replica_index: u32,
    /// Schema of the block table; the oldest files do not say it.
    pub schema_version: String,
    /// State when last written.
    pub state: ReplicaState,
    /// Unknown fields from other versions, with their original lines, which are written back
    /// unchanged.
    pub other: BTreeMap<String, String>,
}

/// A descriptor that cannot be used.
#[derive(Debug, Error)]
pub enum DescriptorError {
    /// The descriptor file cannot be read.
    #[error("failed to read {path}: {source}")]
    Io {
        /// The path of the descriptor.
        path: PathBuf,
        /// The underlying I/O error.
        source: std::io::Error,
    },
    /// The file is not a valid descriptor.
    #[error("{path} is not a container descriptor: {message}")]
    Malformed {
        /// The path of the descriptor.
        path: PathBuf,
        /// What is missing or wrong.
        message: String,
    },
    /// The descriptor does not match its own checksum.
    #[error("{path} is corrupt: checksum mismatch, stored {stored}, computed {computed}")]
    Checksum {
        /// The path of the descriptor.
        path: PathBuf,
        /// The checksum stored in the file.
        stored: String,
        /// The checksum computed from the file's text.
        computed: String,
    },
}

impl Descriptor {
    /// The file's text, checksum included.
    pub fn to_text(&self) -> String {
        let unsigned = self.text(NULL_CHECKSUM);
        self.text(&format!("checksum: {}", digest(&unsigned)))
    }

    /// All fields in the order of their names, as SnakeYAML has them.
    fn text(&self, checksum: &str) -> String {
        let mut fields = vec![("checksum", checksum.to_owned())];
        let mut field =
            |key: &'static str, value: &str| fields.push((key, format!("{key}: {value}")));
        field("chunksPath", &scalar(&self.chunks_path));
        field("containerDBType", DB_TYPE);
        field("containerID", &self.id.to_string());
        field("containerType", CONTAINER_TYPE);
        if let Some(timestamp) = self.data_scan_timestamp {
            field("dataScanTimestamp", &timestamp.to_string());
        }
        field("layOutVersion", &self.layout_version.to_string());
        field("maxSize", &self.bytes_max.to_string());
        if self.metadata.is_empty() {
            field("metadata", "{}");
        }
        field("metadataPath", &scalar(&self.metadata_path));
        field("originNodeId", &scalar(&self.origin_node));
        field("originPipelineId", &scalar(&self.origin_pipeline));
        if self.replica_index > 0 {
            field("replicaIndex", &self.replica_index.to_string());
        }
        if !self.schema_version.is_empty() {
            field("schemaVersion", &scalar(&self.schema_version));
        }
        field("state", self.state.name());
        if !self.metadata.is_empty() {
            let mut lines = "metadata:".to_owned();
            for (key, value) in &self.metadata {
                // Writing to a string cannot fail.
                let _ = write!(lines, "\n  {}: {}", scalar(key), scalar(value));
            }
            fields.push(("metadata", lines));
        }
        fields.extend(self.other.iter().map(|(key, lines)| (key.as_str(), lines.clone())));
        fields.sort_by_key(|(key, _)| *key);
        let lines: Vec<String> = fields.into_iter().map(|(_, lines)| lines).collect();
        format!("{TAG}\n{}\n", lines.join("\n"))
    }

    /// Replaces the descriptor file atomically: writes a temporary file, syncs it and renames it.
    ///
    /// # Errors
    /// I/O failed.
    pub fn write(&self, host: &Host, path: &Path) -> std::io::Result<()> {
        host.replace(path, &path.with_extension("container.tmp"), self.to_text().as_bytes())
    }

    /// The number of blocks that the last reconstruction or repair could not decode.
    pub(crate) fn undecodable_count(&self) -> u64 {
        self.metadata.get(UNDECODABLE_COUNT).and_then(|count| count.parse().ok()).unwrap_or(0)
    }

    /// Whether it marks a replica that was being deleted, or a full replica that was being imported.
    pub fn is_leftover(&self) -> bool {
        self.state == ReplicaState::Deleted
            || self.state == ReplicaState::Recovering && self.replica_index == 0
    }

    /// Reads a file.
    ///
    /// # Errors
    /// [`DescriptorError`]; the checksum counts only when `verify` is set.
    pub fn read(host: &Host, path: &Path, verify: bool) -> Result<Self, DescriptorError> {
        let io = |source| DescriptorError::Io { path: path.to_owned(), source };
        if host.metadata(path).map_err(io)?.len > DESCRIPTOR_BYTES_MAX {
            return Err(malformed(path, "the file is too large"));
        }
        let text = String::from_utf8(host.read(path).map_err(io)?)
            .map_err(|_| malformed(path, "the file is not UTF-8"))?;
        Self::parse(path, &text, verify)
    }

    /// From the text of a file; `path` is for errors.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub fn parse(path: &Path, text: &str, verify: bool) -> Result<Self, DescriptorError> {
        let yaml = Yaml::parse(text);
        if verify {
            check(path, text, yaml.get("checksum").unwrap_or_default())?;
        }
        let need =
            |key: &str| yaml.get(key).ok_or_else(|| malformed(path, &format!("{key} is missing")));
        let number = |key: &str| {
            need(key)?.parse().map_err(|_| malformed(path, &format!("{key} is not a number")))
        };
        let state = need("state")?;
        for (key, known) in [("containerDBType", DB_TYPE), ("containerType", CONTAINER_TYPE)] {
            if let Some(other) = yaml.get(key).filter(|value| *value != known) {
                return Err(malformed(path, &format!("unknown {key} {other}")));
            }
        }
        Ok(Self {
            chunks_path: need("chunksPath")?.to_owned(),
            id: ContainerId(number("containerID")?),
            data_scan_timestamp: yaml.get("dataScanTimestamp").and_then(|t| t.parse().ok()),
            layout_version: u32::try_from(number("layOutVersion")?)
                .map_err(|_| malformed(path, "layOutVersion is out of range"))?,
            bytes_max: number("maxSize")?,
            metadata: yaml.metadata.clone(),
            metadata_path: need("metadataPath")?.to_owned(),
            origin_node: yaml.values.get("originNodeId").cloned().unwrap_or_default(),
            origin_pipeline: yaml.values.get("originPipelineId").cloned().unwrap_or_default(),
            replica_index: match yaml.values.get("replicaIndex") {
                Some(index) => {
                    index.parse().map_err(|_| malformed(path, "replicaIndex is not a number"))?
                }
                None => 0,
            },
            schema_version: yaml.values.get("schemaVersion").cloned().unwrap_or_default(),
            state: ReplicaState::from_name(state)
                .ok_or_else(|| malformed(path, &format!("unknown state {state}")))?,
            other: yaml.other,
        })
    }
}

fn malformed(path: &Path, message: &str) -> DescriptorError {
    DescriptorError::Malformed { path: path.to_owned(), message: message.to_owned() }
}

fn check(path: &Path, text: &str, stored: &str) -> Result<(), DescriptorError> {
    let unsigned: Vec<&str> = text
        .lines()
        .map(|line| if line.starts_with("checksum:") { NULL_CHECKSUM } else { line })
        .collect();
    let computed = digest(&(unsigned.join("\n") + "\n"));
    if computed == stored {
        return Ok(());
    }
    Err(DescriptorError::Checksum { path: path.to_owned(), stored: stored.to_owned(), computed })
}

fn digest(text: &str) -> String {
    hex::encode(Sha256::digest(Sha256::digest(text.as_bytes())))
}

/// A flat YAML mapping with one nested mapping, `metadata`.
#[derive(Default)]
struct Yaml {
    values: BTreeMap<String, String>,
    metadata: BTreeMap<String, String>,
    other: BTreeMap<String, String>,
}

impl Yaml {
    fn get(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(String::as_str)
    }

    fn parse(text: &str) -> Self {
        let mut yaml = Self::default();
        let mut inside = String::new();
        for line in text.lines() {
            if line.starts_with('!') || line.starts_with('#') || line.trim().is_empty() {
                continue;
            }
            let nested = line.starts_with([' ', '-']);
            if nested && let Some(lines) = yaml.other.get_mut(&inside) {
                lines.push('\n');
                lines.push_str(line);
                continue;
            }
            let Some((name, value)) = line.split_once(':') else { continue };
            let (key, value) = (plain(name.trim()), plain(value.trim()));
            if nested && inside == "metadata" {
                yaml.metadata.insert(key, value);
            } else if !nested {
                inside.clone_from(&key);
                if !KNOWN.contains(&key.as_str()) {
                    yaml.other.insert(key.clone(), line.to_owned());
                }
                yaml.values.insert(key, value);
            }
        }
        yaml
    }
}

/// A scalar without its quotes.
fn plain(text: &str) -> String {
    let unquote = |quote: char| {
        text.strip_prefix(quote).and_then(|text| text.strip_suffix(quote)).map(str::to_owned)
    };
    if let Some(inner) = unquote('\'') {
        return inner.replace("''", "'");
    }
    if let Some(inner) = unquote('"') {
        return inner.replace("\\\"", "\"").replace("\\\\", "\\");
    }
    text.to_owned()
}

/// A scalar as SnakeYAML prints a string: plain where that reads back as the same string.
pub fn scalar(text: &str) -> String {
    if is_plain(text) { text.to_owned() } else { format!("'{}'", text.replace('\'', "''")) }
}

fn is_plain(text: &str) -> bool {
    let Some(first) = text.chars().next() else { return false };
    let reserved = ["true", "false", "yes", "no", "on", "off", "null", "~"];
    let looks_like_number = text
        .chars()
        .all(|c| c.is_ascii_digit() || matches!(c, '.' | '-' | '+' | '_' | ':' | 'e' | 'E' | 'x'))
        && text.chars().any(|c| c.is_ascii_digit())
        && !text.contains('/')
        && text.matches('-').count() < 2;
    !looks_like_number
        && !reserved.contains(&text.to_ascii_lowercase().as_str())
        && !"-?:,[]{}#&*!|>'\"%@` ".contains(first)
        && !text.ends_with(' ')
        && !text.contains(": ")
        && !text.contains(" #")
        && !text.ends_with(':')
        && text.chars().all(|c| !c.is_control())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    fn sample() -> Descriptor {
        Descriptor {
            chunks_path: "/data/hdds/CID-1/current/containerDir0/3/chunks".to_owned(),
            id: ContainerId(3),
            data_scan_timestamp: None,
            layout_version: 2,
            bytes_max: 1 << 30,
            metadata: BTreeMap::new(),
            metadata_path: "/data/hdds/CID-1/current/containerDir0/3/metadata".to_owned(),
            origin_node: "8c6a5d0e-7d6d-4f9e-9a2b-2f8d1e5a9c11".to_owned(),
            origin_pipeline: "11111111-2222-3333-4444-555555555555".to_owned(),
            replica_index: 0,
            schema_version: "3".to_owned(),
            state: ReplicaState::Open,
            other: BTreeMap::new(),
        }
    }

    #[test]
    fn a_descriptor_is_read_back_and_its_checksum_covers_every_line() {
        let path = Path::new("x");
        let mut wanted = sample();
        wanted.metadata.insert("owner".to_owned(), "o z".to_owned());
        wanted.metadata.insert("size".to_owned(), "12".to_owned());
        wanted.data_scan_timestamp = Some(1_234_567_890_123);
        wanted.replica_index = 2;
        let text = wanted.to_text();
        assert!(text.contains("schemaVersion: '3'\n") && text.contains("  size: '12'\n"));
        assert!(text.contains("originPipelineId: 11111111-2222-3333-4444-555555555555\n"));
        assert_eq!(Descriptor::parse(path, &text, true).unwrap(), wanted);

        for (from, to) in [("state: OPEN", "state: CLOSED"), ("owner: o z", "owner: o y")] {
            let changed = text.replace(from, to);
            assert!(matches!(
                Descriptor::parse(path, &changed, true),
                Err(DescriptorError::Checksum { .. })
            ));
            assert!(Descriptor::parse(path, &changed, false).is_ok());
        }
    }

    #[test]
    fn garbage_is_an_error_that_names_what_is_missing() {
        let error = Descriptor::parse(Path::new("x"), "state: OPEN\n", false).unwrap_err();
        assert!(error.to_string().contains("chunksPath"), "{error}");
        let text = sample().to_text().replace("state: OPEN", "state: SLEEPING");
        assert!(Descriptor::parse(Path::new("x"), &text, false).is_err());
    }

    #[test]
    fn fields_of_a_newer_version_stay_as_they_are() {
        let path = Path::new("x");
        let text = sample().to_text();
        let more =
            "futureList:\n- a: 1\n- b\nfutureMap:\n  state: x\nlayOutVersion: 2\nzone: {a: b}";
        let newer = text.replace("layOutVersion: 2", more);
        let mut descriptor = Descriptor::parse(path, &newer, false).unwrap();
        descriptor.state = ReplicaState::Closed;
        let written = descriptor.to_text();
        for lines in [
            "futureList:\n- a: 1\n- b\nfutureMap:\n  state: x\nlay",
            "state: CLOSED\nzone: {a: b}\n",
        ] {
            assert!(written.contains(lines), "{written}");
        }
        assert_eq!(Descriptor::parse(path, &written, true).unwrap(), descriptor);
    }

    #[test]
    fn another_kind_of_container_or_database_is_rejected_by_name() {
        for (from, to) in [("RocksDB", "LevelDB"), (": KeyValueContainer\n", ": Other\n")] {
            let text = sample().to_text().replace(from, to);
            let error = Descriptor::parse(Path::new("x"), &text, false).unwrap_err();
            assert!(error.to_string().contains("unknown "), "{error}");
        }
    }

    #[test]
    fn a_file_is_replaced_as_a_whole() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("3.container");
        let mut descriptor = sample();
        descriptor.write(&Host::default(), &path).unwrap();
        descriptor.state = ReplicaState::Closed;
        descriptor.write(&Host::default(), &path).unwrap();
        assert_eq!(Descriptor::read(&Host::default(), &path, true).unwrap(), descriptor);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn java_descriptors_verify_and_are_written_again_byte_for_byte() {
        let texts = [
            include_str!("../../../../golden/datanode/3.container"),
            include_str!("../../../../golden/datanode/7.container"),
        ];
        for text in texts {
            let descriptor = Descriptor::parse(Path::new("x"), text, true).unwrap();
            assert_eq!(descriptor.to_text(), text);
        }
    }
}
