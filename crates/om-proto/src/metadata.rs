//! The metadata of a volume, bucket or key, which are a list of pairs.

use hdds_proto::hdds::KeyValue;

pub fn get<'a>(metadata: &'a [KeyValue], name: &str) -> Option<&'a str> {
    metadata.iter().find(|pair| pair.key == name).map(KeyValue::value)
}

/// Sets the value of `name`, or removes the pair if `value` is `None`.
pub fn set(metadata: &mut Vec<KeyValue>, name: &str, value: Option<String>) {
    metadata.retain(|pair| pair.key != name);
    metadata.extend(value.map(|value| KeyValue { key: name.to_owned(), value: Some(value) }));
}
