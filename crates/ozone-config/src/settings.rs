//! Holds `read.txt`, `standing.tsv`, `own.tsv` and `docs/settings.md` against the sources.
//!
//! After a setting was added: `OZONIDE_WRITE=1 cargo test -p ozone-config settings` writes the first and the
//! last anew.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use super::standing::{GUARDS, READ, WITHOUT_DEFAULT, row_of, rows};
use super::*;

const WRITE: &str = "OZONIDE_WRITE=1 cargo test -p ozone-config settings";

/// Sources that name keys without reading them.
const PASSED_OVER: [&str; 8] = [
    "crates/ozone-config/",
    "crates/ozone/src/local/site.rs",
    "crates/torture/",
    "crates/fuzz-targets/",
    "crates/benches/",
    "crates/tidy/",
    "/test",
    "/build.rs",
];

/// Where this runs, which is not always where it was compiled: checkouts may share a directory for builds.
pub(crate) fn root() -> PathBuf {
    let here = std::env::var("CARGO_MANIFEST_DIR");
    let here = here.as_deref().unwrap_or(env!("CARGO_MANIFEST_DIR"));
    Path::new(here).ancestors().nth(2).unwrap().to_owned()
}

/// The sources of all crates, without tests and comments.
fn sources(directory: &Path, found: &mut Vec<String>) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        let inside = path.strip_prefix(root()).unwrap().to_string_lossy();
        if path.is_dir() {
            sources(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs")
            && !PASSED_OVER.iter().any(|part| inside.contains(part))
        {
            let text = fs::read_to_string(&path).unwrap();
            found.push(text.split("#[cfg(test)]\nmod tests {").next().unwrap().to_owned());
        }
    }
}

/// Texts in quotes. One that goes over several lines is no key.
fn literals(source: &str) -> BTreeSet<&str> {
    let lines = source.lines().filter(|line| !line.trim_start().starts_with("//"));
    lines.flat_map(|line| line.split('"').skip(1).step_by(2)).collect()
}

/// Whether `format!(pattern)` can give `key` with what the same source has in quotes.
fn gives(pattern: &str, key: &str, words: &BTreeSet<&str>) -> bool {
    let Some((head, rest)) = pattern.split_once('{') else { return pattern == key };
    let Some((_, tail)) = rest.split_once('}') else { return false };
    let Some(rest) = key.strip_prefix(head) else { return false };
    let ends = (1..=rest.len()).filter(|end| rest.is_char_boundary(*end));
    // The example of a service id stands for any.
    let is_word = |word: &str| words.contains(word) || word.starts_with("EXAMPLE");
    ends.into_iter().any(|end| is_word(&rest[..end]) && gives(tail, &rest[end..], words))
}

fn looks_like_a_key(text: &str) -> bool {
    let ours = ["ozone.", "ozonide.", "hdds."].iter().any(|prefix| text.starts_with(prefix));
    ours && !text.ends_with('.')
        && text.chars().all(|c| c.is_ascii_alphanumeric() || ".-_".contains(c))
}

/// Keys that the sources read.
fn read_by_the_code() -> BTreeSet<String> {
    let mut texts = Vec::new();
    sources(&root().join("crates"), &mut texts);
    assert!(texts.len() > 300, "{} sources", texts.len());
    let all: BTreeSet<&str> =
        DEFAULTS.iter().chain(HADOOP_DEFAULTS.iter()).map(|(key, _)| *key).collect();
    let mut found = BTreeSet::new();
    for text in &texts {
        let words = literals(text);
        let is_key = |word: &&&str| all.contains(**word) || looks_like_a_key(word);
        found.extend(words.iter().filter(is_key).map(|word| (*word).to_owned()));
        let patterns = words.iter().filter(|word| {
            word.contains('{') && word.contains('.') && !word.contains([' ', '/', ':'])
        });
        for pattern in patterns.filter(|pattern| !pattern.starts_with('{')) {
            // One that has a value for each service: `ozone.om.nodes.{service}`.
            let head = pattern.split_once(".{").map(|(head, _)| head);
            found.extend(head.filter(|head| WITHOUT_DEFAULT.contains(head)).map(str::to_owned));
            let given = all.iter().filter(|key| gives(pattern, key, &words));
            found.extend(given.map(|key| (*key).to_owned()));
        }
    }
    found
}

/// Compares a file with what it should be, or writes it.
fn hold(path: &Path, expected: &str) {
    if std::env::var_os("OZONIDE_WRITE").is_some() {
        fs::write(path, expected).unwrap();
    }
    let found = fs::read_to_string(path).unwrap_or_default();
    let lines = |text: &str| text.lines().map(str::to_owned).collect::<BTreeSet<_>>();
    let (old, new) = (lines(&found), lines(expected));
    assert!(
        found == expected,
        "{} is not in step with the sources.\nto add: {:#?}\nto remove: {:#?}\nRun {WRITE}",
        path.display(),
        new.difference(&old).collect::<Vec<_>>(),
        old.difference(&new).collect::<Vec<_>>(),
    );
}

#[test]
fn the_list_of_keys_in_effect_is_what_the_code_reads() {
    let expected: String = read_by_the_code().into_iter().map(|key| key + "\n").collect();
    hold(&root().join("crates/ozone-config/src/read.txt"), &expected);
}

