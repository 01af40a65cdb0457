//! A page of `ListStatus`, put together from stored rows without decoding them.
//!
//! ```text
//!  rows ─► StatusPage ─ containers() ─► the server locates them ─► encode(pipelines) ─► bytes
//! ```
//! The response differs from a stored row only in the key name, which is the full path, and in the
//! pipelines of the blocks. All other fields are copied unchanged.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use hdds_proto::hdds::BlockId;
use om_proto::fields::key_info::{BUCKET_NAME, KEY_LOCATION_LIST, KEY_NAME, VOLUME_NAME};
use om_proto::fields::key_location::{BLOCK_ID, PIPELINE};
use om_proto::fields::key_location_list::KEY_LOCATIONS;
use om_proto::fields::{
    file_status, file_status_light, list_status_light_response, list_status_response, om_response,
};
use om_proto::listing::RowExtension;
use om_proto::{KeyInfo, OmResponse};
use ozone_db::CodecError;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};

use super::fields::{Fields, malformed};
use super::light;
use crate::command::Unlocated;
use crate::command::key::list::put_bytes;
use crate::rules::limits::PIPELINE_BYTES;

/// The number of fields at the start of a row that hold the volume and bucket names.
const LEADING_FIELDS: usize = 2;

/// The estimated size in bytes of a light entry without its name: times, size, owner and so on.
const LIGHT_BYTES: usize = 128;

/// Which of the two `ListStatus` responses is built.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Form {
    /// `ListStatusResponse`.
    Full {
        /// Whether blocks get their pipelines.
        locate: bool,
    },
    /// `ListStatusLightResponse`.
    Light,
}

/// A page of `ListStatus` entries whose blocks do not have their pipelines yet.
#[derive(Debug)]
pub(crate) struct StatusPage {
    form: Form,
    block_bytes: u64,

    /// The reply around the page, encoded.
    reply: Vec<u8>,
    /// The full names and encoded rows of all entries, concatenated.
    bytes: Vec<u8>,
    entries: Vec<Entry>,
    containers: BTreeSet<i64>,
}

#[derive(Debug)]
struct Entry {
    /// The offset in the page's bytes at which the name ends. The name is empty if the row has the
    /// full name.
    name: usize,
    /// The offset in the page's bytes at which the row ends.
    row: usize,
    kind: Kind,
    /// This flag and `is_last` are sent in the entry's [`RowExtension`].
    are_children_included: bool,
    is_last: bool,
}

impl Entry {
    fn new(name: usize, row: usize, kind: Kind) -> Self {
        Self { name, row, kind, are_children_included: false, is_last: false }
    }
}

#[derive(Debug)]
enum Kind {
    Folder,
    /// A file whose row holds its name in this range of its bytes.
    File {
        name: Range<usize>,
        has_blocks: bool,
    },
}

/// Returns the encoded pipeline of a container id, if it is known.
pub type Pipelines<'a> = &'a dyn Fn(i64) -> Option<Bytes>;

impl StatusPage {
    /// An empty page.
    pub(crate) fn new(reply: &OmResponse, form: Form, block_bytes: u64) -> Self {
        let reply = reply.encoded();
        let (bytes, entries, containers) = Default::default();
        Self { form, block_bytes, reply, bytes, entries, containers }
    }

    pub(crate) fn entry_count(&self) -> usize {
        self.entries.len()
    }

    /// Sets [`RowExtension::are_children_included`] of the entry at this position.
    pub(crate) fn mark_children_included(&mut self, position: usize) {
        self.entries[position].are_children_included = true;
    }

    /// Sets [`RowExtension::is_last`] of the entry at this position.
    pub(crate) fn mark_last(&mut self, position: usize) {
        self.entries[position].is_last = true;
    }

    /// Appends a directory, given as a `KeyInfo` with its full name.
    pub(crate) fn push_folder(&mut self, folder: &KeyInfo) {
        let name = self.bytes.len();
        // Writing to a Vec does not fail.
        let _ = folder.encode(&mut self.bytes);
        self.entries.push(Entry::new(name, self.bytes.len(), Kind::Folder));
    }

