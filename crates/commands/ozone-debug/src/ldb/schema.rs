//! The fields of a table's values. They are derived from values in which every field is set, so they cannot
//! differ from what a scan prints.

use prost_reflect::{DynamicMessage, Kind, MessageDescriptor, Value as Field};
use serde_json::{Map, Value, json};

use super::tables::BLOCK_DATA;
use super::values::{self, ValueType};
use crate::descriptors;

/// Stands for any key of a map.
pub(super) const ANY_KEY: &str = "*";

/// Names of fields with their types; a list has the type of its items.
pub(super) fn of(value: ValueType) -> Value {
    let name = match value {
        ValueType::Message(name) => name,
        ValueType::SchemaOne => BLOCK_DATA,
        ValueType::Long => return json!("long"),
        other => return types(&other.decode(b"", b"").unwrap_or_default()),
    };
    let mut schema = Value::Null;
    for replication in ["RATIS", "EC"] {
        let sample = sample(&descriptors::message(name), replication);
        merge(&mut schema, types(&values::message(&sample)));
    }
    if name == BLOCK_DATA {
        schema["pack"] = json!({"number": "long", "offset": "long"});
    }
    schema
}

/// The schema down to `depth` levels.
pub(super) fn limited(schema: Value, depth: u8) -> Value {
    match (schema, depth.checked_sub(1)) {
        (Value::Object(_), None) => json!("struct"),
        (Value::Object(fields), Some(below)) => {
            fields.into_iter().map(|(name, inner)| (name, limited(inner, below))).collect()
        }
        (other, _) => other,
    }
}

/// No stored message contains itself.
fn sample(descriptor: &MessageDescriptor, replication: &str) -> DynamicMessage {
    let mut message = DynamicMessage::new(descriptor.clone());
    for field in descriptor.fields().filter(|field| !field.is_map()) {
        let value = match field.kind() {
            Kind::Message(inner) => Field::Message(sample(&inner, replication)),
            Kind::Enum(values) => {
                let value = values.get_value_by_name(replication);
                Field::EnumNumber(value.unwrap_or_else(|| values.default_value()).number())
            }
            Kind::String => Field::String(ANY_KEY.to_owned()),
            Kind::Bytes => Field::Bytes(vec![1].into()),
            Kind::Int32 => Field::I32(1),
            other => Field::default_value(&other),
        };
        message.set_field(&field, if field.is_list() { Field::List(vec![value]) } else { value });
    }
    message
}

fn types(value: &Value) -> Value {
    match value {
        Value::Null => Value::Null,
        Value::Bool(_) => json!("boolean"),
        Value::Number(number) => json!(if number.is_f64() { "double" } else { "long" }),
        Value::String(_) => json!("String"),
        Value::Array(items) => items.first().map(types).unwrap_or_default(),
        Value::Object(fields) => {
            let is_data = |name: &str| name.contains(ANY_KEY) || name.parse::<u64>().is_ok();
            let name = |name: &str| if is_data(name) { ANY_KEY } else { name }.to_owned();
            Value::Object(
                fields.iter().map(|(key, inner)| (name(key), types(inner))).collect::<Map<_, _>>(),
            )
        }
    }
}

fn merge(into: &mut Value, from: Value) {
    match (into, from) {
        (Value::Object(into), Value::Object(from)) => {
            for (name, inner) in from {
                merge(into.entry(name).or_insert(Value::Null), inner);
            }
        }
        (into, from) => *into = from,
    }
}
