//! The segment file format: frames of varint length, entry and CRC32C (`SegmentedRaftLogFormat`).

use bytes::Buf;
use prost::Message;
use ratis_proto::common::{LogEntryProto, StateMachineLogEntryProto, log_entry_proto};

/// First bytes of every segment.
pub const MAGIC: &[u8; 8] = b"RaftLog1";

/// A length prefix above this many bytes indicates corruption, since the wire limit of an entry is
/// 33 MiB.
pub const ENTRY_BYTES_MAX: usize = 128 << 20;

/// The size in bytes of the checksum that follows each entry.
const CRC_BYTES: usize = 4;

/// CRC32C as Java's `PureJavaCrc32C` computes it.
pub fn crc32c(bytes: &[u8]) -> u32 {
    crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, bytes) as u32
}

/// The protobuf-encoded size of an entry, in bytes.
pub fn size(entry: &LogEntryProto) -> usize {
    entry.encoded_len()
}

/// Appends the frame of an entry and returns its length in bytes.
pub fn encode(entry: &LogEntryProto, out: &mut Vec<u8>) -> usize {
    encode_with(entry, false, out)
}

/// Like [`encode`], but also stores the entry's state machine data if `kept` is true.
pub fn encode_with(entry: &LogEntryProto, kept: bool, out: &mut Vec<u8>) -> usize {
    let start = out.len();
    let stripped = without_bulk(entry, kept);
    let entry = stripped.as_ref().unwrap_or(entry);
    let length = entry.encoded_len();
    out.reserve(length + 5 + CRC_BYTES);
    prost::encoding::encode_varint(length as u64, out);
    // Encoding cannot fail, because the `Vec` grows as needed.
    entry.encode_raw(out);
    let crc = crc32c(&out[start..]);
    out.extend_from_slice(&crc.to_be_bytes());
    out.len() - start
}

/// Estimates the frame size of a state machine entry in bytes, for sizing buffers without visiting
/// every field.
pub(crate) fn usual_bytes(entry: &LogEntryProto, kept: bool) -> usize {
    /// The allowance for the length prefix, term, index, client id, call id and checksum.
    const FRAME_BYTES: usize = 96;
    let Some(log_entry_proto::LogEntryBody::StateMachineLogEntry(body)) = &entry.log_entry_body
    else {
        return FRAME_BYTES;
    };
    let bulk = body.state_machine_entry.as_ref().filter(|_| kept);
    FRAME_BYTES + body.log_data.len() + bulk.map_or(0, |bulk| bulk.state_machine_data.len())
}

/// The on-disk form of an entry with state machine data: without the data, but with the size of the
/// full entry (`LogProtoUtils.removeStateMachineData`). `None` if the entry can be written
/// unchanged. Java Ratis rejects a log with data in the regular field, so `kept` data go into a
/// field that it does not know.
pub fn without_bulk(entry: &LogEntryProto, kept: bool) -> Option<LogEntryProto> {
    let Some(log_entry_proto::LogEntryBody::StateMachineLogEntry(body)) = &entry.log_entry_body
    else {
        return None;
    };
    let bulk = body.state_machine_entry.as_ref()?;
    if bulk.state_machine_data.is_empty() {
        return None;
    }
    let mut stripped = entry.clone();
    let full_bytes = entry.encoded_len();
    if let Some(body) = state_machine_entry_mut(&mut stripped)
        && let Some(bulk) = &mut body.state_machine_entry
    {
        let data = std::mem::take(&mut bulk.state_machine_data);
        bulk.log_entry_proto_serialized_size = u32::try_from(full_bytes).unwrap_or(u32::MAX);
        if kept {
            body.kept_data = data;
        }
    }
    Some(stripped)
}

/// Moves the state machine data that the log kept back to their regular field, after an entry is
/// read.
pub fn restore(mut entry: LogEntryProto) -> LogEntryProto {
    if let Some(body) = state_machine_entry_mut(&mut entry)
        && !body.kept_data.is_empty()
        && let Some(bulk) = &mut body.state_machine_entry
    {
        bulk.state_machine_data = std::mem::take(&mut body.kept_data);
        bulk.log_entry_proto_serialized_size = 0;
    }
    entry
}

fn state_machine_entry_mut(entry: &mut LogEntryProto) -> Option<&mut StateMachineLogEntryProto> {
    match &mut entry.log_entry_body {
        Some(log_entry_proto::LogEntryBody::StateMachineLogEntry(body)) => Some(body),
        _ => None,
    }
}

