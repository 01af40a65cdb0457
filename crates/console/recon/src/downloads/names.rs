//! The names of an archive's entries. A key can be any text, but an entry must stay below the directory that it is extracted to, and
//! must not replace another one, on any common file system.

use std::collections::{HashMap, HashSet};

use icu_normalizer::DecomposingNormalizerBorrowed;

/// Whether a character is a bidirectional control. These reorder a name on screen, so that what looks like `exe.txt` can be a program.
fn reorders(letter: char) -> bool {
    matches!(letter, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Replaces what a file system would read as another path. Windows ignores dots and spaces at the end of a name.
fn safe_segment(segment: &str) -> String {
    if segment.chars().all(|letter| matches!(letter, '.' | ' ')) {
        return "_".repeat(segment.len().max(1));
    }
    segment.replace(|it: char| it.is_control() || reorders(it) || matches!(it, '\\' | ':'), "_")
}

fn safe(key: &str) -> String {
    let (path, end) = key.strip_suffix('/').map_or((key, ""), |path| (path, "/"));
    path.split('/').map(safe_segment).collect::<Vec<_>>().join("/") + end
}

/// Returns a form that is equal for names which macOS or Windows treat as one file: those that differ only in letter case, in Unicode
/// normalization, or in trailing dots and spaces.
fn folded(name: &str) -> String {
    let segments: Vec<_> = name.split('/').map(|it| it.trim_end_matches(['.', ' '])).collect();
    let name = segments.join("/");
    if name.is_ascii() {
        return name.to_ascii_uppercase();
    }
    let name = DecomposingNormalizerBorrowed::new_nfd().normalize(&name);
    name.to_lowercase().to_uppercase()
}

/// Returns a distinct entry name for each key. Among colliding names, the first key that needs no change keeps its name, unless a folder has it.
pub fn of_keys(keys: &[&str]) -> Vec<String> {
    let mut names: Vec<_> = keys.iter().map(|key| safe(key)).collect();
    let forms: Vec<_> = names.iter().map(|name| folded(name)).collect();
    let mut folders = HashSet::new();
    for form in &forms {
        folders.extend(form.match_indices('/').map(|(end, _)| &form[..end]));
    }
    // For each folded name: the index of the key that keeps it, and the last number that was appended to another key.
    let mut holders: HashMap<&str, (usize, u32)> = HashMap::new();
    for is_unchanged in [true, false] {
        for at in (0..keys.len()).filter(|at| (keys[*at] == names[*at]) == is_unchanged) {
            holders.entry(&forms[at]).or_insert((at, 1));
        }
    }
    let mut numbered = HashSet::new();
    for (at, (name, form)) in names.iter_mut().zip(&forms).enumerate() {
        let (holder, mut number) = holders[&**form];
        // Folders are not renamed: two with the same name merge, and only their files are made distinct.
        if name.ends_with('/') || holder == at && !folders.contains(&**form) {
            continue;
        }
        *name = loop {
            number += 1;
            let other = format!("{name} ({number})");
            let taken = folded(&other);
            if !holders.contains_key(&*taken)
                && !folders.contains(&*taken)
                && numbered.insert(taken)
            {
                break other;
            }
        };
        holders.insert(form, (holder, number));
    }
    names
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

    #[test]
    fn no_name_replaces_another_on_macos_or_windows() {
        let keys = ["A", "a", "a (2).", "D/x", "d", "d/X", "e\u{301}", "É"];
        let names = ["A", "a (3)", "a (2).", "D/x", "d (2)", "d/X (2)", "e\u{301}", "É (2)"];
        assert_eq!(of_keys(&keys), names);
    }
}
