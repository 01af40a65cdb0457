//! Files stay readable and speak of the project alone.

use std::fs;
use std::path::{Path, PathBuf};

/// Lines of a source file, tests and generated code aside.
const LINES_MAX: usize = 800;
/// The files that declare views of Java's messages by hand, mostly to decode only some fields.
const PARTIAL_VIEWS: [&str; 9] = [
    "crates/hadoop/hadoop-rpc/src/sasl/tokens.rs",
    "crates/hdds/container-store/src/block_range.rs",
    "crates/hdds/datanode/src/pipeline/small.rs",
    "crates/hdds-client/src/scm/allocated.rs",
    "crates/om/om-core/src/rows/summary.rs",
    "crates/om/om-core/src/rules/settlement/widening.rs",
    "crates/om-proto/src/listing.rs",
    "crates/om-proto/src/partial.rs",
    "crates/om/om/src/takeover/position.rs",
];

/// The daemons that store data, and their files that may read the machine's clock: see `docs/reference/clocks.md`.
const MACHINE_CLOCK_READERS: [(&str, &[&str]); 5] = [
    (
        "om/om",
        &[
            // These initialize or repair a database, or mark an archive as disabled.
            "archive/fetch.rs",
            "archive/mod.rs",
            "init.rs",
            "recovery.rs",
            "storage.rs",
            // These make ids, metrics and reports.
            "archive/survey.rs",
            "http.rs",
            "ids.rs",
            "quota_repair.rs",
            "service/deleting_metrics.rs",
            "snapshots/diff_jobs.rs",
        ],
    ),
    ("om/om-archive", &[]),
    ("hdds/scm", &["diagnosis.rs", "recovery.rs", "storage.rs"]),
    (
        "hdds/datanode",
        &[
            "diagnosis.rs",
            "heartbeat/commands.rs",
            "layout.rs",
            "node.rs",
            "scanner/scan.rs",
            "security.rs",
            "security/token_clock.rs",
        ],
    ),
    (
        "hdds/container-store",
        &[
            "compaction.rs",
            "inventory.rs",
            "scanner/scan.rs",
            "scanner/tree.rs",
            "volume/format.rs",
            "volume/mod.rs",
        ],
    ),
];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..").canonicalize().expect("the repository")
}

fn sources(directory: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(directory).expect("a directory").flatten() {
        let path = entry.path();
        if path.is_dir() {
            if path.file_name().is_some_and(|name| name != "target") {
                sources(&path, found);
            }
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push(path);
        }
    }
}

fn reads_machine_clock(line: &str) -> bool {
    let calls = [
        "SystemTime::now",
        "Utc::now",
        "Local::now",
        "UNIX_EPOCH.elapsed",
        "wall_millis(",
        "::now_ms",
    ];
    calls.iter().any(|call| line.contains(call))
        || line.match_indices("now_ms()").any(|(at, _)| !line[..at].ends_with('.'))
}

#[test]
fn only_known_files_of_the_daemons_read_the_machines_clock() {
    let mut unknown = Vec::new();
    for (name, allowed) in MACHINE_CLOCK_READERS {
        let (directory, mut files) = (root().join("crates").join(name).join("src"), Vec::new());
        sources(&directory, &mut files);
        unknown.extend(files.into_iter().filter(|path| {
            let relative = path.strip_prefix(&directory).expect("below it").to_string_lossy();
            let text = fs::read_to_string(path).expect("UTF-8");
            let mut code = text.lines().take_while(|line| *line != "mod tests {");
            !relative.contains("tests")
                && !allowed.contains(&&*relative)
                && code.any(reads_machine_clock)
        }));
    }
    assert!(
        unknown.is_empty(),
        "use `ClusterClock` or `Instant`; list a file only if a wrong clock can destroy nothing there: {unknown:#?}"
    );
}

#[test]
fn no_source_file_is_too_long_to_hold_in_mind() {
    let mut files = Vec::new();
    sources(&root().join("crates"), &mut files);
    assert!(files.len() > 50, "only {} files found", files.len());
    let too_long: Vec<_> = files
        .iter()
        .filter(|path| !path.components().any(|part| part.as_os_str() == "tests"))
        .filter(|path| !path.ends_with("tests.rs"))
        .map(|path| (path, fs::read_to_string(path).expect("UTF-8").lines().count()))
        .filter(|(_, lines)| *lines > LINES_MAX)
        .collect();
    assert!(too_long.is_empty(), "split these: {too_long:#?}");
}

#[test]
fn examples_in_comments_are_text() {
    let mut files = Vec::new();
    sources(&root().join("crates"), &mut files);
    let mut run = Vec::new();
    for file in files {
        let text = fs::read_to_string(&file).expect("UTF-8");
        let lines = text.lines().map(str::trim_start);
        let fences = lines.filter_map(|line| {
            line.strip_prefix("/// ```").or_else(|| line.strip_prefix("//! ```"))
        });
        run.extend(fences.step_by(2).filter(|kind| *kind != "text").map(|_| file.clone()));
    }
    assert!(run.is_empty(), "crates have `doctest = false`, so nothing runs the code in {run:#?}");
}

#[test]
fn only_one_file_of_the_container_store_removes_data() {
    let mut files = Vec::new();
    sources(&root().join("crates/hdds/container-store/src"), &mut files);
    files.retain(|file| {
        let text = fs::read_to_string(file).expect("UTF-8");
        let product = text.split("#[cfg(test)]").next().unwrap_or_default();
        product.contains("remove_file(") || product.contains("remove_dir_all(")
    });
    assert_eq!(files, [root().join("crates/hdds/container-store/src/destroy.rs")]);
}

#[test]
fn only_one_file_names_the_marks_of_open_files() {
    let marks = [
        "hsyncClientId",
        "leaseRecovery",
        "deletedHsyncKey",
        "overwrittenHsyncKey",
        "discontinuousBlock",
        "leaseConfirmed",
        "Inode.lease",
        "Inode.writer",
    ];
    let mut files = Vec::new();
    sources(&root().join("crates"), &mut files);
    files.retain(|file| {
        let text = fs::read_to_string(file).expect("UTF-8");
        let product = text.split("mod tests {").next().unwrap_or_default();
        !file.strip_prefix(root()).expect("below it").to_string_lossy().contains("tests")
            && marks.iter().any(|mark| product.contains(&format!("\"{mark}\"")))
    });
    assert_eq!(files, [root().join("crates/om-proto/src/open_file.rs")]);
}

#[test]
fn only_partial_views_declare_protobuf_fields_in_rust() {
    let mut files = Vec::new();
    sources(&root().join("crates"), &mut files);
    files.retain(|file| {
        let text = fs::read_to_string(file).expect("UTF-8");
        text.lines().any(|line| line.trim_start().starts_with(concat!("#[", "prost")))
    });
    files.sort();
    let mut views = PARTIAL_VIEWS.map(|path| root().join(path));
    views.sort();
    assert_eq!(files, views, "Ozonide's own messages belong in proto/ozonide/");
}

#[test]
fn every_crate_says_what_it_is_for() {
    for directory in tidy::crates(&root().join("crates")) {
        let read = |name| fs::read_to_string(directory.join(name));
        let text = read("src/lib.rs").or_else(|_| read("src/main.rs")).expect("a crate root");
        assert!(text.starts_with("//! "), "{} has no //! at its top", directory.display());
    }
}