    /// Appends the encoded row of the file `leaf`. `folder` is the path of its directory, which is
    /// empty or ends in `/`.
    ///
    /// # Errors
    /// The row is not a valid `KeyInfo`.
    pub(crate) fn push_file(
        &mut self,
        folder: &str,
        leaf: &[u8],
        row: &[u8],
    ) -> Result<(), CodecError> {
        let (mut name, mut has_blocks) = (None, false);
        let locate = self.form == (Form::Full { locate: true });
        let mut fields = Fields::of(row);
        while let Some(field) = fields.next() {
            let field = field?;
            if field.number == KEY_NAME {
                let end = row.len() - fields.rest().len();
                name = Some(end - field.whole.len()..end);
            } else if field.number == KEY_LOCATION_LIST && locate {
                has_blocks |= containers_of(field.bytes()?, &mut self.containers)?;
            }
        }
        let name_field = name.ok_or_else(|| CodecError("a key has no name".to_owned()))?;
        self.bytes.extend_from_slice(folder.as_bytes());
        self.bytes.extend_from_slice(leaf);
        let name = self.bytes.len();
        self.bytes.extend_from_slice(row);
        let kind = Kind::File { name: name_field, has_blocks };
        self.entries.push(Entry::new(name, self.bytes.len(), kind));
        Ok(())
    }
}

impl Unlocated for StatusPage {
    fn containers(&self) -> &BTreeSet<i64> {
        &self.containers
    }

    fn encode(&self, pipelines: Pipelines<'_>) -> Result<Bytes, CodecError> {
        let fields = ResponseFields::of(self.form);
        let mut page = Vec::with_capacity(self.bytes.len() + self.entries.len() * 32);
        let (mut status, mut key, mut begin) = (Vec::new(), Vec::new(), 0);
        for Entry { name, row, kind, are_children_included, is_last } in &self.entries {
            let (name, row) = (&self.bytes[begin..*name], &self.bytes[*name..*row]);
            begin += name.len() + row.len();
            status.clear();
            key.clear();
            match (self.form, kind) {
                (Form::Full { .. }, Kind::Folder) => put_bytes(&mut status, fields.key, row),
                (Form::Full { .. }, Kind::File { name: at, has_blocks }) => {
                    if *has_blocks {
                        put_key(&mut key, row, name, pipelines)?;
                    } else {
                        key.extend_from_slice(&row[..at.start]);
                        put_bytes(&mut key, KEY_NAME, name);
                        key.extend_from_slice(&row[at.end..]);
                    }
                    put_bytes(&mut status, fields.key, &key);
                }
                (Form::Light, kind) => {
                    for field in Fields::of(row).take(LEADING_FIELDS) {
                        let field = field?;
                        let number = match field.number {
                            VOLUME_NAME => file_status_light::VOLUME_NAME,
                            BUCKET_NAME => file_status_light::BUCKET_NAME,
                            _ => continue,
                        };
                        put_bytes(&mut status, number, field.bytes()?);
                    }
                    let name = matches!(kind, Kind::File { .. }).then_some(name);
                    light::put_row(&mut status, fields.key, row, name)?;
                    if *are_children_included || *is_last {
                        let mut marks = RowExtension::default();
                        (marks.are_children_included, marks.is_last) =
                            (*are_children_included, *is_last);
                        // A second value of a message field is merged into the first.
                        put_bytes(&mut status, fields.key, &marks.encode_to_vec());
                    }
                }
            }
            put_number(&mut status, fields.block_size, self.block_bytes);
            put_number(&mut status, fields.is_directory, u64::from(matches!(kind, Kind::Folder)));
            put_bytes(&mut page, fields.status, &status);
        }
        let mut encoded = Vec::with_capacity(self.reply.len() + page.len() + 16);
        encoded.extend_from_slice(&self.reply);
        put_bytes(&mut encoded, fields.page, &page);
        Ok(encoded.into())
    }
}

/// The field numbers in which the two forms differ.
struct ResponseFields {
    /// The field of the page in `OMResponse`.
    page: u32,
    /// The field of an entry in the page.
    status: u32,
    /// The field of the key in an entry. `block_size` and `is_directory` are fields of an entry
    /// too.
    key: u32,
    block_size: u32,
    is_directory: u32,
}

