//! Decodes the records of a manifest (`VersionEdit`), as far as they name files. Only RocksDB verifies their checksums.

use std::collections::BTreeSet;

const BLOCK_BYTES: usize = 32 << 10;
/// A checksum of four bytes, a length of two, and the kind of the fragment.
const HEADER_BYTES: usize = 7;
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
    /// Write-ahead logs with lower numbers are obsolete.
    pub oldest_log: u64,
    /// The number of column families that were ever added to the default one.
    pub families: usize,
}

impl Edits {
    /// Returns `None` if a record is malformed, or of an unknown kind.
    pub fn decode(manifest: &[u8]) -> Option<Self> {
        let (mut edits, mut record) = (Self::default(), Vec::new());
        for (kind, data) in fragments(manifest).take_while(|(kind, _)| *kind != BLANK) {
            record.extend_from_slice(data);
            if matches!(kind, WHOLE | LAST) {
                edits.add(&mut Fields(&record))?;
                record.clear();
            }
        }
        Some(edits)
    }

    fn add(&mut self, fields: &mut Fields<'_>) -> Option<()> {
        while !fields.0.is_empty() {
            match fields.number()? {
                MIN_LOG_NUMBER_TO_KEEP => self.oldest_log = self.oldest_log.max(fields.number()?),
                NEW_FILE => self.tables.extend([fields.new_file()?]),
                LOG_NUMBER | NEXT_FILE_NUMBER | LAST_SEQUENCE | PREVIOUS_LOG_NUMBER | FAMILY
                | MAX_FAMILY | IN_ATOMIC_GROUP => fields.skip_numbers(1)?,
                DELETED_FILE => fields.skip_numbers(2)?,
                COMPACT_CURSOR => fields.skip_numbers(1).and_then(|()| fields.skip_bytes())?,
                COMPARATOR => fields.skip_bytes()?,
                FAMILY_ADD => self.families += fields.skip_bytes().map(|()| 1)?,
                FAMILY_DROP => {}
                tag if tag & IGNORABLE != 0 => fields.skip_bytes()?,
                _ => return None,
            }
        }
        Some(())
    }
}

/// Whether zeros stand where a record should begin.
pub(super) fn has_blank_header(manifest: &[u8]) -> bool {
    fragments(manifest).any(|(kind, _)| kind == BLANK)
}

/// The kind and data of each fragment that is not cut short.
fn fragments(manifest: &[u8]) -> impl Iterator<Item = (u8, &[u8])> {
    manifest.chunks(BLOCK_BYTES).flat_map(|mut block| {
        std::iter::from_fn(move || {
            let (&[.., low, high, kind], rest) = block.split_first_chunk::<HEADER_BYTES>()?;
            let (data, rest) = rest.split_at_checked(u16::from_le_bytes([low, high]).into())?;
            block = rest;
            Some((kind, data))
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

    /// Returns its number. The other fields are its level, its size, and its bounds of keys and of sequence numbers.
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
