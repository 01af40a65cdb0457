//! The names of an archive's entries. A key can be any text, but an entry must stay below the directory that it is extracted to, and
//! must not replace another one.

use std::collections::{HashMap, HashSet};

/// Replaces what a file system would read as another path. Windows ignores dots and spaces at the end of a name.
fn safe_segment(segment: &str) -> String {
    if segment.chars().all(|letter| matches!(letter, '.' | ' ')) {
        return "_".repeat(segment.len().max(1));
    }
    segment.replace(|letter: char| letter.is_control() || matches!(letter, '\\' | ':'), "_")
}

fn safe(key: &str) -> String {
    let (path, end) = key.strip_suffix('/').map_or((key, ""), |path| (path, "/"));
    path.split('/').map(safe_segment).collect::<Vec<_>>().join("/") + end
}

/// One name for each key, all different. A key that needs no change keeps its name, unless a folder has it.
pub fn of_keys(keys: &[&str]) -> Vec<String> {
    let names: Vec<_> = keys.iter().map(|key| safe(key)).collect();
    let mut folders = HashSet::new();
    for name in &names {
        folders.extend(name.match_indices('/').map(|(end, _)| &name[..end]));
    }
    let wanted: HashSet<_> = names.iter().map(String::as_str).collect();
    let unchanged: HashSet<_> = keys.iter().copied().filter(|key| wanted.contains(key)).collect();
    let mut counts: HashMap<&str, u32> = HashMap::new();
    let mut unique = Vec::with_capacity(names.len());
    for (key, name) in keys.iter().zip(&names) {
        let name = name.as_str();
        let is_first = *key == name || !unchanged.contains(name) && !counts.contains_key(name);
        let count = counts.entry(name).or_insert(1);
        if is_first && !folders.contains(name) {
            unique.push(name.to_owned());
            continue;
        }
        let (stem, end) = name.strip_suffix('/').map_or((name, ""), |stem| (stem, "/"));
        unique.push(loop {
            *count += 1;
            let other = format!("{stem} ({count})");
            if !wanted.contains(&*other) && !folders.contains(&*other) {
                break other + end;
            }
        });
    }
    unique
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_name_leaves_the_archive() {
        let keys = ["../x", "/etc/y", "a/./b//c", "C:\\z", "d/.. /e", "..", "é \n/", "f/../"];
        let names = ["__/x", "_/etc/y", "a/_/b/_/c", "C__z", "d/___/e", "__ (2)", "é _/", "f/__/"];
        assert_eq!(of_keys(&keys), names);
    }

    #[test]
    fn no_name_replaces_another() {
        let keys = ["a:", "a\\", "a_", "a_ (2)", "b", "b/c", "d:", "d\\"];
        let names = ["a_ (3)", "a_ (4)", "a_", "a_ (2)", "b (2)", "b/c", "d_", "d_ (2)"];
        assert_eq!(of_keys(&keys), names);
    }
}
