//! Decodes the records of a manifest (`VersionEdit`), as far as they name files.

use std::collections::{BTreeMap, BTreeSet};

use crc_fast::CrcAlgorithm;

use super::SECTOR_BYTES;

const BLOCK_BYTES: usize = 32 << 10;
/// The size of a fragment's header: a checksum of four bytes, a length of two, and the kind of the fragment.
const HEADER_BYTES: usize = 7;
const CHECKSUM_SHIFT: u32 = 0xa282_ead8;
const BLANK: u8 = 0;
const WHOLE: u8 = 1;
const LAST: u8 = 4;

const COMPARATOR: u64 = 1;
const LOG_NUMBER: u64 = 2;
const NEXT_FILE_NUMBER: u64 = 3;
const LAST_SEQUENCE: u64 = 4;
const COMPACT_CURSOR: u64 = 5;
const DELETED_FILE: u64 = 6;
const PREVIOUS_LOG_NUMBER: u64 = 9;
const MIN_LOG_NUMBER_TO_KEEP: u64 = 10;
const NEW_FILE: u64 = 103;
const FAMILY: u64 = 200;
const FAMILY_ADD: u64 = 201;
const FAMILY_DROP: u64 = 202;
const MAX_FAMILY: u64 = 203;
const IN_ATOMIC_GROUP: u64 = 300;
/// A tag with this bit has a length, so that older versions can skip it.
const IGNORABLE: u64 = 1 << 13;
/// The tag after the optional fields of a new file.
const END_OF_FILE: u64 = 1;

/// What the complete records of a manifest say.
#[derive(Default)]
pub(super) struct Edits {
    /// The numbers of all SST files that were ever added.
    pub tables: BTreeSet<u64>,
    /// The SST files that were not deleted since, each with its column family.
    pub live_tables: BTreeMap<u64, u64>,
    /// Write-ahead logs with lower numbers are obsolete.
    pub oldest_log: u64,
    /// The number of column families that were ever added to the default one.
    pub families: usize,
}

impl Edits {
    /// Returns `None` if a record is malformed, or of an unknown kind.
    pub fn decode(manifest: &[u8]) -> Option<Self> {
        let (mut edits, mut record) = (Self::default(), Vec::new());
        for Fragment { kind, bytes, .. } in fragments(manifest) {
            record.extend_from_slice(&bytes[HEADER_BYTES..]);
            if matches!(kind, WHOLE | LAST) {
                edits.add(&mut Fields(&record))?;
                record.clear();
            }
        }
        Some(edits)
    }

    fn add(&mut self, fields: &mut Fields<'_>) -> Option<()> {
        let (mut added, mut family) = (Vec::new(), 0);
        while !fields.0.is_empty() {
            match fields.number()? {
                MIN_LOG_NUMBER_TO_KEEP => self.oldest_log = self.oldest_log.max(fields.number()?),
                NEW_FILE => added.push(fields.new_file()?),
                FAMILY => family = fields.number()?,
                LOG_NUMBER | NEXT_FILE_NUMBER | LAST_SEQUENCE | PREVIOUS_LOG_NUMBER
                | MAX_FAMILY | IN_ATOMIC_GROUP => fields.skip_numbers(1)?,
                DELETED_FILE => {
                    let (_level, number) = (fields.number()?, fields.number()?);
                    self.live_tables.remove(&number);
                }
                COMPACT_CURSOR => fields.skip_numbers(1).and_then(|()| fields.skip_bytes())?,
                COMPARATOR => fields.skip_bytes()?,
                FAMILY_ADD => self.families += fields.skip_bytes().map(|()| 1)?,
                FAMILY_DROP => self.live_tables.retain(|_, owner| *owner != family),
                tag if tag & IGNORABLE != 0 => fields.skip_bytes()?,
                _ => return None,
            }
        }
        self.live_tables.extend(added.iter().map(|number| (*number, family)));
        self.tables.extend(added);
        Some(())
    }
}

/// The offset from which the first invalid fragment has zeros up to the end of a sector, or in place of its header. Other damage gives `None`.
pub(super) fn start_of_gap(manifest: &[u8]) -> Option<usize> {
    let invalid = fragments(manifest).find(|it| it.kind == BLANK || !it.has_its_checksum())?;
    let sector_end = |at: usize| (at + 1).next_multiple_of(SECTOR_BYTES).min(manifest.len());
    let end = invalid.offset + invalid.bytes.len();
    std::iter::successors(Some(invalid.offset), |at| Some(sector_end(*at)))
        .take_while(|at| *at < end)
        .find(|at| manifest[*at..sector_end(*at)].iter().all(|&byte| byte == 0))
        .or((invalid.kind == BLANK).then_some(invalid.offset))
}

struct Fragment<'a> {
    offset: usize,
    kind: u8,
    /// The fragment's bytes, including the header.
    bytes: &'a [u8],
}

impl Fragment<'_> {
    /// The checksum covers the kind and the data, and is stored rotated and shifted.
    fn has_its_checksum(&self) -> bool {
        let sum = crc_fast::checksum(CrcAlgorithm::Crc32Iscsi, &self.bytes[HEADER_BYTES - 1..]);
        let stored = (sum as u32).rotate_right(15).wrapping_add(CHECKSUM_SHIFT);
        self.bytes.starts_with(&stored.to_le_bytes())
    }
}

/// The fragments of a manifest, except those that are cut short.
fn fragments(manifest: &[u8]) -> impl Iterator<Item = Fragment<'_>> {
    manifest.chunks(BLOCK_BYTES).enumerate().flat_map(|(number, mut block)| {
        let end = number * BLOCK_BYTES + block.len();
        std::iter::from_fn(move || {
            let (offset, &[.., low, high, kind]) =
                (end - block.len(), block.first_chunk::<HEADER_BYTES>()?);
            let length = HEADER_BYTES + usize::from(u16::from_le_bytes([low, high]));
            Some(Fragment { offset, kind, bytes: block.split_off(..length)? })
        })
    })
}

/// The rest of a record.
struct Fields<'a>(&'a [u8]);

impl Fields<'_> {
    fn number(&mut self) -> Option<u64> {
        let last = self.0.iter().take(10).position(|byte| byte & 0x80 == 0)?;
        let digits = self.0.split_off(..=last)?;
        Some(digits.iter().rev().fold(0, |number, digit| (number << 7) | u64::from(digit & 0x7f)))
    }

    fn skip_numbers(&mut self, count: usize) -> Option<()> {
        (0..count).try_for_each(|_| self.number().map(drop))
    }

    fn skip_bytes(&mut self) -> Option<()> {
        let length = usize::try_from(self.number()?).ok()?;
        self.0.split_off(..length).map(drop)
    }

    /// Reads the record of a new file, and returns the file's number. The other fields are its level, its
    /// size, and its bounds of keys and of sequence numbers.
    fn new_file(&mut self) -> Option<u64> {
        let (_level, number, _size) = (self.number()?, self.number()?, self.number()?);
        self.skip_bytes()?;
        self.skip_bytes()?;
        self.skip_numbers(2)?;
        while self.number()? != END_OF_FILE {
            self.skip_bytes()?;
        }
        Some(number)
    }
}
