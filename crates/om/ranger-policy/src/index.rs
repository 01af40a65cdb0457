//! Finds the few entries whose resources can match a path, in a time that does not grow with the number of the others.
//!
//! ```text
//!  root ─ volume names and prefixes ─► node ─ bucket names and prefixes ─► node ─ key names and prefixes ─► node
//! ```
//! An entry is stored at the depth of its last level that does not match every name. A lookup collects the entries of all nodes on its way.

use std::borrow::Cow;

use rustc_hash::FxHashMap;
use smallvec::SmallVec;

use crate::resource::{Level, Path, Resources};

/// An entry whose lists on several levels have more combinations than this is stored higher up, instead of once for each combination.
const COMBINATIONS_MAX: usize = 256;

/// Positions in the list that the index is for.
pub(crate) type Positions = SmallVec<[usize; 16]>;

#[derive(Default, Debug)]
pub(crate) struct Index {
    entries: Vec<usize>,
    children: Option<Box<Children>>,
}

#[derive(Default, Debug)]
struct Children {
    by_name: FxHashMap<Box<str>, Index>,
    by_prefix: FxHashMap<Box<str>, Index>,
    /// The lengths of the keys of `by_prefix`, in ascending order.
    prefix_lengths: Vec<usize>,
}

impl Index {
    /// Adds an entry, so that it is found for every path of at least `depth` names that its resources can match.
    pub fn insert(&mut self, position: usize, resources: &Resources, depth: usize) {
        self.insert_below(position, &resources.levels[..depth.min(resources.depth())], 1);
    }

    fn insert_below(&mut self, position: usize, levels: &[Level], combinations: usize) {
        let Some((level, below)) = levels.split_first() else { return self.entries.push(position) };
        let branches: Vec<(&str, bool)> = match level.is_any() || level.is_excluding {
            true => vec![("", false)],
            false => level.patterns.iter().map(|it| (&*it.prefix, it.is_literal)).collect(),
        };
        let more = combinations.saturating_mul(branches.len());
        if combinations > 1 && more > COMBINATIONS_MAX {
            return self.entries.push(position);
        }
        let children = self.children.get_or_insert_default();
        for (text, is_literal) in branches {
            if !is_literal && let Err(at) = children.prefix_lengths.binary_search(&text.len()) {
                children.prefix_lengths.insert(at, text.len());
            }
            let nodes = if is_literal { &mut children.by_name } else { &mut children.by_prefix };
            nodes.entry(text.into()).or_default().insert_below(position, below, more);
        }
    }

    /// Returns the positions of the entries that may match, in ascending order. The path must not be a prefix.
    pub fn find(&self, path: &Path<'_>) -> Positions {
        let mut found = Positions::new();
        self.collect(&path.names, &mut found);
        found.sort_unstable();
        found.dedup();
        found
    }

    fn collect(&self, names: &[Cow<'_, str>], found: &mut Positions) {
        found.extend_from_slice(&self.entries);
        let Some((children, (name, below))) = self.children.as_ref().zip(names.split_first())
        else {
            return;
        };
        let lengths = children.prefix_lengths.iter().take_while(|length| **length <= name.len());
        let by_prefix = lengths.filter_map(|length| children.by_prefix.get(name.get(..*length)?));
        for node in by_prefix.chain(children.by_name.get(&**name)) {
            node.collect(below, found);
        }
    }
}
