//! Checks `read.txt` and the `.tsv` tables against the sources, and generates `docs/reference/settings.md`.
//!
//! After adding a setting, describe it in `descriptions.tsv` (Ozone's and Hadoop's keys) or `own.tsv`, and run
//! `OZONIDE_WRITE=1 cargo test -p ozone-config settings` twice. It regenerates `read.txt`, then the page.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use super::standing::{GUARDS, READ, WITHOUT_DEFAULT, row_of, rows};
use super::*;

const WRITE: &str = "OZONIDE_WRITE=1 cargo test -p ozone-config settings";

/// Sources that name keys without reading them.
const PASSED_OVER: [&str; 5] = [
    "crates/ozone-config/",
    "crates/support/proto-build/",
    "crates/ozone/src/local/site.rs",
    "/test",
    "/build.rs",
];

/// Keys that the code builds by appending suffixes to a prefix from elsewhere, which the search for literals misses.
const COMPOSED: [(&[&str], &[&str]); 4] = [
    (&["ozone.om.kerberos.principal"], &["pattern"]),
    (&["ssl.server.keystore", "ssl.client.keystore"], &["location", "password", "keypassword"]),
    (&["ssl.server.truststore", "ssl.client.truststore"], &["location", "password"]),
    (
        &[
            "hadoop.security.group.mapping.ldap.bind",
            "hadoop.security.group.mapping.ldap.ssl.keystore",
            "hadoop.security.group.mapping.ldap.ssl.truststore",
        ],
        &["password", "password.alias", "password.file"],
    ),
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
    let is_message_name = text.starts_with("ozonide.identity.");
    ours && !is_message_name
        && !text.ends_with('.')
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
    for (prefixes, suffixes) in COMPOSED {
        for prefix in prefixes {
            found.extend(suffixes.iter().map(|suffix| format!("{prefix}.{suffix}")));
        }
    }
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
    let found = fs::read_to_string(path).unwrap_or_default();
    // Touching an unchanged `read.txt` would recompile every crate.
    if found != expected && std::env::var_os("OZONIDE_WRITE").is_some() {
        fs::write(path, expected).unwrap();
        return;
    }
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
    // Some group mappings and filters are in effect, and the others guarded.
    let is_partial = |key: &&str| key.ends_with("group.mapping") || key.ends_with(".initializers");
    let guarded = GUARDS.iter().map(|guard| guard.key).filter(|key| !is_partial(key));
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

/// Keys that are read but are not documented Ozonide settings. Java Ozone uses them in its own
/// tests.
const UNDOCUMENTED: [&str; 1] = ["ozone.test.authorization.enabled"];

#[test]
fn the_page_of_settings_is_in_step() {
    hold(&root().join("docs/reference/settings.md"), &page());
    hold(&root().join("docs/reference/settings-without-effect.md"), &page_without_effect());
}

fn cell(text: &str) -> String {
    if text.is_empty() { String::new() } else { format!("`{}`", text.replace('|', "\\|")) }
}

/// A setting that is in effect.
struct Described {
    key: &'static str,
    default: &'static str,
    text: &'static str,
}

/// The settings in effect, by topic. `descriptions.tsv` has lines `# Topic`, and rows of key, description and,
/// where it differs from Ozone's, the default.
fn topics() -> Vec<(&'static str, Vec<Described>)> {
    let mut topics: Vec<(_, Vec<Described>)> = Vec::new();
    for line in include_str!("descriptions.tsv").lines() {
        if let Some(title) = line.strip_prefix("# ") {
            topics.push((title, Vec::new()));
            continue;
        }
        let (key, rest) = line.split_once('\t').expect(line);
        let usual = effective_default(key).unwrap_or_default();
        let (text, default) = rest.split_once('\t').unwrap_or((rest, usual));
        topics.last_mut().unwrap().1.push(Described { key, default, text });
    }
    let own = own().into_iter().map(|(key, (default, text))| Described { key, default, text });
    topics.push(("Ozonide extensions", own.collect()));
    topics
}

#[test]
fn every_setting_in_effect_has_exactly_one_description() {
    // A key with an example service id is described without that suffix.
    let is_listed = |key: &&str| !UNDOCUMENTED.contains(key) && !key.contains(".EXAMPLE");
    let mut missing: BTreeSet<&str> = READ.iter().copied().filter(is_listed).collect();
    for Described { key, text, .. } in topics().into_iter().flat_map(|(_, rows)| rows) {
        assert!(missing.remove(key), "{key} is described twice, or is not in effect");
        assert!(!text.is_empty() && !text.contains('|'), "{key}: {text:?} is not a table cell");
    }
    assert!(missing.is_empty(), "descriptions.tsv has no row for {missing:#?}");
}

const INTRODUCTION: &str = "\
# Settings

Ozonide uses the configuration files and keys of Apache Ozone 2.2.0. It reads `core-site.xml`, `hdfs-site.xml` and
`ozone-site.xml`, in that order, from the directory given by `--config` or `OZONE_CONF_DIR`. A later file overrides an
earlier one, and `-D key=value` overrides them all. Settings can also come from [environment variables](../deploy/containers.md).
`ozone getconf confKey KEY` prints the configured value, or else Java Ozone's default.

Durations take a unit (`ms`, `s`, `m`, `h`, `d`). Sizes take a binary unit (`KB`, `MB`, `GB`, `TB`). Lists are
comma-separated. A malformed value is an error that names the file and the key.

This page lists the settings in effect, by topic. The other keys of Java Ozone are [without effect](settings-without-effect.md).

";

fn page() -> String {
    let mut body = String::new();
    for (title, rows) in topics() {
        let _ = writeln!(body, "\n## {title}\n\n| Key | Default | Description |\n|---|---|---|");
        for Described { key, default, text } in rows {
            let _ = writeln!(body, "| `{key}` | {} | {text} |", cell(default));
        }
    }
    write_guards(&mut body);
    body.push_str(
        "\n## Deprecated names\n\nBoth names refer to the same setting. If both are set, the later one applies.\n\n\
         | Deprecated key | Current key |\n|---|---|\n",
    );
    for line in include_str!("deprecated.tsv").lines() {
        let (old, new) = line.split_once('\t').unwrap();
        let _ = writeln!(body, "| `{old}` | `{new}` |");
    }
    let mut page = INTRODUCTION.to_owned();
    for title in body.lines().filter_map(|line| line.strip_prefix("## ")) {
        let anchor = title.to_lowercase().replace([',', ':'], "").replace(' ', "-");
        let _ = writeln!(page, "- [{title}](#{anchor})");
    }
    format!("{page}{body}\nThis page is generated by `{WRITE}`.\n")
}

fn write_guards(page: &mut String) {
    page.push_str(
        "\n## Settings that keep a daemon from starting\n\n\
         Ignoring these settings would weaken security or put data at risk. A daemon therefore fails to start \
         if one of them has a value that Ozonide does not support.\n\n\
         | Key | Daemon | Unsupported feature | Accepted values |\n|---|---|---|---|\n",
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
}

fn page_without_effect() -> String {
    let keys = DEFAULTS.iter().map(|(key, _)| *key).chain(WITHOUT_DEFAULT.iter().copied());
    let (mut unsupported, mut inapplicable) = (String::new(), String::new());
    let is_guarded = |key: &&str| GUARDS.iter().any(|guard| guard.key == *key);
    for key in keys.filter(|key| !is_guarded(key)).collect::<BTreeSet<_>>() {
        let (table, note) = match standing(key).expect(key) {
            Standing::InEffect => continue,
            Standing::NotYet(note) => (&mut unsupported, note),
            Standing::WithoutMeaning(note) => (&mut inapplicable, note),
        };
        let default = cell(default_of(key).unwrap_or_default());
        let _ = writeln!(table, "| `{key}` | {default} | {note} |");
    }
    format!(
        "# Settings without effect\n\n\
         Ozonide accepts these keys of Java Ozone and does not use them. See also the [settings in effect](settings.md), and those that\n\
         [keep a daemon from starting](settings.md#settings-that-keep-a-daemon-from-starting).\n\
         \n## Unsupported settings\n\n\
         These settings have no effect yet. At startup, a daemon logs each one that differs from its default.\n\n\
         | Key | Default in Java Ozone | Unsupported feature |\n|---|---|---|\n{unsupported}\
         \n## Settings that do not apply\n\n\
         These settings control parts of Java Ozone that have no counterpart in Ozonide. They are ignored.\n\n\
         | Key | Default in Java Ozone | Reason |\n|---|---|---|\n{inapplicable}\
         \nThis page is generated by `{WRITE}`.\n"
    )
}
