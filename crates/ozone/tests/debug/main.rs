//! `ozone debug` on files that Java Ozone wrote, and on a running cluster.

#![cfg(feature = "daemons")]

mod cluster;
mod containers;
mod ldb;
mod ratis;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use walkdir::WalkDir;

const OZONE: &str = env!("CARGO_BIN_EXE_ozone");

/// What a command printed, and its exit code.
struct Outcome {
    code: i32,
    out: String,
    err: String,
}

impl Outcome {
    #[track_caller]
    fn ok(self) -> String {
        assert_eq!(self.code, 0, "{}", self.err);
        self.out
    }

    #[track_caller]
    fn json(self) -> Value {
        serde_json::from_str(&self.ok()).unwrap()
    }

    /// One JSON document after another.
    fn documents(&self) -> Vec<Value> {
        serde_json::Deserializer::from_str(&self.out).into_iter().map(Result::unwrap).collect()
    }

    #[track_caller]
    fn fails(&self, code: i32, message: &str) {
        assert!(self.code == code && self.err.contains(message), "{}: {}", self.code, self.err);
    }
}

fn ozone(directory: &Path, words: &str) -> Outcome {
    let output =
        Command::new(OZONE).current_dir(directory).args(words.split_whitespace()).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    Outcome {
        code: output.status.code().unwrap(),
        out: text(output.stdout),
        err: text(output.stderr),
    }
}

fn golden(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../golden").join(path)
}

fn files(directory: &Path) -> Vec<PathBuf> {
    let all = WalkDir::new(directory).sort_by_file_name().into_iter().flatten();
    all.map(walkdir::DirEntry::into_path).filter(|path| path.is_file()).collect()
}

fn contents(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    files(directory).into_iter().map(|path| (path.clone(), fs::read(path).unwrap())).collect()
}

fn keys(object: &Value) -> Vec<&str> {
    object.as_object().unwrap().keys().map(String::as_str).collect()
}

#[test]
fn version_has_the_component_versions_of_java_ozone() {
    let version = ozone(Path::new("."), "debug version").json();
    assert_eq!(keys(&version["components"]), ["client", "datanode", "om"]);
    let datanode = &version["components"]["datanode"]["componentVersion"]["protoValue"];
    assert_eq!(*datanode, datanode::identity::CURRENT_VERSION);
}
