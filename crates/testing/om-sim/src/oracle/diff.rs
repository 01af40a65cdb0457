//! A snapshot diff, replayed on the first snapshot, must give the second.

use std::collections::BTreeMap;

use super::{Oracle, Rule, Tree, Violation, is_within, require};

/// An entry in the report of a snapshot diff.
#[derive(Debug)]
pub enum Difference {
    Create(String),
    Modify(String),
    Delete(String),
    Rename(String, String),
}

impl Oracle {
    /// Replays a report on `from`, and compares the result with `to`. Each entry needs an existing source, a free target, and the target's directory.
    pub fn compare_diff(
        &self,
        from: &Tree,
        report: &[Difference],
        to: &Tree,
    ) -> Result<(), Violation> {
        let rule = Rule::DiffIsComplete;
        // Each name with its name in the first snapshot; `None` if it is copied from the second.
        let mut names: BTreeMap<_, _> =
            from.attributes.keys().map(|name| (name.clone(), Some(name))).collect();
        for entry in report {
            let (path, target) = match entry {
                Difference::Create(path) => (path, Some(path)),
                Difference::Rename(path, target) => (path, Some(target)),
                Difference::Modify(path) | Difference::Delete(path) => (path, None),
            };
            let has_source = matches!(entry, Difference::Create(_)) || names.contains_key(path);
            require!(has_source, rule, "{entry:?} has no source in {report:?}");
            let mut moved = Vec::new();
            match entry {
                Difference::Create(_) => moved.push((path.clone(), None)),
                Difference::Modify(_) => _ = names.insert(path.clone(), None),
                _ => moved.extend(names.extract_if(.., |name, _| {
                    name == path || self.has_directories && is_within(name, path)
                })),
            }
            let Some(target) = target else { continue };
            let parent = target.rsplit_once('/').filter(|_| self.has_directories);
            let has_place = !names.contains_key(target)
                && parent.is_none_or(|(parent, _)| names.contains_key(parent));
            require!(has_place, rule, "{entry:?} has no place in {report:?}");
            names.extend(
                moved
                    .into_iter()
                    .map(|(name, old)| (format!("{target}{}", &name[path.len()..]), old)),
            );
        }
        let (found, expected) = (names.keys(), to.attributes.keys());
        require!(
            found.clone().eq(expected.clone()),
            rule,
            "{report:?} gives {found:?}, not {expected:?}"
        );
        for (name, old) in names.iter().filter_map(|(name, old)| Some((name, (*old)?))) {
            let has_same_data = match (from.files.get(old), to.files.get(name)) {
                (Some(old), Some(new)) => old.is_lost || new.is_lost || old.data == new.data,
                (old, new) => old.is_none() && new.is_none(),
            };
            let (old, new) = (&from.attributes[old], &to.attributes[name]);
            require!(
                has_same_data && (&old.acl, &old.permission) == (&new.acl, &new.permission),
                rule,
                "{report:?} leaves {name} outdated"
            );
        }
        Ok(())
    }
}