/// The result of decoding the bytes at one offset of a segment.
#[derive(Debug, PartialEq, Eq)]
pub enum Frame<'a> {
    /// A complete entry with a valid checksum.
    Entry {
        /// The serialized `LogEntryProto`.
        body: &'a [u8],
        /// The size of the whole frame in bytes, including length prefix and checksum.
        length: usize,
    },
    /// Zero padding or the end of the buffer; no further entry follows.
    End,
    /// The buffer ends before the frame does.
    Short {
        /// The frame's total size in bytes, or a lower bound if its length prefix is incomplete.
        needed: usize,
    },
    /// The bytes are not a valid frame, for the given reason.
    Bad(&'static str),
}

/// Reads the frame at the start of `buffer`.
pub fn decode(buffer: &[u8]) -> Frame<'_> {
    let Some(&first) = buffer.first() else { return Frame::End };
    if first == 0 {
        return Frame::End;
    }
    let mut rest = buffer;
    let length = match prost::encoding::decode_varint(&mut rest) {
        Ok(length) => length,
        Err(_) if buffer.len() < 10 => return Frame::Short { needed: buffer.len() + 1 },
        Err(_) => return Frame::Bad("the length is not a varint"),
    };
    if length > ENTRY_BYTES_MAX as u64 {
        return Frame::Bad("the length exceeds the maximum entry size");
    }
    let head = buffer.len() - rest.remaining();
    let body_end = head + length as usize;
    let end = body_end + CRC_BYTES;
    if buffer.len() < end {
        return Frame::Short { needed: end };
    }
    let mut stored = &buffer[body_end..end];
    if stored.get_u32() != crc32c(&buffer[..body_end]) {
        return Frame::Bad("the checksum does not match");
    }
    Frame::Entry { body: &buffer[head..body_end], length: end }
}

/// The type of a Raft log entry's body.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// A transaction of the state machine.
    StateMachine,
    /// A configuration entry, which lists the group's members.
    Configuration,
    /// A metadata entry, in which a Java leader records its commit index.
    Metadata,
}

/// Term, index and kind of a serialized entry, without decoding the rest.
///
/// # Errors
/// The bytes are not a `LogEntryProto`.
pub fn peek(body: &[u8]) -> Result<(u64, u64, Kind), prost::DecodeError> {
    // Fields come in order of their number from every encoder we know; fall back to a full decode
    // otherwise.
    let mut rest = body;
    let (mut term, mut index) = (0, 0);
    while let Some(&tag) = rest.first() {
        match tag {
            0x08 | 0x10 => {
                rest.advance(1);
                let value = prost::encoding::decode_varint(&mut rest)?;
                if tag == 0x08 {
                    term = value;
                } else {
                    index = value;
                }
            }
            0x1a => return Ok((term, index, Kind::StateMachine)),
            0x22 => return Ok((term, index, Kind::Configuration)),
            0x2a => return Ok((term, index, Kind::Metadata)),
            _ => break,
        }
    }
    let entry = LogEntryProto::decode(body)?;
    let kind = match entry.log_entry_body {
        Some(log_entry_proto::LogEntryBody::ConfigurationEntry(_)) => Kind::Configuration,
        Some(log_entry_proto::LogEntryBody::MetadataEntry(_)) => Kind::Metadata,
        _ => Kind::StateMachine,
    };
    Ok((entry.term, entry.index, kind))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use ratis_proto::common::StateMachineEntryProto;

    use super::*;

    #[test]
    fn bulk_bytes_are_in_the_log_only_if_they_are_kept_and_java_does_not_see_them() {
        let data = Bytes::from_static(b"a small block");
        let bulk = StateMachineEntryProto {
            state_machine_data: data.clone(),
            log_entry_proto_serialized_size: 0,
        };
        let body = StateMachineLogEntryProto {
            log_data: Bytes::from_static(b"command"),
            state_machine_entry: Some(bulk),
            ..StateMachineLogEntryProto::default()
        };
        let body = log_entry_proto::LogEntryBody::StateMachineLogEntry(body);
        let entry = LogEntryProto { term: 1, index: 7, log_entry_body: Some(body) };
        for kept in [false, true] {
            let mut frame = Vec::new();
            encode_with(&entry, kept, &mut frame);
            let Frame::Entry { body, .. } = decode(&frame) else { panic!() };
            let mut read = LogEntryProto::decode(body).unwrap();
            let stored = state_machine_entry_mut(&mut read).unwrap();
            let place = stored.state_machine_entry.as_ref().unwrap();
            assert!(place.state_machine_data.is_empty(), "Java refuses such a log");
            assert_eq!(place.log_entry_proto_serialized_size as usize, entry.encoded_len());
            assert_eq!(stored.kept_data.is_empty(), !kept);
            assert_eq!(restore(read) == entry, kept);
        }
    }
}
