//! The datanode's persistent identity, in the file `datanode.id`.
//!
//! The file is YAML with a Java class as its tag (`DatanodeIdYaml`); before Ozone 1.0 it was a
//! protobuf message. It is rewritten when the operational state changes. The id is also in each
//! volume's `hdds/VERSION`, from which a missing or empty file is rebuilt.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;
use container_store::descriptor::scalar;
use hdds_proto::convert;
use hdds_proto::hdds::DatanodeDetailsProto;
use hdds_types::{DatanodeId, OperationalState};
use ozone_daemon::{durable, properties};
use prost::Message;
use yaml_rust2::parser::{Event, Parser};

const TAG: &str =
    "!!org.apache.hadoop.ozone.container.common.helpers.DatanodeIdYaml$DatanodeDetailsYaml";
/// `DatanodeVersion.CURRENT`: streaming reads.
pub const CURRENT_VERSION: i32 = 3;
/// `DatanodeVersion.SEPARATE_RATIS_PORTS_AVAILABLE`: the lowest initial version at which the Raft
/// services have separate ports.
const SEPARATE_PORTS_VERSION: i32 = 1;
/// Maximum size of `datanode.id`, in bytes.
const FILE_BYTES_MAX: u64 = 64 << 10;

/// The contents of `datanode.id`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Identity {
    /// The datanode's UUID.
    pub id: DatanodeId,
    /// The host name that clients and other daemons use for this datanode.
    pub host_name: String,
    /// The IP address that clients and other daemons use for this datanode.
    pub ip_address: String,
    /// The operational state that SCM last set.
    pub state: OperationalState,
    /// When the operational state expires, in seconds since 1970; 0 means never.
    pub state_expiry: i64,
    /// The datanode version at first start. From 1 on, the Raft services have separate ports.
    pub initial_version: i32,
    /// The serial id of the datanode's certificate, in a secure cluster.
    pub certificate: Option<String>,
}

impl Identity {
    /// Reads `datanode.id`, or creates it. `disks` are the directories of `hdds.datanode.dir`, from
    /// which a lost id is recovered.
    ///
    /// # Errors
    /// The file is corrupt and no volume has the id, the volumes have different ids, or I/O failed.
    pub fn load_or_create(
        path: &Path,
        host_name: &str,
        ip: &str,
        disks: &[PathBuf],
    ) -> anyhow::Result<Self> {
        let shown = path.display();
        let bytes = match fs::metadata(path) {
            Ok(meta) if meta.len() > FILE_BYTES_MAX => {
                anyhow::bail!("{shown} is too large to be a datanode.id")
            }
            Ok(_) => Some(fs::read(path).with_context(|| format!("failed to read {shown}"))?),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => None,
            Err(error) => return Err(error).with_context(|| format!("failed to read {shown}")),
        };
        let read = bytes.as_deref().map(Self::read);
        let mut identity = match read {
            Some(Ok(identity)) => {
                return Ok(Self {
                    host_name: host_name.to_owned(),
                    ip_address: ip.to_owned(),
                    ..identity
                });
            }
            Some(Err(error)) => {
                let is_empty = bytes.iter().flatten().all(|byte| *byte == 0);
                match known_to(disks).with_context(|| format!("{shown} is corrupt ({error:#})"))? {
                    Some(id) => Self::new(id),
                    None if is_empty => Self::new(DatanodeId::random()),
                    None => {
                        return Err(error.context(format!(
                            "{shown} is corrupt, and no volume of hdds.datanode.dir has the datanode id; restore the file from a backup"
                        )));
                    }
                }
            }
            None => match known_to(disks)? {
                Some(id) => Self::new(id),
                None => Self::new(DatanodeId::random()),
            },
        };
        host_name.clone_into(&mut identity.host_name);
        ip.clone_into(&mut identity.ip_address);
        identity.write(path)?;
        tracing::info!(path = %shown, datanode = %identity.id, "datanode.id written");
        Ok(identity)
    }

    fn new(id: DatanodeId) -> Self {
        Self {
            id,
            host_name: String::new(),
            ip_address: String::new(),
            state: OperationalState::InService,
            state_expiry: 0,
            initial_version: CURRENT_VERSION,
            certificate: None,
        }
    }

    /// Whether the Raft server, client and admin services share one port, as on datanodes first
    /// started by an old version.
    pub fn shares_raft_port(&self) -> bool {
        self.initial_version < SEPARATE_PORTS_VERSION
    }

    fn read(bytes: &[u8]) -> anyhow::Result<Self> {
        let text = std::str::from_utf8(bytes).map_err(anyhow::Error::from);
        text.and_then(Self::parse).or_else(|error| Self::from_message(bytes).ok_or(error))
    }

