//! Builds the response to a file lookup, the most frequent read, from the stored row without
//! decoding it.
//!
//! The response equals that of [`lookup::find`](super::lookup::find), which handles all other
//! cases: directories, markers, parts, old versions and sorted datanodes.

use std::collections::BTreeSet;

use bytes::Bytes;
use om_proto::fields::key_info::{FILE_ENCRYPTION_INFO, IS_FILE, KEY_LOCATION_LIST, METADATA};
use om_proto::object::OF_ENCRYPTED;
use om_proto::{KeyArgs, OmResponse};
use ozone_db::CodecError;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};

use super::list::put_bytes;
use crate::command::Unlocated;
use crate::command::file::fields::Fields;
use crate::command::file::{light, page};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::layout::Bucket;

/// Where the key goes in a reply: the field of `OMResponse`, and the field in that.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReplyField {
    /// The field of the response in `OMResponse`.
    pub response: u32,
    /// The field of the key in that response.
    pub key: u32,
}

/// The response to a file lookup, before pipelines are added.
#[derive(Debug)]
pub(crate) struct StoredKey {
    reply_field: ReplyField,
    /// The encoded `OMResponse` without the lookup's response message.
    reply: Vec<u8>,
    /// The encoded response message without the key.
    response: Vec<u8>,
    name: String,
    row: Bytes,
    /// The response must have `isFile` set, but the row does not.
    needs_is_file: bool,
    containers: BTreeSet<i64>,
}

impl StoredKey {
    /// Returns the response if the request is a plain lookup and the name is a file. `response`
    /// holds the fields other than the key. With `as_file`, `isFile` is set even if the row lacks
    /// it.
    ///
    /// # Errors
    /// The store failed.
    pub(crate) fn find(
        args: &KeyArgs,
        (ns, bucket, name): (&Namespace<'_>, &Bucket, &str),
        as_file: bool,
        reply_field: ReplyField,
        reply: &OmResponse,
        response: &impl Message,
    ) -> Result<Option<Box<Self>>, Failure> {
        let is_plain = !args.sort_datanodes.unwrap_or(false)
            && !args.force_update_container_cache_from_scm.unwrap_or(false)
            && args.multipart_number.unwrap_or(0) == 0
            && args.version_id.as_deref().unwrap_or_default().is_empty();
        if !is_plain {
            return Ok(None);
        }
        let Some(row) = bucket.file_row(ns, name)? else { return Ok(None) };
        let locate = !args.head_op.unwrap_or(false);
        // A corrupt row falls back to the decoding path, which reports the error.
        let Ok(seen) = Seen::of(&row, locate) else { return Ok(None) };
        if seen.is_encrypted
            || seen.is_hsynced
            || seen.has_xattrs
            || seen.versions > 1 && args.latest_version_location()
        {
            return Ok(None);
        }
        Ok(Some(Box::new(Self {
            reply_field,
            reply: reply.encoded(),
            response: response.encode_to_vec(),
            name: name.to_owned(),
            needs_is_file: as_file && !seen.is_file,
            containers: seen.containers,
            row,
        })))
    }
}

impl Unlocated for StoredKey {
    fn containers(&self) -> &BTreeSet<i64> {
        &self.containers
    }

    fn encode(&self, pipelines: page::Pipelines<'_>) -> Result<Bytes, CodecError> {
        let mut key = Vec::with_capacity(self.row.len() + self.name.len() + 16);
        page::put_key(&mut key, &self.row, self.name.as_bytes(), pipelines)?;
        if self.needs_is_file {
            encode_key(IS_FILE, WireType::Varint, &mut key);
            encode_varint(1, &mut key);
        }
        let mut response = Vec::with_capacity(self.response.len() + key.len() + 8);
        put_bytes(&mut response, self.reply_field.key, &key);
        response.extend_from_slice(&self.response);
        let mut encoded = Vec::with_capacity(self.reply.len() + response.len() + 8);
        encoded.extend_from_slice(&self.reply);
        put_bytes(&mut encoded, self.reply_field.response, &response);
        Ok(encoded.into())
    }
}

/// The facts gathered in one pass over an encoded key.
#[derive(Default)]
struct Seen {
    is_file: bool,
    /// The key is encrypted, so not every client may read it, and its response may need a property that the row lacks.
    is_encrypted: bool,
    is_hsynced: bool,
    has_xattrs: bool,
    versions: usize,
    /// The containers of all blocks; collected only if pipelines are needed.
    containers: BTreeSet<i64>,
}

impl Seen {
    fn of(row: &[u8], locate: bool) -> Result<Self, CodecError> {
        let mut seen = Self::default();
        for field in Fields::of(row) {
            let field = field?;
            match field.number {
                IS_FILE => seen.is_file = field.whole.ends_with(&[1]),
                FILE_ENCRYPTION_INFO => seen.is_encrypted = true,
                METADATA => {
                    let (name, _) = light::property(field.bytes()?)?;
                    seen.is_encrypted |= OF_ENCRYPTED.iter().any(|known| known.as_bytes() == name);
                    seen.is_hsynced |= om_proto::open_file::names_writer(name);
                    seen.has_xattrs |= name == om_proto::inode::property::XATTRS.as_bytes();
                }
                KEY_LOCATION_LIST => {
                    seen.versions += 1;
                    if locate {
                        page::containers_of(field.bytes()?, &mut seen.containers)?;
                    }
                }
                _ => {}
            }
        }
        Ok(seen)
    }
}
