//! `ozone debug datanode container` on containers of the older schemas, which Java datanodes wrote.

use std::fs;
use std::path::PathBuf;

use serde_json::json;
use tempfile::TempDir;

use super::golden;
use crate::harness::{Outcome, contents, files, ozone};

/// A volume with containers 3 and 1001, and their directory.
fn volume() -> (TempDir, PathBuf) {
    let home = tempfile::tempdir().unwrap();
    let hdds = home.path().join("disk/hdds");
    let group = hdds.join("CID-cc7239b7-6b27-44e1-8a82-a28f1b6f2d50/current/containerDir0");
    for schema in ["schema1-per-chunk", "schema2"] {
        let source = golden("datanode/containers").join(schema);
        for file in files(&source) {
            let target = group.join(file.strip_prefix(&source).unwrap());
            fs::create_dir_all(target.parent().unwrap()).unwrap();
            fs::copy(file, target).unwrap();
        }
    }
    fs::copy(golden("datanode/volume/VERSION"), hdds.join("VERSION")).unwrap();
    (home, group)
}

fn container(home: &TempDir, words: &str) -> Outcome {
    ozone(home.path(), &format!("debug -Dhdds.datanode.dir=disk datanode container {words}"))
}

#[test]
fn containers_are_listed_inspected_and_exported_without_a_change() {
    let (home, _) = volume();
    let before = contents(home.path());
    let listed = container(&home, "list").documents();
    let layouts: Vec<_> =
        listed.iter().map(|one| json!([one["containerID"], one["layoutVersion"]])).collect();
    assert_eq!(layouts, [json!([3, "FILE_PER_CHUNK"]), json!([1001, "FILE_PER_BLOCK"])]);
    assert_eq!(container(&home, "info --container 1001").json(), listed[1]);
    container(&home, "info --container 4").fails(255, "container 4 not found");
    let inspected = container(&home, "inspect").documents();
    assert_eq!(inspected.len(), 2);
    for (inspected, listed) in inspected.iter().zip(&listed) {
        assert_eq!(inspected["errors"], json!([]));
        assert_eq!(inspected["aggregates"]["usedBytes"], listed["bytesUsed"]);
    }
    let out = tempfile::tempdir().unwrap();
    let export =
        |id| container(&home, &format!("export --container {id} --dest {}", out.path().display()));
    export(3).ok();
    export(1001).fails(255, "this one is OPEN");
    assert_eq!(files(out.path()), [out.path().join("container-3.tar")]);
    assert!(before == contents(home.path()));
}

#[test]
fn a_corrupt_container_does_not_hide_the_others() {
    let (home, group) = volume();
    fs::write(group.join("3/metadata/3.container"), "garbage").unwrap();
    fs::remove_dir_all(group.join("1001/chunks")).unwrap();
    let outcome = container(&home, "inspect");
    outcome.fails(255, "Failed to read container 3");
    assert_eq!(outcome.documents()[0]["errors"][0]["property"], "chunksDirectory.present");
}

#[test]
fn a_container_that_is_being_created_is_left_out() {
    let (home, group) = volume();
    fs::create_dir_all(group.join("4/metadata")).unwrap();
    let outcome = container(&home, "inspect");
    assert!(outcome.is_ok() && outcome.documents().len() == 2, "{outcome:#?}");
    fs::create_dir(group.join("4/chunks")).unwrap();
    fs::write(group.join("4/chunks/1.block"), "data").unwrap();
    container(&home, "inspect").fails(255, "Failed to read container 4");
}