impl ResponseFields {
    fn of(form: Form) -> Self {
        match form {
            Form::Full { .. } => Self {
                page: om_response::LIST_STATUS_RESPONSE,
                status: list_status_response::STATUSES,
                key: file_status::KEY_INFO,
                block_size: file_status::BLOCK_SIZE,
                is_directory: file_status::IS_DIRECTORY,
            },
            Form::Light => Self {
                page: om_response::LIST_STATUS_LIGHT_RESPONSE,
                status: list_status_light_response::STATUSES,
                key: file_status_light::BASIC_KEY_INFO,
                block_size: file_status_light::BLOCK_SIZE,
                is_directory: file_status_light::IS_DIRECTORY,
            },
        }
    }
}

/// About how many bytes a row takes in a reply, without its name.
pub(crate) fn bytes_of(row: &[u8], form: Form) -> usize {
    match form {
        Form::Light => LIGHT_BYTES,
        Form::Full { locate: false } => row.len(),
        Form::Full { locate: true } => row.len() + blocks_in(row) * PIPELINE_BYTES,
    }
}

/// Counts the blocks of an encoded key. A corrupt row is reported later, when it is copied.
fn blocks_in(row: &[u8]) -> usize {
    let versions = Fields::of(row).flatten().filter(|field| field.number == KEY_LOCATION_LIST);
    let blocks = versions.filter_map(|version| {
        let blocks = Fields::of(version.bytes().ok()?).flatten();
        Some(blocks.filter(|field| field.number == KEY_LOCATIONS).count())
    });
    blocks.sum()
}

/// Adds the container ids of an encoded block list to `to`. Returns whether the list has any
/// blocks.
pub(crate) fn containers_of(version: &[u8], to: &mut BTreeSet<i64>) -> Result<bool, CodecError> {
    let mut any = false;
    for block in Fields::of(version) {
        let block = block?;
        if block.number == KEY_LOCATIONS {
            any = true;
            to.insert(container_of(block.bytes()?)?);
        }
    }
    Ok(any)
}

/// Copies an encoded key, replacing its name and adding pipelines to its blocks.
pub(crate) fn put_key(
    to: &mut Vec<u8>,
    row: &[u8],
    name: &[u8],
    pipelines: Pipelines<'_>,
) -> Result<(), CodecError> {
    for field in Fields::of(row) {
        let field = field?;
        match field.number {
            KEY_NAME => put_bytes(to, KEY_NAME, name),
            KEY_LOCATION_LIST => {
                let mut version = Vec::with_capacity(field.whole.len());
                for inner in Fields::of(field.bytes()?) {
                    let inner = inner?;
                    if inner.number == KEY_LOCATIONS {
                        put_block(&mut version, inner.bytes()?, pipelines)?;
                    } else {
                        version.extend_from_slice(inner.whole);
                    }
                }
                put_bytes(to, KEY_LOCATION_LIST, &version);
            }
            _ => to.extend_from_slice(field.whole),
        }
    }
    Ok(())
}

fn put_block(to: &mut Vec<u8>, block: &[u8], pipelines: Pipelines<'_>) -> Result<(), CodecError> {
    let Some(pipeline) = pipelines(container_of(block)?) else {
        put_bytes(to, KEY_LOCATIONS, block);
        return Ok(());
    };
    let mut located = Vec::with_capacity(block.len() + pipeline.len() + 8);
    for field in Fields::of(block) {
        let field = field?;
        if field.number != PIPELINE {
            located.extend_from_slice(field.whole);
        }
    }
    put_bytes(&mut located, PIPELINE, &pipeline);
    put_bytes(to, KEY_LOCATIONS, &located);
    Ok(())
}

pub(crate) fn container_of(block: &[u8]) -> Result<i64, CodecError> {
    for field in Fields::of(block) {
        let field = field?;
        if field.number == BLOCK_ID {
            let id = BlockId::decode(field.bytes()?).map_err(|error| malformed(&error))?;
            return Ok(id.container_block_id.container_id);
        }
    }
    Err(CodecError("a block has no id".to_owned()))
}

fn put_number(to: &mut Vec<u8>, field: u32, number: u64) {
    encode_key(field, WireType::Varint, to);
    encode_varint(number, to);
}