    /// Parses the protobuf form of `datanode.id`, used before Ozone 1.0.
    fn from_message(bytes: &[u8]) -> Option<Self> {
        let details = DatanodeDetailsProto::decode(bytes).ok()?;
        let state = details.persisted_op_state.and_then(convert::operational_state);
        Some(Self {
            id: convert::datanode_id(&details)?,
            host_name: details.host_name,
            ip_address: details.ip_address,
            state: state.unwrap_or(OperationalState::InService),
            state_expiry: details.persisted_op_state_expiry.unwrap_or(0),
            initial_version: 0,
            certificate: details.cert_serial_id.filter(|serial| !serial.is_empty()),
        })
    }

    /// Replaces `datanode.id` atomically.
    ///
    /// # Errors
    /// I/O failed.
    pub fn write(&self, path: &Path) -> anyhow::Result<()> {
        durable::replace(path, self.to_text().as_bytes())
            .with_context(|| format!("failed to write {}", path.display()))
    }

    /// Serializes the identity as the YAML of `datanode.id`.
    pub fn to_text(&self) -> String {
        let Self { id, host_name, ip_address, state, state_expiry, initial_version, certificate } =
            self;
        let (host, ip) = (scalar(host_name), plain_address(ip_address));
        let state = state.name();
        // Quote the serial id, so that YAML reads it as a string.
        let certificate =
            certificate.as_ref().map_or_else(|| "null".to_owned(), |serial| format!("'{serial}'"));
        format!(
            "{TAG} {{\n  certSerialId: {certificate},\n  currentVersion: {CURRENT_VERSION},\n  \
             hostName: {host},\n  initialVersion: {initial_version},\n  ipAddress: {ip},\n  \
             persistedOpState: {state},\n  persistedOpStateExpiryEpochSec: {state_expiry},\n  \
             portDetails: {{}},\n  uuid: {id}\n}}\n"
        )
    }

    /// Parses the YAML of `datanode.id`.
    ///
    /// # Errors
    /// The text has no valid UUID.
    pub fn parse(text: &str) -> anyhow::Result<Self> {
        let values = values(text);
        let get = |key: &str| values.get(key).map(String::as_str).unwrap_or_default();
        Ok(Self {
            id: get("uuid").parse().context("uuid")?,
            host_name: get("hostName").to_owned(),
            ip_address: get("ipAddress").to_owned(),
            state: operational_state(get("persistedOpState")),
            state_expiry: get("persistedOpStateExpiryEpochSec").parse().unwrap_or(0),
            initial_version: get("initialVersion").parse().unwrap_or(0),
            certificate: Some(get("certSerialId"))
                .filter(|serial| !serial.is_empty() && *serial != "null")
                .map(str::to_owned),
        })
    }
}

/// The scalars of the outermost mapping, up to a syntax error; the last of equal keys wins. Events keep numbers as they are
/// written, and expand no aliases.
fn values(text: &str) -> BTreeMap<String, String> {
    let mut parser = Parser::new_from_str(text);
    let (mut values, mut key, mut depth) = (BTreeMap::new(), None, 0);
    while let Ok((event, _)) = parser.next_token() {
        match event {
            Event::MappingStart(..) | Event::SequenceStart(..) => (key, depth) = (None, depth + 1),
            Event::MappingEnd | Event::SequenceEnd => depth -= 1,
            Event::Alias(_) => key = None,
            Event::Scalar(scalar, ..) if depth == 1 => match key.take() {
                Some(key) => drop(values.insert(key, scalar)),
                None => key = Some(scalar),
            },
            Event::DocumentEnd | Event::StreamEnd => break,
            _ => {}
        }
    }
    // No field has other characters, and `to_text` does not escape them.
    values
        .retain(|_, value| value.chars().all(|c| c.is_ascii_graphic() && !"'\",[]{}".contains(c)));
    values
}

/// An IPv4 address is a plain scalar: two dots make it no number.
fn plain_address(ip: &str) -> String {
    if ip.parse::<std::net::Ipv4Addr>().is_ok() { ip.to_owned() } else { scalar(ip) }
}

fn operational_state(name: &str) -> OperationalState {
    use OperationalState as S;
    [S::Decommissioning, S::Decommissioned, S::EnteringMaintenance, S::InMaintenance]
        .into_iter()
        .find(|state| state.name() == name)
        .unwrap_or(S::InService)
}

