//! A large message while it arrives.
//!
//! Each frame of its bulk field is copied at once, while the processor's cache has it, so that HTTP/2 reads the next frame into
//! the same memory. The wire format is followed only to find that field: the decoder judges the message afterwards.

use bulk_buffers::{Buffer, Buffers};
use bytes::Bytes;

use super::{BULK_BYTES_MIN, BulkPath, Frames};

/// Bytes of a bulk field that must arrive before its buffer is allocated, so that a declared length
/// alone cannot consume memory.
const PROOF_BYTES: usize = 128 << 10;

pub(super) struct Assembly {
    /// The received bytes, excluding an incomplete bulk field.
    frames: Frames,
    path: BulkPath,
    /// The number of bytes received. `length` and `ends` are the end offsets of the message and of
    /// the enclosing fields on the bulk path.
    position: usize,
    length: usize,
    ends: Vec<usize>,
    state: State,
}

enum State {
    Varint {
        meaning: Meaning,
        value: u64,
        shift: u32,
    },
    /// The number of bytes to skip before the next field key.
    Skip(usize),
    Bulk(Bulk),
}

#[derive(Clone, Copy)]
enum Meaning {
    Key,
    Number,
    Length { field: u64 },
}

struct Bulk {
    length: usize,
    filled: usize,
    /// The pieces received before the buffer was allocated.
    early: Vec<Bytes>,
    buffer: Option<Buffer>,
}

impl State {
    /// The state after unparsable input: the rest of the message is skipped.
    const LOST: Self = Self::Skip(usize::MAX);

    fn varint(meaning: Meaning) -> Self {
        Self::Varint { meaning, value: 0, shift: 0 }
    }
}

impl Assembly {
    pub fn new(length: usize, path: BulkPath) -> Self {
        let (frames, state) = (Frames::default(), State::varint(Meaning::Key));
        Self { frames, path, position: 0, length, ends: Vec::new(), state }
    }

    /// Bytes of the message that have not arrived.
    pub fn missing(&self) -> usize {
        self.length - self.position
    }

    /// Takes at most [`Self::missing`] bytes.
    pub fn push(&mut self, mut part: Bytes) {
        while !part.is_empty() {
            let State::Bulk(bulk) = &mut self.state else {
                let count = self.scan(&part);
                self.frames.push(part.split_to(count));
                continue;
            };
            let piece = part.split_to(part.len().min(bulk.length - bulk.filled));
            self.position += piece.len();
            bulk.push(piece);
            if bulk.filled == bulk.length {
                let whole = bulk.buffer.take().map(Buffer::freeze);
                bulk.early.drain(..).chain(whole).for_each(|piece| self.frames.push(piece));
                self.state = State::varint(Meaning::Key);
            }
        }
    }

    /// All bytes of the message.
    pub fn finish(self) -> Frames {
        self.frames
    }

    /// Follows the fields up to the start of a bulk field; returns how many bytes that took.
    fn scan(&mut self, bytes: &[u8]) -> usize {
        let start = self.position;
        while let Some(byte) = bytes.get(self.position - start) {
            self.state = match self.state {
                State::Bulk(_) => break,
                State::Skip(0) => State::varint(Meaning::Key),
                State::Skip(count) => {
                    let here = count.min(bytes.len() - (self.position - start));
                    self.position += here;
                    State::Skip(count - here)
                }
                State::Varint { shift: 64.., .. } => State::LOST,
                State::Varint { meaning, value, shift } => {
                    self.position += 1;
                    let value = value | u64::from(byte & 0x7f) << shift;
                    match byte & 0x80 {
                        0 => self.after(meaning, value),
                        _ => State::Varint { meaning, value, shift: shift + 7 },
                    }
                }
            };
        }
        self.position - start
    }

    /// Returns the parser state that follows a complete varint.
    fn after(&mut self, meaning: Meaning, value: u64) -> State {
        match (meaning, value & 7) {
            (Meaning::Key, 0) => State::varint(Meaning::Number),
            (Meaning::Key, 1) => State::Skip(8),
            (Meaning::Key, 2) => State::varint(Meaning::Length { field: value >> 3 }),
            (Meaning::Key, 5) => State::Skip(4),
            (Meaning::Key, _) => State::LOST,
            (Meaning::Number, _) => State::varint(Meaning::Key),
            (Meaning::Length { field }, _) => match usize::try_from(value) {
                Ok(length) if length <= self.missing() => self.enter(field, length),
                _ => State::LOST,
            },
        }
    }

