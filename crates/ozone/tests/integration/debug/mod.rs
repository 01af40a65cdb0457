//! `ozone debug` on files that Java Ozone wrote, and on a running cluster.

#![cfg(feature = "daemons")]

mod containers;
mod ldb;
mod ratis;
mod running;

use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::harness::ozone;

fn golden(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../golden").join(path)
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
