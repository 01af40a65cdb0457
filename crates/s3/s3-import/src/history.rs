//! Which versions of a key in the target are copies of which in the source.

use http::HeaderMap;

use crate::listing::Version;
use crate::origin::Origin;
use crate::store::header;

/// Holds the [`Version::identity`] of the source in a copy that has another ETag.
pub(crate) const SOURCE_ETAG: &str = "x-amz-meta-source-etag";

/// A version in the target.
pub(crate) struct Stored {
    pub version: Version,
    /// The response to `HeadObject`; empty for a delete marker.
    pub headers: HeaderMap,
}

impl Stored {
    pub fn origin(&self) -> Option<Origin> {
        Origin::of(&self.version, &self.headers)
    }

    pub fn is_copy_of(&self, source: &Version) -> bool {
        let Some(identity) = source.identity() else { return self.version.etag.is_none() };
        let Some(etag) = self.version.etag.as_deref() else { return false };
        let names_source = || match self.origin() {
            Some(origin) => origin.names(source),
            None => header(&self.headers, SOURCE_ETAG) == Some(&identity),
        };
        // Directories have no ETag, and a time that changes with their entries.
        (source.is_directory() || etag == identity || names_source())
            && source.size == self.version.size
    }
}

/// For the oldest versions of the source, the positions of their copies in the target. Both histories are oldest first.
///
/// The target may have more versions in between, such as those that have since expired in the source.
pub(crate) fn align(source: &[Version], target: &[Stored]) -> Vec<usize> {
    fn greedy<'a>(
        source: impl Iterator<Item = &'a Version>,
        mut positions: impl Iterator<Item = usize>,
        target: &[Stored],
    ) -> Vec<usize> {
        source.map_while(|version| positions.find(|at| target[*at].is_copy_of(version))).collect()
    }
    // Versions can have the same content: the newest are tried first.
    let mut from_newest = greedy(source.iter().rev(), (0..target.len()).rev(), target);
    if from_newest.len() == source.len() {
        from_newest.reverse();
        return from_newest;
    }
    greedy(source.iter(), 0..target.len(), target)
}

/// Whether the latest version of the target is no copy.
pub(crate) fn has_own_latest(copies: &[usize], target: &[Stored]) -> bool {
    copies.last().map_or(0, |at| at + 1) < target.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A letter is the content of a version, `-` a delete marker.
    fn history(text: &str) -> Vec<Version> {
        let etag = |letter: char| (letter != '-').then(|| letter.to_string());
        text.chars().map(|letter| Version { etag: etag(letter), ..Version::default() }).collect()
    }

    #[test]
    fn copies_are_found_among_other_versions_of_the_target() {
        for (source, target, copies, is_own) in [
            ("a-b", "", &[][..], false),
            ("a-b", "a-", &[0, 1], false),
            ("aba", "a", &[0], false),
            ("bc", "ab", &[1], false),
            ("a", "aba", &[2], false),
            ("ab", "abx", &[0, 1], true),
            ("ab", "a-", &[0], true),
            ("a", "x", &[], true),
        ] {
            let stored = |version| Stored { version, headers: HeaderMap::new() };
            let stored: Vec<_> = history(target).into_iter().map(stored).collect();
            let found = align(&history(source), &stored);
            assert_eq!(found, copies, "{source} {target}");
            assert_eq!(has_own_latest(&found, &stored), is_own, "{source} {target}");
        }
    }
}
