//! What a page or a comment points at is in the repository.

use std::fs;
use std::path::{Path, PathBuf};

/// Folders at the top whose files pages name.
const TOPS: [&str; 8] =
    [".ci/", "crates/", "docs/", "fuzz/", "golden/", "proto/", "tests/", "tools/"];
/// In a name that stands for several, or for one that a run makes.
const PLACEHOLDERS: [&str; 7] = ["<", "*", "{", "…", "$", "NAME", "/target/"];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..").canonicalize().expect("the repository")
}

/// Files below a directory with this extension.
fn files(directory: &Path, extension: &str, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(directory).expect("a directory").flatten() {
        let path = entry.path();
        let name = entry.file_name();
        if path.is_dir() {
            if name != "target" && name != ".git" {
                files(&path, extension, found);
            }
        } else if path.extension().is_some_and(|found| found == extension) {
            found.push(path);
        }
    }
}

/// A page without its blocks of code, which would put inside and outside of backticks the wrong way round.
fn prose(page: &Path) -> String {
    fs::read_to_string(page).expect("UTF-8").split("```").step_by(2).collect()
}

/// The links within the repository, each as a file and an anchor. Either may be empty.
fn links(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.split("](")
        .skip(1)
        .filter_map(|rest| rest.split(')').next())
        .filter(|target| !target.contains("://"))
        .map(|target| target.split_once('#').unwrap_or((target, "")))
}

/// Whether a heading of the page has this anchor, by the rule of GitHub and mdbook.
fn has_anchor(page: &Path, anchor: &str) -> bool {
    let is_kept = |sign: &char| sign.is_alphanumeric() || " -_".contains(*sign);
    prose(page).lines().filter(|line| line.starts_with('#')).any(|line| {
        let heading = line.trim_start_matches(['#', ' ']).to_lowercase();
        heading.chars().filter(is_kept).collect::<String>().replace(' ', "-") == anchor
    })
}

/// Paths between backticks, of a file or at the beginning of a command.
fn paths(text: &str) -> impl Iterator<Item = &str> {
    text.split('`')
        .skip(1)
        .step_by(2)
        .filter_map(|code| code.split([' ', ':', '\n']).next())
        .filter(|path| TOPS.iter().any(|top| path.starts_with(top)))
        .filter(|path| !PLACEHOLDERS.iter().any(|sign| path.contains(sign)))
}

#[test]
fn every_file_that_a_page_names_is_there() {
    let root = root();
    let mut pages = Vec::new();
    files(&root, "md", &mut pages);
    assert!(pages.len() > 10, "only {} pages found", pages.len());
    let mut missing = Vec::new();
    for page in pages {
        let prose = prose(&page);
        let linked = links(&prose).map(|(link, _)| page.parent().expect("a folder").join(link));
        let named = paths(&prose).map(|path| root.join(path));
        missing.extend(
            linked.chain(named).filter(|path| !path.exists()).map(|path| (page.clone(), path)),
        );
    }
    assert!(missing.is_empty(), "{missing:#?}");
}

#[test]
fn every_heading_that_a_page_links_to_is_there() {
    let mut pages = Vec::new();
    files(&root(), "md", &mut pages);
    let mut missing = Vec::new();
    for page in pages {
        for (file, anchor) in links(&prose(&page)).filter(|(_, anchor)| !anchor.is_empty()) {
            let target = if file.is_empty() { page.clone() } else { page.with_file_name(file) };
            if !has_anchor(&target, anchor) {
                missing.push(format!("{}: {file}#{anchor}", page.display()));
            }
        }
    }
    assert!(missing.is_empty(), "{missing:#?}");
}

