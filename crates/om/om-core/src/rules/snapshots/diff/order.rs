//! Orders a report so that its entries can be carried out one after the other.
//!
//! An entry *takes* its path away (deletion, rename), *puts* one (creation, rename), or modifies one. The rules:
//!
//! * A modification comes before its path, or a directory above it, is taken. So does taking what is in a directory.
//! * A path is put after it was taken, and after the directory above it was put.
//!
//! Otherwise the order stays that of Java Ozone. Renames that wait for each other, such as a swap, go by way of a temporary name.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap, HashMap};

use super::{Entry, Kind};

/// The prefix of the temporary names, which are at the root of the bucket.
const TEMPORARY: &str = ".snapshot-diff-";

/// The two halves of a diff entry: freeing its old path, and occupying its new one. A modification
/// counts as the first.
#[derive(Clone, Copy)]
enum Half {
    Take = 0,
    Put = 1,
}

struct Graph {
    /// For each half of each entry, the number of unfinished halves that must precede it.
    waiting: Vec<[u32; 2]>,
    /// For each half of each entry, the halves that wait for it.
    followers: Vec<[Vec<(usize, Half)>; 2]>,
}

fn put_path(entry: &Entry) -> Option<&str> {
    match entry.kind {
        Kind::Create => Some(&entry.path),
        _ => entry.target.as_deref(),
    }
}

impl Graph {
    fn new(entries: &[Entry], is_tree: bool) -> Self {
        let positions = || entries.iter().enumerate();
        let takers = positions().filter(|(_, it)| matches!(it.kind, Kind::Delete | Kind::Rename));
        let takes: HashMap<&str, usize> = takers.map(|(at, it)| (it.path.as_str(), at)).collect();
        let puts: HashMap<&str, usize> =
            positions().filter_map(|(at, it)| Some((put_path(it)?, at))).collect();
        // A dependency on the nearest ancestor is enough, since that one is ordered against its own
        // ancestors.
        let above = |of: &HashMap<&str, usize>, path: &str| {
            let slashes = path.rmatch_indices('/').filter(|_| is_tree);
            slashes.into_iter().find_map(|(slash, _)| of.get(&path[..slash]).copied())
        };
        let mut graph = Self {
            waiting: vec![[0; 2]; entries.len()],
            followers: vec![Default::default(); entries.len()],
        };
        for (at, entry) in positions() {
            let next_take = match entry.kind {
                Kind::Modify => {
                    takes.get(&*entry.path).copied().or_else(|| above(&takes, &entry.path))
                }
                Kind::Delete | Kind::Rename => above(&takes, &entry.path),
                Kind::Create => None,
            };
            if let Some(next) = next_take {
                graph.add((at, Half::Take), (next, Half::Take));
            }
            let Some(path) = put_path(entry) else { continue };
            if let Some(taker) = takes.get(path).copied().filter(|taker| *taker != at) {
                graph.add((taker, Half::Take), (at, Half::Put));
            }
            if let Some(parent) = above(&puts, path) {
                graph.add((parent, Half::Put), (at, Half::Put));
            }
        }
        graph
    }

    fn add(&mut self, (first, half): (usize, Half), then: (usize, Half)) {
        self.followers[first][half as usize].push(then);
        self.waiting[then.0][then.1 as usize] += 1;
    }

    /// Marks one half of an entry as done. Returns the entries of which a half has become ready.
    fn finish(&mut self, at: usize, half: Half) -> Vec<usize> {
        let mut followers = std::mem::take(&mut self.followers[at][half as usize]);
        followers.retain(|(next, half)| {
            self.waiting[*next][*half as usize] -= 1;
            self.waiting[*next][*half as usize] == 0
        });
        followers.into_iter().map(|(next, _)| next).collect()
    }
}

/// Sorts the entries of [`super::Pair::compare`] so that each finds its source and a free target.
pub fn replayable(entries: &[Entry], is_tree: bool) -> Vec<Entry> {
    let mut graph = Graph::new(entries, is_tree);
    let mut ordered = Vec::with_capacity(entries.len());
    // Entries that can be carried out, and renames of which only the first half can.
    let (mut ready, mut blocked) = (BinaryHeap::new(), BTreeSet::new());
    let mut moved_aside: HashMap<usize, String> = HashMap::new();
    let mut changed: Vec<usize> = (0..entries.len()).collect();
    loop {
        changed.sort_unstable();
        changed.dedup();
        for at in changed.drain(..) {
            match graph.waiting[at] {
                [0, 0] => {
                    blocked.remove(&at);
                    ready.push(Reverse(at));
                }
                [0, _] if !graph.followers[at][Half::Take as usize].is_empty() => {
                    _ = blocked.insert(at)
                }
                _ => {}
            }
        }
        if let Some(Reverse(at)) = ready.pop() {
            let entry = entries[at].clone();
            ordered.push(Entry { path: moved_aside.remove(&at).unwrap_or(entry.path), ..entry });
            changed.extend(
                [Half::Take, Half::Put].into_iter().flat_map(|half| graph.finish(at, half)),
            );
        } else if let Some(at) = blocked.pop_first() {
            let temporary = format!("{TEMPORARY}{at}");
            ordered.push(Entry { target: Some(temporary.clone()), ..entries[at].clone() });
            moved_aside.insert(at, temporary);
            changed = graph.finish(at, Half::Take);
        } else {
            return ordered;
        }
    }
}