#[cfg(test)]
mod tests {
    use hdds_proto::hdds::{ContainerBlockId, Pipeline};
    use om_proto::KeyLocation;

    use super::*;

    fn file(name: &str, containers: &[i64]) -> KeyInfo {
        let block = |container| KeyLocation {
            block_id: BlockId {
                container_block_id: ContainerBlockId { container_id: container, local_id: 7 },
                block_commit_sequence_id: Some(9),
            },
            length: 5,
            pipeline: (container == 3).then(Pipeline::default),
            ..KeyLocation::default()
        };
        KeyInfo {
            volume_name: "v".into(),
            bucket_name: "b".into(),
            key_name: name.into(),
            data_size: 70_000,
            key_location_list: vec![crate::rows::key::location_list(
                0,
                containers.iter().copied().map(block).collect(),
            )],
            owner_name: Some("me".into()),
            is_file: Some(true),
            ..KeyInfo::default()
        }
    }

    fn page(form: Form) -> StatusPage {
        let reply = OmResponse { message: Some("m".into()), ..OmResponse::default() };
        let mut page = StatusPage::new(&reply, form, 256);
        page.push_folder(&file("top/d", &[]));
        page.push_file("top/", b"f", &file("f", &[1, 2, 3]).encode_to_vec()).unwrap();
        page.push_file("top/", b"g", &file("g", &[]).encode_to_vec()).unwrap();
        page
    }

    #[test]
    fn a_page_says_the_same_as_its_decoded_rows_with_full_names_and_pipelines() {
        let page = page(Form::Full { locate: true });
        assert_eq!(page.containers().iter().copied().collect::<Vec<_>>(), [1, 2, 3]);
        let members =
            |leader: &str| Pipeline { leader_id: Some(leader.to_owned()), ..Pipeline::default() };
        let known = |container: i64| {
            (container != 2).then(|| Bytes::from(members(&container.to_string()).encode_to_vec()))
        };
        let bytes = page.encode(&known).unwrap();
        let reply = OmResponse::decode(bytes).unwrap();
        assert_eq!(reply.message.as_deref(), Some("m"));
        let statuses = reply.list_status_response.unwrap().statuses;
        let mut expected = file("top/f", &[1, 2, 3]);
        let blocks = &mut expected.key_location_list[0].key_locations;
        blocks[0].pipeline = Some(members("1"));
        blocks[2].pipeline = Some(members("3"));
        let keys: Vec<KeyInfo> =
            statuses.iter().map(|status| status.key_info.clone().unwrap()).collect();
        assert_eq!(keys, [file("top/d", &[]), expected, file("top/g", &[])]);
        let folders: Vec<_> = statuses.iter().map(|s| (s.is_directory, s.block_size)).collect();
        assert_eq!(folders[0], (Some(true), Some(256)));
        assert_eq!(folders[1], (Some(false), Some(256)));
    }

    #[test]
    fn a_light_page_has_no_containers_and_the_fields_of_the_decoded_rows() {
        let page = page(Form::Light);
        assert!(page.containers().is_empty());
        let reply = OmResponse::decode(page.encode(&|_| None).unwrap()).unwrap();
        let statuses = reply.list_status_light_response.unwrap().statuses;
        assert_eq!(statuses.len(), 3);
        assert_eq!(statuses[1].volume_name.as_deref(), Some("v"));
        assert_eq!(statuses[1].bucket_name.as_deref(), Some("b"));
        assert_eq!(statuses[1].basic_key_info, Some(light::of_key(file("top/f", &[1]))));
        assert_eq!(statuses[0].basic_key_info, Some(light::of_key(file("top/d", &[]))));
        assert_eq!((statuses[0].is_directory, statuses[2].is_directory), (Some(true), Some(false)));
    }

    #[test]
    fn a_torn_row_is_an_error() {
        let row = file("f", &[1]).encode_to_vec();
        let mut page = StatusPage::new(&OmResponse::default(), Form::Light, 0);
        assert!(page.push_file("top/", b"f", &row[..row.len() - 1]).is_err());
        let mut page = StatusPage::new(&OmResponse::default(), Form::Full { locate: true }, 0);
        assert!(page.push_file("top/", b"f", &[58, 2, 18, 9]).is_err());
    }
}