/// mdbook leaves out a page that its table of contents lacks.
#[test]
fn the_site_has_every_page() {
    let docs = root().join("docs");
    let contents = docs.join("SUMMARY.md");
    let listed: Vec<_> = links(&prose(&contents)).map(|(file, _)| docs.join(file)).collect();
    let mut pages = Vec::new();
    files(&docs, "md", &mut pages);
    pages.retain(|page| *page != contents && !listed.contains(page));
    assert!(pages.is_empty(), "docs/SUMMARY.md lacks {pages:#?}");
}

#[test]
fn every_page_that_a_comment_names_is_there() {
    let root = root();
    let mut sources = Vec::new();
    files(&root.join("crates"), "rs", &mut sources);
    let mut missing = Vec::new();
    for source in sources {
        let text = fs::read_to_string(&source).expect("UTF-8");
        for comment in text.lines().filter_map(|line| line.trim_start().strip_prefix("//")) {
            // A page that is named without its folder is nowhere to be found.
            let pages = comment.split(['`', ' ', '(', ')', ',', ';']);
            let lost = pages.filter(|word| {
                word.ends_with(".md") && !word.contains('/') && !root.join(word).exists()
            });
            missing.extend(lost.map(|page| (source.clone(), page.to_owned())));
            for (start, _) in comment.match_indices("docs/") {
                let page = comment[start..].split(['`', ' ', ')', '#', ',', ';', ':']).next();
                let page = page.unwrap_or_default().trim_end_matches('.');
                if !root.join(page).exists() {
                    missing.push((source.clone(), page.to_owned()));
                }
            }
        }
    }
    assert!(missing.is_empty(), "{missing:#?}");
}

#[test]
fn the_map_has_every_crate() {
    let root = root();
    let map = fs::read_to_string(root.join("ARCHITECTURE.md")).expect("UTF-8");
    let is_part = |c: char| c.is_ascii_alphanumeric() || c == '-';
    let words: Vec<&str> = map.split(|c| !is_part(c)).collect();
    let crates = tidy::crates(&root.join("crates"));
    let names = crates.iter().filter_map(|directory| directory.file_name()?.to_str());
    let missing: Vec<_> = names.filter(|name| !words.contains(name)).collect();
    assert!(missing.is_empty(), "ARCHITECTURE.md says nothing of {missing:?}");
}

/// The lines of a source file without comments and unit tests. A string literal that is continued with `\` becomes one line.
fn product_lines(source: &str) -> Vec<String> {
    let product = source.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let joined: String = product.split("\\\n").map(str::trim_start).collect();
    let code = joined.lines().filter(|line| !line.trim_start().starts_with("//"));
    code.map(str::to_owned).collect()
}

/// Whether a string literal on the line contains the message, in which `…` matches any text.
fn has_message(line: &str, message: &str) -> bool {
    line.split_once('"').is_some_and(|(_, literal)| {
        message.split('…').try_fold(literal, |rest, part| Some(rest.split_once(part)?.1)).is_some()
    })
}

#[test]
fn every_message_in_the_troubleshooting_tables_is_in_the_source() {
    let root = root();
    let mut sources = Vec::new();
    files(&root.join("crates"), "rs", &mut sources);
    sources.retain(|path| {
        !path.strip_prefix(&root).expect("in the repository").to_string_lossy().contains("tests")
    });
    let texts = sources.iter().map(|path| fs::read_to_string(path).expect("UTF-8"));
    let lines = texts.flat_map(|text| product_lines(&text));
    let lines: Vec<String> = lines.filter(|line| line.contains('"')).collect();

    let page = fs::read_to_string(root.join("docs/operate/troubleshooting.md")).expect("UTF-8");
    let first_cells = page.lines().filter_map(|row| row.strip_prefix('|')?.split('|').next());
    let mut messages: Vec<&str> =
        first_cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect();
    assert!(messages.len() > 40, "only {} messages found", messages.len());
    messages.retain(|message| !lines.iter().any(|line| has_message(line, message)));
    assert!(
        messages.is_empty(),
        "docs/operate/troubleshooting.md quotes unknown messages: {messages:#?}"
    );
}