#[test]
fn every_setting_of_ozone_has_a_standing_and_every_row_a_setting() {
    let mut used = BTreeSet::new();
    let mut missing = Vec::new();
    for key in DEFAULTS.iter().map(|(key, _)| *key).chain(WITHOUT_DEFAULT.iter().copied()) {
        if !READ.contains(key) {
            match row_of(key) {
                Some((name, _)) => drop(used.insert(name)),
                None => missing.push(key),
            }
        }
    }
    let idle: Vec<_> = rows().filter(|row| !used.contains(*row)).collect();
    assert!(missing.is_empty(), "standing.tsv says nothing of {missing:#?}");
    assert!(idle.is_empty(), "rows of standing.tsv that fit no setting any more: {idle:#?}");
    // Some group mappings are in effect, and the others guarded.
    let guarded =
        GUARDS.iter().map(|guard| guard.key).filter(|key| !key.ends_with("group.mapping"));
    let read: Vec<_> = guarded.filter(|key| READ.contains(key)).collect();
    assert!(read.is_empty(), "in effect now; remove them from guards.tsv: {read:?}");
}

/// Settings that are ours alone: key, default, what it does.
fn own() -> BTreeMap<&'static str, (&'static str, &'static str)> {
    let rows = include_str!("own.tsv").lines().filter_map(|line| line.split_once('\t'));
    rows.filter_map(|(key, rest)| Some((key, rest.split_once('\t')?))).collect()
}

#[test]
fn every_setting_of_our_own_is_described() {
    let own = own();
    let ours = READ.iter().filter(|key| {
        looks_like_a_key(key) && default_of(key).is_none() && !WITHOUT_DEFAULT.contains(**key)
    });
    let ours: BTreeSet<_> = ours.copied().filter(|key| !UNDOCUMENTED.contains(key)).collect();
    assert_eq!(
        ours,
        own.keys().copied().collect(),
        "own.tsv has a row for each: key, default, text"
    );
}

/// Read, but no setting of ours: Java has them for its own tests.
const UNDOCUMENTED: [&str; 1] = ["ozone.test.authorization.enabled"];

#[test]
fn the_page_of_settings_is_in_step() {
    hold(&root().join("docs/settings.md"), &page());
}

fn cell(text: &str) -> String {
    if text.is_empty() { String::new() } else { format!("`{}`", text.replace('|', "\\|")) }
}

fn shown(key: &str) -> String {
    match standing(key) {
        Some(Standing::InEffect) => "**in effect**".to_owned(),
        Some(Standing::WithoutMeaning(note)) => format!("without meaning here: {note}"),
        Some(Standing::NotYet(note)) => format!("*not yet*: {note}"),
        None => panic!("{key}"),
    }
}

fn page() -> String {
    let count = |wanted: fn(Standing) -> bool| {
        DEFAULTS.iter().filter_map(|(key, _)| standing(key)).filter(|found| wanted(*found)).count()
    };
    let mut page = format!(
        "# Settings\n\n\
         Ozonide reads the site files of Apache Ozone 2.2.0 as Java Ozone does: `core-site.xml`, `hdfs-site.xml`, \
         then `ozone-site.xml` of the directory that `--config` or `OZONE_CONF_DIR` names, then `-D key=value`. \
         `ozone getconf confKey KEY` prints what counts.\n\n\
         Of the {} settings of Ozone 2.2.0, {} are in effect, {} have no meaning here, and {} are not there yet. \
         A daemon names those of the last kind that are set to something else than the default, and does not \
         start where one guards rights or data (last table).\n\n\
         This page is made from the code: `{WRITE}`.\n\n\
         ## Ozone's settings\n\n| key | default | here |\n|---|---|---|\n",
        DEFAULTS.len(),
        count(|found| found == Standing::InEffect),
        count(|found| matches!(found, Standing::WithoutMeaning(_))),
        count(|found| matches!(found, Standing::NotYet(_))),
    );
    for (key, default) in DEFAULTS.iter() {
        let _ = writeln!(page, "| `{key}` | {} | {} |", cell(default), shown(key));
    }
    page.push_str(
        "\n## Settings that Ozone's code has without a default\n\n| key | here |\n|---|---|\n",
    );
    for key in WITHOUT_DEFAULT.iter().copied().collect::<BTreeSet<_>>() {
        let _ = writeln!(page, "| `{key}` | {} |", shown(key));
    }
    page.push_str("\n## Ozonide's own\n\n| key | default | what it does |\n|---|---|---|\n");
    for (key, (default, text)) in own() {
        let _ = writeln!(page, "| `{key}` | {} | {text} |", cell(default));
    }
    page.push_str("\n## Hadoop's settings in effect\n\n| key | default |\n|---|---|\n");
    for (key, default) in HADOOP_DEFAULTS.iter() {
        if READ.contains(key) && default_of(key).is_none() {
            let _ = writeln!(page, "| `{key}` | {} |", cell(default));
        }
    }
    page.push_str("\n## Old names\n\nBoth names are one setting; the one that is written last counts.\n\n| old | new |\n|---|---|\n");
    for line in include_str!("deprecated.tsv").lines() {
        let (old, new) = line.split_once('\t').unwrap();
        let _ = writeln!(page, "| `{old}` | `{new}` |");
    }
    page.push_str(
        "\n## Settings that keep a daemon from starting\n\n\
         They guard rights or data, and what they ask for is missing. Lists of who may call a service \
         (`*.protocol.acl`, also in `hadoop-policy.xml`) do so, too, when `hadoop.security.authorization` is on.\n\n\
         | key | daemon | asks for | accepted |\n|---|---|---|---|\n",
    );
    for guard in GUARDS.iter() {
        let accepted = match guard.safe.strip_prefix('>') {
            Some(rights) => format!("at least {}", cell(rights)),
            None if guard.safe.is_empty() => "the default".to_owned(),
            None if guard.safe == "|" => cell("|"),
            None => guard.safe.split('|').map(cell).collect::<Vec<_>>().join(", "),
        };
        let _ = writeln!(
            page,
            "| `{}` | {} | {} | {accepted} |",
            guard.key, guard.daemons, guard.asks_for
        );
    }
    page
}
