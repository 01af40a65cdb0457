//! Misspelt keys.

use std::fmt;

use crate::standing::{READ, WITHOUT_DEFAULT, known};
use crate::{Configuration, DEFAULTS};

/// Prefixes of the configuration keys of Java Ozone and Ozonide. Other keys (`fs.`, `hadoop.`,
/// `ipc.`, …) belong to other projects.
const OURS: [&str; 4] = ["ozone.", "ozonide.", "hdds.", "dfs.container."];
/// Edits up to which a key counts as a misspelling.
const EDITS_MAX: usize = 3;

/// A written key that nothing reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnknownKey {
    /// As written.
    pub key: String,
    /// What was probably meant.
    pub meant: Option<&'static str>,
}

impl fmt::Display for UnknownKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "unknown configuration key {}", self.key)?;
        match self.meant {
            Some(meant) => write!(f, "; did you mean {meant}?"),
            None => Ok(()),
        }
    }
}

pub fn unknown_keys(conf: &Configuration) -> Vec<UnknownKey> {
    conf.written()
        .map(|(key, _)| key)
        .filter(|key| OURS.iter().any(|prefix| key.starts_with(prefix)) && known(key).is_none())
        .map(|key| UnknownKey { key: key.to_owned(), meant: nearest(key) })
        .collect()
}

fn nearest(key: &str) -> Option<&'static str> {
    let with_default = DEFAULTS.iter().map(|(known, _)| *known);
    let others = READ.iter().chain(WITHOUT_DEFAULT.iter()).copied();
    with_default
        .chain(others)
        .map(|known| (edits(key, known), known))
        .filter(|(edits, _)| *edits <= EDITS_MAX)
        .min()
        .map(|(_, known)| known)
}

/// Levenshtein distance, cut off beyond [`EDITS_MAX`].
fn edits(a: &str, b: &str) -> usize {
    if a.len().abs_diff(b.len()) > EDITS_MAX {
        return usize::MAX;
    }
    let b: Vec<u8> = b.bytes().collect();
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, x) in a.bytes().enumerate() {
        let mut diagonal = row[0];
        row[0] = i + 1;
        for (j, y) in b.iter().enumerate() {
            let substituted = diagonal + usize::from(x != *y);
            diagonal = row[j + 1];
            row[j + 1] = substituted.min(row[j] + 1).min(diagonal + 1);
        }
    }
    row[b.len()]
}
