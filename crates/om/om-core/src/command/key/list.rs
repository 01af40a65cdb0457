//! `ListKeys` and `ListKeysLight`: a page of keys in byte order.
//!
//! A hot path: the reply is encoded while rows pass by. The full form copies rows as they are
//! (stored keys carry no pipelines, as the reply); the light form copies a few fields of each
//! (`file/light.rs`). No row is decoded.

use std::ops::ControlFlow;

use om_proto::fields::om_response;
use om_proto::{ListKeysRequest, OmResponse, Status};
use prost::encoding::{WireType, encode_key, encode_varint};

use super::grouped_scan::GroupedScan;
use crate::command::file::light;
use crate::command::{Caller, Read};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::tables;
use crate::rules::limits::PAGE_BYTES_MAX;

/// Which of the two `ListKeys` responses is built.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Form {
    /// `ListKeysResponse`.
    Full,
    /// `ListKeysLightResponse`.
    Light,
}

impl Form {
    /// Field of the page in `OMResponse`.
    fn reply_field(self) -> u32 {
        match self {
            Self::Full => om_response::LIST_KEYS_RESPONSE,
            Self::Light => om_response::LIST_KEYS_LIGHT_RESPONSE,
        }
    }

    /// Field of a row in the page, and of `isTruncated`.
    fn page_fields(self) -> (u32, u32) {
        use om_proto::fields::{list_keys_light_response as light, list_keys_response as full};
        match self {
            Self::Full => (full::KEY_INFO, full::IS_TRUNCATED),
            Self::Light => (light::BASIC_KEY_INFO, light::IS_TRUNCATED),
        }
    }
}

/// Lists one page of keys. `delimiter` is set for an S3 listing ([`om_proto::listing`]), whose
/// prefix and start key are never normalized.
pub(crate) fn read(
    request: &ListKeysRequest,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
    reply: &OmResponse,
    form: Form,
    delimiter: Option<&str>,
) -> Result<Read, Failure> {
    let bucket = ns.resolve(&request.volume_name, &request.bucket_name)?;
    if request.bucket_name.is_empty() {
        return Err(Failure::new(Status::BucketNotFound, "Bucket name is required."));
    }
    let max =
        usize::try_from(request.count.unwrap_or(0)).unwrap_or(0).min(caller.rules.list_rows_max);
    let name = |text: &Option<String>| {
        let text = text.as_deref().unwrap_or("");
        if bucket.layout.normalizes() && delimiter.is_none() {
            crate::rows::names::normalize(text, true)
        } else {
            text.to_owned()
        }
    };
    let (start, prefix) = (name(&request.start_key), name(&request.prefix));
    let start_row = bucket.flat_row(&start);
    let skip_start = !start.trim().is_empty();
    let mut page = Vec::with_capacity(max.min(64) * 256);
    let (mut seen, mut taken) = (0, 0);
    let (mut malformed, mut is_cut) = (None, false);
    let (row_field, truncated_field) = form.page_fields();
    let mut visit = |key: &[u8], value: &[u8]| {
        seen += 1;
        let is_start = skip_start && key == start_row;
        if !is_start && taken > 0 && page.len() + value.len() > PAGE_BYTES_MAX {
            is_cut = true;
            return ControlFlow::Break(());
        }
        if !is_start && taken < max {
            match form {
                Form::Full => put_bytes(&mut page, row_field, value),
                Form::Light => {
                    if let Err(error) = light::put_row(&mut page, row_field, value, None) {
                        malformed = Some((key.to_vec(), error));
                        return ControlFlow::Break(());
                    }
                }
            }
            taken += 1;
        }
        if seen > max { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    };
    let slot = tables::KEY.slot;
    match delimiter {
        _ if max == 0 => {}
        Some(delimiter) => {
            let scan =
                GroupedScan { bucket: &bucket, slot, suffix_bytes: 0, prefix: &prefix, delimiter };
            scan.run(ns, (&start, &[]), &mut visit)?;
        }
        None => {
            let from = skip_start.then_some(start_row.as_slice());
            ns.scan_prefix(slot, &bucket.flat_row(&prefix), from, &mut visit)?;
        }
    }
    if let Some((key, source)) = malformed {
        let key = key.escape_ascii().to_string();
        return Err(ozone_db::DbError::Codec { table: tables::KEY.def.name, key, source }.into());
    }
    encode_key(truncated_field, WireType::Varint, &mut page);
    page.push(u8::from(seen > max || is_cut));
    let mut encoded = Vec::with_capacity(page.len() + 128);
    encoded.extend_from_slice(&reply.encoded());
    put_bytes(&mut encoded, form.reply_field(), &page);
    Ok(Read::Encoded(encoded.into()))
}

/// Appends a length-delimited protobuf field.
pub(crate) fn put_bytes(to: &mut Vec<u8>, field: u32, bytes: &[u8]) {
    encode_key(field, WireType::LengthDelimited, to);
    encode_varint(bytes.len() as u64, to);
    to.extend_from_slice(bytes);
}