    fn enter(&mut self, field: u64, length: usize) -> State {
        self.ends.retain(|end| *end >= self.position);
        let is_on_path = self.path.get(self.ends.len()).is_some_and(|it| u64::from(*it) == field);
        if !is_on_path || length < BULK_BYTES_MIN {
            return State::Skip(length);
        }
        if self.ends.len() + 1 == self.path.len() {
            return State::Bulk(Bulk { length, filled: 0, early: Vec::new(), buffer: None });
        }
        self.ends.push(self.position + length);
        State::varint(Meaning::Key)
    }
}

impl Bulk {
    fn push(&mut self, piece: Bytes) {
        let (before, after) = (self.filled, self.filled + piece.len());
        self.filled = after;
        if (before..after).contains(&PROOF_BYTES) {
            // Without a buffer, the frames are kept as they are.
            self.buffer = Buffers::shared().take(self.length).ok();
        }
        let Some(buffer) = &mut self.buffer else { return self.early.push(piece) };
        let mut at = 0;
        for early in self.early.drain(..) {
            buffer[at..][..early.len()].copy_from_slice(&early);
            at += early.len();
        }
        buffer[before..after].copy_from_slice(&piece);
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use rand::rngs::StdRng;
    use rand::{Rng, SeedableRng};
    use ratis_proto::common::log_entry_proto::LogEntryBody;
    use ratis_proto::common::{
        AppendEntriesRequestProto, LogEntryProto, StateMachineEntryProto, StateMachineLogEntryProto,
    };

    use super::*;
    use crate::server::APPEND_BULK_PATH;

    fn append(bulks: &[usize]) -> Vec<u8> {
        let entry = |length: &usize| {
            let state_machine_data = (0..*length).map(|at| (at % 251) as u8).collect();
            let bulk = StateMachineEntryProto { state_machine_data, ..Default::default() };
            let body = StateMachineLogEntryProto {
                log_data: Bytes::from_static(b"header"),
                state_machine_entry: Some(bulk),
                call_id: u64::MAX,
                ..Default::default()
            };
            let log_entry_body = Some(LogEntryBody::StateMachineLogEntry(body));
            LogEntryProto { term: 3, index: 1 << 40, log_entry_body }
        };
        let entries = bulks.iter().map(entry).collect();
        AppendEntriesRequestProto { entries, leader_commit: 9, ..Default::default() }
            .encode_to_vec()
    }

    fn assembled(message: &[u8], frame: usize) -> Vec<Bytes> {
        let mut assembly = Assembly::new(message.len(), APPEND_BULK_PATH);
        message.chunks(frame).for_each(|part| assembly.push(Bytes::copy_from_slice(part)));
        assert_eq!(assembly.missing(), 0);
        assembly.finish().parts.into()
    }

    #[test]
    fn each_bulk_field_gets_an_aligned_buffer() {
        let message = append(&[1 << 20, 5, BULK_BYTES_MIN]);
        for frame in [7, 16_384, usize::MAX] {
            let mut parts = assembled(&message, frame);
            assert!(parts.concat() == message);
            parts.retain(|part| part.len() >= BULK_BYTES_MIN && bulk_buffers::is_aligned(part));
            assert_eq!(parts.iter().map(Bytes::len).collect::<Vec<_>>(), [1 << 20, BULK_BYTES_MIN]);
        }
    }

    #[test]
    fn the_bytes_of_a_corrupt_or_truncated_message_are_unchanged() {
        let seed = rand::random();
        println!("seed {seed}");
        let (mut random, intact) = (StdRng::seed_from_u64(seed), append(&[300_000, 300_000]));
        for _ in 0..300 {
            let mut message = intact.clone();
            let at = random.random_range(0..50) + random.random_range(0..2) * intact.len() / 2;
            message[at..][..random.random_range(1..12)].fill(random.random());
            message.truncate(random.random_range(intact.len() / 2..2 * intact.len()));
            assert!(assembled(&message, random.random_range(1000..400_000)).concat() == message);
        }
    }
}