/// Returns the datanode id in the volumes' `VERSION` files; `None` if no volume is formatted yet.
fn known_to(disks: &[PathBuf]) -> anyhow::Result<Option<DatanodeId>> {
    let mut ids = BTreeSet::new();
    for disk in disks {
        let path = disk.join("hdds/VERSION");
        // An unreadable disk is left out when it is opened.
        let Ok(Some(version)) = properties::read(&path) else { continue };
        let id = version.get("datanodeUuid").and_then(|id| id.parse::<DatanodeId>().ok());
        ids.extend(id.map(|id| id.to_string()));
    }
    anyhow::ensure!(
        ids.len() < 2,
        "the volumes of hdds.datanode.dir belong to several datanodes ({ids:?}); list only those of one"
    );
    Ok(ids.pop_first().and_then(|id| id.parse().ok()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_java_file_is_read() {
        let text = include_str!("../../../../golden/datanode/datanode.id");
        let identity = Identity::parse(text).unwrap();
        assert_eq!(identity.id.to_string(), "9e2a6c2c-63bd-4fd1-b240-21bbd3834ecf");
        assert_eq!((identity.host_name.as_str(), identity.initial_version), ("127.0.0.1", 3));
        assert_eq!(identity.state, OperationalState::InService);
    }

    #[test]
    fn every_form_of_address_and_serial_is_read_back() {
        for address in [
            "dn-1.example.com",
            "dn_1",
            "10.0.0.1",
            "::1",
            "fe80::1%eth0",
            "2001:db8::",
            "1234",
            "",
        ] {
            let identity = Identity {
                host_name: address.to_owned(),
                ip_address: address.to_owned(),
                certificate: Some("0123456789012345678901234567890".to_owned()),
                ..Identity::new(DatanodeId::random())
            };
            assert_eq!(Identity::parse(&identity.to_text()).unwrap(), identity);
        }
    }

    fn load(path: &Path, disks: &[PathBuf]) -> anyhow::Result<Identity> {
        Identity::load_or_create(path, "host", "127.0.0.1", disks)
    }

    #[test]
    fn an_identity_is_made_once_and_kept() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("datanode.id");
        let mut first = load(&path, &[]).unwrap();
        first.state = OperationalState::InMaintenance;
        first.state_expiry = 99;
        first.write(&path).unwrap();
        assert_eq!(load(&path, &[]).unwrap(), first);
        fs::write(&path, "uuid: nonsense").unwrap();
        let error = format!("{:#}", load(&path, &[]).unwrap_err());
        assert!(error.contains("datanode.id") && error.contains("restore"), "{error}");
    }

    #[test]
    fn older_forms_of_the_file_are_read() {
        let id = "9e2a6c2c-63bd-4fd1-b240-21bbd3834ecf";
        let block = format!(
            "uuid: {id}\nipAddress: 10.0.0.1\nhostName: dn1\nportDetails:\n  RATIS: 9858\n  STANDALONE: 9859\n"
        );
        let plain = Identity::read(block.as_bytes()).unwrap();
        assert_eq!((plain.id.to_string().as_str(), plain.initial_version), (id, 0));
        assert!(plain.shares_raft_port());
        let message = DatanodeDetailsProto {
            uuid: Some(id.to_owned()),
            ip_address: "10.0.0.1".to_owned(),
            host_name: "dn1".to_owned(),
            ..DatanodeDetailsProto::default()
        };
        let old = Identity::read(&message.encode_to_vec()).unwrap();
        assert_eq!((old.id, old.host_name.as_str()), (plain.id, "dn1"));
    }

    #[test]
    fn a_file_that_a_crash_emptied_or_cut_is_rewritten_from_the_disks() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("datanode.id");
        let first = load(&path, &[]).unwrap();
        let disks = [dir.path().join("d1"), dir.path().join("d2")];
        fs::create_dir_all(disks[1].join("hdds")).unwrap();
        let version = format!("storageID=DS-1\ndatanodeUuid={}\n", first.id);
        fs::write(disks[1].join("hdds/VERSION"), version).unwrap();
        let whole = fs::read(&path).unwrap();
        for length in [0, 1, whole.len() / 2, whole.len() - 20] {
            fs::write(&path, &whole[..length]).unwrap();
            assert_eq!(load(&path, &disks).unwrap(), first, "cut to {length}");
            assert_eq!(fs::read(&path).unwrap(), whole);
        }
        fs::write(&path, vec![0; whole.len()]).unwrap();
        assert_eq!(load(&path, &disks).unwrap(), first);
        fs::remove_file(&path).unwrap();
        assert_eq!(load(&path, &disks).unwrap(), first);

        fs::create_dir_all(disks[0].join("hdds")).unwrap();
        let other = format!("datanodeUuid={}\n", DatanodeId::random());
        fs::write(disks[0].join("hdds/VERSION"), other).unwrap();
        assert_eq!(load(&path, &disks).unwrap(), first, "a sound file counts");
        fs::write(&path, "").unwrap();
        let error = format!("{:#}", load(&path, &disks).unwrap_err());
        assert!(error.contains("several datanodes"), "{error}");
    }

    #[test]
    fn an_empty_file_before_the_first_disk_was_formatted_is_no_loss() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("datanode.id");
        fs::write(&path, "").unwrap();
        let first = load(&path, &[dir.path().join("d1")]).unwrap();
        assert_eq!(load(&path, &[]).unwrap(), first);
    }
}
