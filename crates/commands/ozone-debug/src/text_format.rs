//! Messages on one line, as protobuf's `TextFormat.shortDebugString` prints them, without secrets and user data.

use prost_reflect::{DynamicMessage, FieldDescriptor, Value};

use crate::descriptors::enum_name;

/// Fields that hold credentials.
const SECRET_FIELDS: [&str; 7] = [
    "awsSecret",
    "secretKey",
    "secret",
    "password",
    "privateKeyBytes",
    "encodedToken",
    "signature",
];
/// Fields that hold the contents of keys.
const DATA_FIELDS: [&str; 2] = ["data", "buffers"];

/// `also_secret` names further fields whose values are left out.
pub(crate) fn line(message: &DynamicMessage, also_secret: &[&str]) -> String {
    let mut parts = Vec::new();
    for (field, value) in message.fields() {
        let values = value.as_list().unwrap_or(std::slice::from_ref(value));
        parts.extend(values.iter().map(|value| one(&field, value, also_secret)));
    }
    parts.join(" ")
}

fn one(field: &FieldDescriptor, value: &Value, also_secret: &[&str]) -> String {
    let name = field.name();
    let is_secret = SECRET_FIELDS.contains(&name) || also_secret.contains(&name);
    let text = match value {
        Value::Message(inner) => {
            let inner = line(inner, also_secret);
            let space = if inner.is_empty() { "" } else { " " };
            return format!("{name} {{ {inner}{space}}}");
        }
        Value::String(_) | Value::Bytes(_) if is_secret => "<redacted>".to_owned(),
        Value::Bytes(bytes) if DATA_FIELDS.contains(&name) => format!("<{} bytes>", bytes.len()),
        Value::Bytes(bytes) => quoted(bytes),
        Value::String(text) => quoted(text.as_bytes()),
        Value::EnumNumber(number) => enum_name(&field.kind(), *number),
        Value::Bool(value) => value.to_string(),
        Value::I32(number) => number.to_string(),
        Value::I64(number) => number.to_string(),
        Value::U32(number) => number.to_string(),
        Value::U64(number) => number.to_string(),
        Value::F32(number) => number.to_string(),
        Value::F64(number) => number.to_string(),
        Value::List(_) | Value::Map(_) => format!("{value:?}"),
    };
    format!("{name}: {text}")
}

fn quoted(bytes: &[u8]) -> String {
    let mut text = String::from('"');
    for byte in bytes {
        match byte {
            b'\n' | b'\r' | b'\t' | b'"' | b'\'' | b'\\' => {
                text.extend(byte.escape_ascii().map(char::from));
            }
            b' '..=b'~' => text.push(char::from(*byte)),
            _ => text.push_str(&format!("\\{byte:03o}")),
        }
    }
    text + "\""
}
