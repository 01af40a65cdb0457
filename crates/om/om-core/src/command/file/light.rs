//! Converts an encoded `KeyInfo` to the few fields of `BasicKeyInfo`, without decoding the rest.

use om_proto::fields::{basic_key_info, key_info, key_value};
use om_proto::listing::{CHECKSUM_TYPE, CHECKSUMS_FIELD, PLAINTEXT_SIZE_FIELD};
use om_proto::object::{self, ENCRYPTION_FORMAT, ETAG};
use om_proto::s3::CHECKSUM;
use om_proto::{BasicKeyInfo, KeyInfo};
use ozone_db::CodecError;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};

use super::fields::{Content, Fields};
use crate::command::key::list::put_bytes;

/// Maps a field number of `KeyInfo` to the corresponding one of `BasicKeyInfo`.
fn target(field: u32) -> Option<u32> {
    Some(match field {
        key_info::DATA_SIZE => basic_key_info::DATA_SIZE,
        key_info::CREATION_TIME => basic_key_info::CREATION_TIME,
        key_info::MODIFICATION_TIME => basic_key_info::MODIFICATION_TIME,
        key_info::TYPE => basic_key_info::TYPE,
        key_info::FACTOR => basic_key_info::FACTOR,
        key_info::EC_REPLICATION_CONFIG => basic_key_info::EC_REPLICATION_CONFIG,
        key_info::OWNER_NAME => basic_key_info::OWNER_NAME,
        key_info::IS_FILE => basic_key_info::IS_FILE,
        _ => return None,
    })
}

/// Appends the row as a `BasicKeyInfo` in field `into`, under another name if one is given.
///
/// # Errors
/// The bytes are not a valid `KeyInfo`.
pub(crate) fn put_row(
    to: &mut Vec<u8>,
    into: u32,
    key: &[u8],
    name: Option<&[u8]>,
) -> Result<(), CodecError> {
    let mut row = Vec::with_capacity(192);
    let (mut encrypted, mut is_sse) = (false, false);
    for field in Fields::of(key) {
        let field = field?;
        match (field.number, field.content) {
            (number, Content::Number(value)) => {
                if let Some(number) = target(number) {
                    encode_key(number, WireType::Varint, &mut row);
                    encode_varint(value, &mut row);
                }
            }
            (key_info::METADATA, Content::Bytes(pair)) => {
                let (name, value) = property(pair)?;
                if let Some(etag) = value.filter(|_| name == ETAG.as_bytes()) {
                    put_bytes(&mut row, basic_key_info::E_TAG, etag);
                }
                is_sse |= name == ENCRYPTION_FORMAT.as_bytes();
                put_checksum(&mut row, pair)?;
            }
            (key_info::FILE_ENCRYPTION_INFO, Content::Bytes(_)) => encrypted = true,
            (key_info::KEY_NAME, Content::Bytes(bytes)) => {
                put_bytes(&mut row, basic_key_info::KEY_NAME, name.unwrap_or(bytes));
            }
            (number, Content::Bytes(bytes)) => {
                if let Some(number) = target(number) {
                    put_bytes(&mut row, number, bytes);
                }
            }
        }
    }
    if is_sse {
        let key = KeyInfo::decode(key).map_err(|error| CodecError(error.to_string()))?;
        encode_key(PLAINTEXT_SIZE_FIELD, WireType::Varint, &mut row);
        encode_varint(object::size(&key), &mut row);
    }
    encode_key(basic_key_info::IS_ENCRYPTED, WireType::Varint, &mut row);
    row.push(u8::from(encrypted));
    put_bytes(to, into, &row);
    Ok(())
}

/// Appends the name of a metadata pair that is about checksums ([`om_proto::listing::RowExtension`]).
fn put_checksum(row: &mut Vec<u8>, pair: &[u8]) -> Result<(), CodecError> {
    let Some(field) = Fields::of(pair).next().transpose()? else { return Ok(()) };
    let name = field.bytes()?;
    if field.number == key_value::KEY && name.starts_with(CHECKSUM.as_bytes()) {
        let is_type = name == CHECKSUM_TYPE.as_bytes();
        put_bytes(row, CHECKSUMS_FIELD, if is_type { pair } else { field.whole });
    }
    Ok(())
}

/// The name and value of an encoded metadata pair.
pub(crate) fn property(pair: &[u8]) -> Result<(&[u8], Option<&[u8]>), CodecError> {
    let (mut key, mut value) = (&b""[..], None);
    for field in Fields::of(pair) {
        let field = field?;
        match field.number {
            key_value::KEY => key = field.bytes()?,
            key_value::VALUE => value = Some(field.bytes()?),
            _ => {}
        }
    }
    Ok((key, value))
}

/// Converts a decoded key to a `BasicKeyInfo`.
pub(crate) fn of_key(key: KeyInfo) -> BasicKeyInfo {
    BasicKeyInfo {
        e_tag: crate::rows::key::metadata(&key, ETAG).map(str::to_owned),
        key_name: Some(key.key_name),
        data_size: Some(key.data_size),
        creation_time: Some(key.creation_time),
        modification_time: Some(key.modification_time),
        r#type: Some(key.r#type),
        factor: key.factor,
        ec_replication_config: key.ec_replication_config,
        owner_name: key.owner_name,
        is_encrypted: Some(key.file_encryption_info.is_some()),
        is_file: key.is_file,
    }
}

#[cfg(test)]
mod tests {
    use hdds_proto::hdds::KeyValue;
    use om_proto::ListKeysLightResponse;

    use super::*;

    #[test]
    fn a_row_turned_into_its_light_form_says_the_same_as_the_decoded_key() {
        let key = KeyInfo {
            volume_name: "v".into(),
            bucket_name: "b".into(),
            key_name: "a/b".into(),
            data_size: 70_000,
            r#type: 1,
            factor: Some(3),
            key_location_list: vec![crate::rows::key::location_list(0, Vec::new())],
            creation_time: 1,
            modification_time: u64::MAX,
            latest_version: Some(0),
            metadata: vec![
                KeyValue { key: "x".into(), value: Some("y".into()) },
                KeyValue { key: "ETag".into(), value: Some("abc".into()) },
            ],
            owner_name: Some("me".into()),
            is_file: Some(true),
            ..KeyInfo::default()
        };
        let mut page = Vec::new();
        put_row(&mut page, 1, &key.encode_to_vec(), None).unwrap();
        let page = ListKeysLightResponse::decode(page.as_slice()).unwrap();
        assert_eq!(page.basic_key_info, [of_key(key.clone())]);
        let row = key.encode_to_vec();
        assert!(put_row(&mut Vec::new(), 1, &row[..row.len() - 1], None).is_err());
    }
}
