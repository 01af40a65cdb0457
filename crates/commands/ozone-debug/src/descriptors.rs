//! The messages of `proto/` by name, to decode any of them without code of its own.

use std::sync::LazyLock;

use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor};

static POOLS: LazyLock<[DescriptorPool; 2]> = LazyLock::new(|| {
    let sets: [&[u8]; 2] = [
        include_bytes!(concat!(env!("OUT_DIR"), "/protocols.bin")),
        include_bytes!(concat!(env!("OUT_DIR"), "/storage.bin")),
    ];
    sets.map(|set| DescriptorPool::decode(set).expect("the build script compiled them"))
});

/// The message of this full name, which is a constant of this crate.
pub(crate) fn message(name: &str) -> MessageDescriptor {
    let found = POOLS.iter().find_map(|pool| pool.get_message_by_name(name));
    found.expect("tests decode every message that this crate names")
}

pub(crate) fn decode(name: &str, bytes: &[u8]) -> Result<DynamicMessage, prost::DecodeError> {
    DynamicMessage::decode(message(name), bytes)
}

/// The name of an enum's value; its number if this version does not know it.
pub(crate) fn enum_name(kind: &prost_reflect::Kind, number: i32) -> String {
    let value = kind.as_enum().and_then(|values| values.get_value(number));
    value.map_or_else(|| number.to_string(), |value| value.name().to_owned())
}
