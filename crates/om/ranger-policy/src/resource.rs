//! The resources that a policy, a zone or a tag names, and how they relate to that of a request.

use std::borrow::Cow;

use smallvec::SmallVec;

use crate::Resource;
use crate::definition::{Definition, Matching, Notes};
use crate::document::{Map, Values};
use crate::pattern::{Pattern, Tokens, fold};
use crate::truth::Truth;

/// The resource of a request, ready to be compared.
pub(crate) struct Path<'a> {
    /// The names from the top level down, folded where case is ignored.
    pub names: SmallVec<[Cow<'a, str>; 3]>,
    /// The last name stands for all names that begin with it.
    pub is_prefix: bool,
    /// See [`Resource::MovedKeys`].
    is_moved: bool,
    pub tokens: Tokens<'a>,
}

impl<'a> Path<'a> {
    pub fn new(resource: Resource<'a>, definition: &Definition, tokens: Tokens<'a>) -> Self {
        let is_moved = matches!(resource, Resource::MovedKeys(..));
        let is_prefix = is_moved || matches!(resource, Resource::KeysWithPrefix(..));
        Self { is_prefix, is_moved, ..Self::of_names(resource.names(), definition, tokens) }
    }

    pub fn of_names(
        names: impl IntoIterator<Item = &'a str>,
        definition: &Definition,
        tokens: Tokens<'a>,
    ) -> Self {
        let names = names.into_iter().zip(&definition.levels).map(|(name, (_, matching))| {
            if matching.ignores_case { fold(name) } else { Cow::Borrowed(name) }
        });
        Self { names: names.collect(), is_prefix: false, is_moved: false, tokens }
    }
}

/// The values of one level.
#[derive(Debug)]
pub(crate) struct Level {
    /// Empty if every name matches.
    pub patterns: Box<[Pattern]>,
    pub is_excluding: bool,
    is_recursive: bool,
}

impl Level {
    fn new(level: &Values, matching: &Matching, notes: &mut Notes) -> Self {
        let values = || level.values.iter().flatten().filter(|value| !value.is_empty());
        let is_any =
            matching.has_wildcards && values().any(|value| value.bytes().all(|byte| byte == b'*'));
        Self {
            patterns: values()
                .filter(|_| !is_any)
                .map(|it| Pattern::new(it, matching, notes))
                .collect(),
            is_excluding: *level.is_excludes,
            is_recursive: *level.is_recursive,
        }
    }

    pub fn is_any(&self) -> bool {
        self.patterns.is_empty()
    }

    fn matches(&self, name: &str, is_prefix: bool, path: &Path<'_>) -> Truth {
        let (tokens, counts) = (path.tokens, |it: &&Pattern| !(path.is_moved && it.is_ending()));
        let is_named = match name {
            _ if self.is_any() => Truth::Yes,
            _ if is_prefix => Truth::any(self.patterns.iter().filter(counts), |it| {
                it.matches_all_with(name, tokens)
            }),
            // Ranger reads these as a request for all names, which no list includes or excludes.
            "" | "*" => return Truth::No,
            _ => Truth::any(&self.patterns, |it| it.matches(name, tokens)),
        };
        if self.is_excluding { !is_named } else { is_named }
    }

    fn passes_prefilter(&self, name: &str) -> bool {
        let passes = |pattern: &Pattern| match pattern.is_literal && !self.is_recursive {
            true => name == &*pattern.prefix,
            false => name.starts_with(&*pattern.prefix),
        };
        self.is_excluding || self.is_any() || self.patterns.iter().any(passes)
    }
}

/// Where named resources are, as seen from that of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Relation {
    /// The named resources are above the requested one, as a bucket is above its keys.
    Ancestor,
    /// The named resources include the requested one. All keys of a bucket include the bucket, and all buckets of a volume the volume.
    Same,
    /// The named resources are a part of what is below the requested one.
    Descendant,
}

/// A list of values for each level, from the top down to the last level that is named.
#[derive(Debug)]
pub(crate) struct Resources {
    pub levels: Box<[Level]>,
    /// `Unknown` if another level is named too, whose meaning is not known.
    rest: Truth,
}

impl Resources {
    /// Returns `None` for resources that no request can have, such as a key without a bucket.
    pub fn new(named: &Map<Values>, definition: &Definition, notes: &mut Notes) -> Option<Self> {
        let is_known = |name: &str| definition.levels.iter().any(|(known, _)| *known == name);
        let levels = definition.levels.iter();
        let levels: Box<[Level]> = levels
            .map_while(|(name, matching)| Some(Level::new(named.get(*name)?, matching, notes)))
            .collect();
        if levels.is_empty() || levels.len() < named.keys().filter(|it| is_known(it)).count() {
            return None;
        }
        let unknown = named.keys().find(|name| !is_known(name));
        notes.extend(unknown.map(|name| format!("the resource {name}")));
        Some(Self { levels, rest: unknown.map_or(Truth::Yes, |_| Truth::Unknown) })
    }

    /// The number of levels down to the last one that does not match every name.
    pub fn depth(&self) -> usize {
        self.levels.iter().rposition(|level| !level.is_any()).map_or(0, |last| last + 1)
    }

    pub fn relation(&self, path: &Path<'_>) -> Relation {
        match path.names.len() {
            depth if depth > self.levels.len() => Relation::Ancestor,
            depth if depth < self.depth() => Relation::Descendant,
            _ => Relation::Same,
        }
    }

    /// Whether the path matches on all levels that both it and these resources have.
    pub fn agree_with(&self, path: &Path<'_>) -> Truth {
        let agrees = |(depth, level): (usize, &Level)| match path.names.get(depth) {
            Some(name) => {
                level.matches(name, path.is_prefix && depth + 1 == path.names.len(), path)
            }
            None => (!(level.is_any() && level.is_excluding)).into(),
        };
        self.rest.and(|| Truth::all(self.levels.iter().enumerate(), agrees))
    }

    pub fn include(&self, path: &Path<'_>) -> Truth {
        Truth::from(self.relation(path) == Relation::Same).and(|| self.agree_with(path))
    }

    /// Whether the path passes Ranger's prefilter, which compares only the text before the first special character of each value.
    pub fn pass_prefilter(&self, path: &Path<'_>) -> bool {
        self.levels.iter().zip(&path.names).all(|(level, name)| level.passes_prefilter(name))
    }
}
