//! The graph of crates is the one that `ARCHITECTURE.md` draws. A new edge is a change of
//! architecture: it needs a line there and one here.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

use serde_json::Value;

/// The entries of `crates/`, from the top layer down. A crate may use those of its own entry and of later ones.
const LAYERS: [&str; 20] = [
    "testing",
    "ozone",
    "console",
    "commands",
    "gateways",
    "om",
    "s3",
    "ozone-client",
    "om-proto",
    "om-inode",
    "hdds",
    "hdds-client",
    "blocks",
    "daemon",
    "hdds-proto",
    "hdds-types",
    "raft",
    "hadoop",
    "ozone-config",
    "support",
];

/// What each crate may use of our own crates.
const ALLOWED: &[(&str, &[&str])] = &[
    ("proto-build", &[]),
    ("tidy", &[]),
    ("workspace-features", &[]),
    ("benches", &[]),
    ("lockstep", &[]),
    ("seeded", &[]),
    ("simulation-client", &["hdds-types", "hdds-client", "ozone-client", "ozone-config"]),
    ("linearizability", &["ozone-client", "om-proto", "ozone-config"]),
    // frame
    ("ozone-config", &[]),
    ("ozone-daemon", &["ozone-config", "ozone-host", "ozone-metrics"]),
    ("ozone-metrics", &[]),
    (
        "ozone-http",
        &[
            "aligned-timers",
            "hadoop-groups",
            "hadoop-keystore",
            "hadoop-auth",
            "ozone-config",
            "ozone-daemon",
            "ozone-db",
            "ozone-metrics",
            "ozone-transport",
        ],
    ),
    ("cluster-clock", &["aligned-timers", "ozone-daemon", "ozone-http"]),
    ("chunk-checksum", &["hdds-proto"]),
    ("aligned-timers", &[]),
    ("bulk-buffers", &[]),
    ("hash-lanes", &[]),
    ("ozone-host", &[]),
    ("invariant", &[]),
    ("compile-once", &[]),
    // engines
    ("ozone-db", &[]),
    ("ozone-db-rocks", &["ozone-db", "ozone-host", "ozone-metrics"]),
    ("hadoop-keystore", &["ozone-config", "ozone-transport"]),
    ("hadoop-groups", &["hadoop-keystore", "ozone-config"]),
    ("hadoop-kms", &["hadoop-auth", "hadoop-keystore", "ozone-config"]),
    ("hadoop-auth", &["ozone-config"]),
    ("ozone-transport", &["aligned-timers"]),
    (
        "hadoop-rpc",
        &[
            "aligned-timers",
            "hadoop-groups",
            "hadoop-auth",
            "proto-build",
            "ozone-config",
            "ozone-metrics",
            "ozone-transport",
        ],
    ),
    ("ratis-proto", &["proto-build"]),
    ("ratis-core", &["invariant", "ratis-proto"]),
    ("ratis-log", &["invariant", "ozone-host", "ratis-proto", "ozone-metrics"]),
    ("ratis", &["ratis-proto", "bulk-buffers", "ozone-transport"]),
    (
        "multiraft",
        &[
            "aligned-timers",
            "invariant",
            "ratis-proto",
            "ratis-core",
            "ratis-log",
            "ratis",
            "ozone-metrics",
            "ozone-transport",
        ],
    ),
    // block layer
    ("hdds-types", &[]),
    ("erasure-code", &["hdds-types"]),
    ("hdds-proto", &["hdds-types", "proto-build"]),
    (
        "hdds-security",
        &["hadoop-auth", "hdds-proto", "hdds-types", "ozone-config", "ozone-transport"],
    ),
    ("ozone-reconfig", &["aligned-timers", "hadoop-rpc", "hdds-proto", "ozone-config"]),
    ("scm-core", &["invariant", "hdds-proto", "hdds-types", "ozone-db"]),
    (
        "scm",
        &[
            "aligned-timers",
            "cluster-clock",
            "hadoop-groups",
            "ozone-reconfig",
            "hadoop-auth",
            "hdds-security",
            "ozone-transport",
            "scm-core",
            "hdds-proto",
            "hdds-types",
            "hdds-client",
            "hadoop-rpc",
            "multiraft",
            "ratis-log",
            "ratis-proto",
            "ozone-db",
            "ozone-db-rocks",
            "ozone-config",
            "ozone-daemon",
            "ozone-http",
            "ozone-metrics",
        ],
    ),
    (
        "hdds-client",
        &[
            "erasure-code",
            "hadoop-auth",
            "hdds-security",
            "ozone-transport",
            "hdds-proto",
            "hdds-types",
            "hadoop-rpc",
            "ratis",
            "ratis-proto",
            "chunk-checksum",
            "bulk-buffers",
            "ozone-config",
        ],
    ),
    (
        "container-store",
        &[
            "invariant",
            "ozone-host",
            "bulk-buffers",
            "hdds-proto",
            "hdds-types",
            "chunk-checksum",
            "ozone-config",
            "ozone-daemon",
            "ozone-metrics",
            "ozone-db",
            "ozone-db-rocks",
            "proto-build",
        ],
    ),
    (
        "datanode",
        &[
            "aligned-timers",
            "cluster-clock",
            "invariant",
            "erasure-code",
            "hadoop-groups",
            "ozone-reconfig",
            "ozone-host",
            "hadoop-auth",
            "hdds-security",
            "ozone-transport",
            "container-store",
            "hdds-client",
            "hdds-proto",
            "hdds-types",
            "chunk-checksum",
            "hadoop-rpc",
            "multiraft",
            "ozone-db",
            "ozone-db-rocks",
            "ratis",
            "ratis-proto",
            "ozone-config",
            "ozone-daemon",
            "ozone-http",
            "ozone-metrics",
        ],
    ),
    // namespace
    ("om-inode", &["proto-build"]),
    ("om-proto", &["hdds-types", "hdds-proto", "om-inode", "proto-build"]),
    ("ranger-policy", &[]),
    (
        "ranger-plugin",
        &[
            "hadoop-auth",
            "hadoop-keystore",
            "ozone-config",
            "ozone-daemon",
            "ozone-http",
            "ozone-metrics",
            "ranger-policy",
        ],
    ),
    ("s3-lifecycle", &[]),
    ("s3-policy", &[]),
    ("s3-signature", &[]),
    ("s3-authz", &["s3-policy"]),
    ("oidc", &["hadoop-keystore", "ozone-http"]),
    (
        "s3-identities",
        &[
            "oidc",
            "om-proto",
            "ozone-client",
            "ozone-config",
            "s3-authz",
            "s3-policy",
            "s3-signature",
        ],
    ),
    (
        "om-core",
        &[
            "ranger-policy",
            "invariant",
            "om-proto",
            "hdds-proto",
            "hdds-types",
            "ozone-db",
            "s3-authz",
            "s3-lifecycle",
            "s3-policy",
            "s3-signature",
            "proto-build",
        ],
    ),
    (
        "om",
        &[
            "ranger-plugin",
            "ranger-policy",
            "invariant",
            "aligned-timers",
            "cluster-clock",
            "om-archive",
            "hadoop-groups",
            "ozone-reconfig",
            "hadoop-auth",
            "hdds-security",
            "ozone-transport",
            "om-core",
            "om-proto",
            "s3-lifecycle",
            "hdds-client",
            "hdds-proto",
            "hdds-types",
            "hadoop-kms",
            "hadoop-rpc",
            "multiraft",
            "ratis-proto",
            "ozone-db",
            "ozone-db-rocks",
            "ozone-config",
            "ozone-daemon",
            "ozone-http",
            "ozone-metrics",
        ],
    ),
    (
        "ozone-client",
        &[
            "invariant",
            "hadoop-auth",
            "ozone-transport",
            "om-proto",
            "hdds-client",
            "hdds-proto",
            "hdds-types",
            "hadoop-kms",
            "hadoop-rpc",
            "chunk-checksum",
            "ozone-config",
        ],
    ),
    ("s3-import", &["s3-signature", "ozone-config", "ozone-http"]),
    (
        "ozone-gateway",
        &[
            "aligned-timers",
            "cluster-clock",
            "hdds-client",
            "hdds-types",
            "om-proto",
            "ozone-client",
            "ozone-config",
            "ozone-daemon",
            "ozone-metrics",
        ],
    ),
    (
        "s3-gateway",
        &[
            "oidc",
            "s3-identities",
            "ozone-gateway",
            "hadoop-auth",
            "ozone-metrics",
            "hadoop-kms",
            "hash-lanes",
            "hdds-client",
            "hdds-types",
            "ozone-client",
            "om-proto",
            "ozone-config",
            "ozone-daemon",
            "ozone-http",
            "s3-authz",
            "s3-lifecycle",
            "s3-policy",
            "s3-signature",
        ],
    ),
    (
        "freon",
        &[
            "s3-import",
            "ozone-client",
            "om-proto",
            "hdds-client",
            "hdds-proto",
            "hdds-types",
            "chunk-checksum",
            "ozone-config",
        ],
    ),
    (
        "fsck",
        &[
            "block-volume",
            "erasure-code",
            "ozone-client",
            "om-proto",
            "hdds-client",
            "hdds-proto",
            "hdds-types",
            "ozone-config",
        ],
    ),
    (
        "om-archive",
        &[
            "aligned-timers",
            "hdds-client",
            "hdds-proto",
            "hdds-types",
            "ozone-daemon",
            "ozone-db",
            "proto-build",
        ],
    ),
    ("backup", &["ozone-daemon", "ozone-db", "ozone-db-rocks", "ozone-http"]),
    (
        "cluster-status",
        &[
            "cluster-clock",
            "hadoop-auth",
            "hadoop-rpc",
            "hdds-client",
            "hdds-proto",
            "hdds-types",
            "om-proto",
            "ozone-config",
            "ozone-http",
        ],
    ),
    (
        "recon",
        &[
            "hadoop-rpc",
            "ozone-gateway",
            "oidc",
            "s3-identities",
            "s3-policy",
            "block-volume",
            "cluster-status",
            "hadoop-auth",
            "hdds-client",
            "hdds-proto",
            "hdds-types",
            "om-proto",
            "ozone-client",
            "ozone-config",
            "ozone-daemon",
            "ozone-http",
            "s3-gateway",
            "s3-signature",
        ],
    ),
    // build and test only
    ("test-kms", &["hadoop-kms"]),
    ("test-support", &["invariant"]),
    (
        "block-volume",
        &[
            "hdds-client",
            "hdds-proto",
            "hdds-types",
            "om-proto",
            "ozone-client",
            "ozone-gateway",
            "proto-build",
        ],
    ),
    (
        "hdfs-gateway",
        &[
            "invariant",
            "aligned-timers",
            "ozone-transport",
            "ozone-gateway",
            "hadoop-auth",
            "hadoop-rpc",
            "hdds-client",
            "hdds-proto",
            "hdds-types",
            "om-proto",
            "ozone-client",
            "ozone-config",
            "ozone-daemon",
            "ozone-http",
            "ozone-metrics",
        ],
    ),
    (
        "nbd",
        &[
            "ozone-transport",
            "ozone-gateway",
            "block-volume",
            "hadoop-auth",
            "ozone-client",
            "ozone-config",
            "ozone-daemon",
            "ozone-http",
            "ozone-metrics",
        ],
    ),
    (
        "hdds-sim",
        &[
            "invariant",
            "erasure-code",
            "chunk-checksum",
            "container-store",
            "datanode",
            "hdds-client",
            "hdds-proto",
            "hdds-types",
            "multiraft",
            "ozone-db",
            "ozone-host",
            "ratis-core",
            "ratis-log",
            "ratis-proto",
            "scm-core",
        ],
    ),
    (
        "om-sim",
        &[
            "om-archive",
            "block-volume",
            "nbd",
            "s3-lifecycle",
            "s3-identities",
            "hadoop-auth",
            "fsck",
            "hadoop-rpc",
            "hdds-client",
            "hdds-proto",
            "hdds-types",
            "invariant",
            "om-core",
            "om-proto",
            "ozone-client",
            "ozone-config",
            "ozone-db",
            "scm-core",
        ],
    ),
    (
        "fuzz-targets",
        &[
            "block-volume",
            "hdfs-gateway",
            "nbd",
            "ozone-host",
            "s3-gateway",
            "hadoop-auth",
            "hadoop-rpc",
            "hdds-proto",
            "hdds-security",
            "hdds-types",
            "om-core",
            "om-proto",
            "scm-core",
            "container-store",
            "datanode",
            "ratis",
            "ratis-core",
            "ratis-log",
            "ratis-proto",
            "ozone-db",
            "ozone-config",
            "ozone-daemon",
        ],
    ),
    // binary
    ("ozone-cli", &["hdds-client", "hdds-types", "om-proto", "ozone-client", "ozone-config"]),
    (
        "ozone-fs",
        &["chunk-checksum", "hdds-types", "om-proto", "ozone-cli", "ozone-client", "ozone-config"],
    ),
    (
        "ozone-admin",
        &[
            "oidc",
            "s3-identities",
            "s3-policy",
            "ozone-reconfig",
            "backup",
            "om",
            "cluster-status",
            "fsck",
            "hadoop-auth",
            "hdds-client",
            "hdds-proto",
            "hdds-types",
            "om-proto",
            "ozone-cli",
            "ozone-client",
            "ozone-config",
            "ozone-fs",
            "ozone-http",
            "s3-gateway",
        ],
    ),
    (
        "ozone-debug",
        &[
            "ranger-policy",
            "chunk-checksum",
            "container-store",
            "hdds-client",
            "hdds-proto",
            "hdds-types",
            "om-core",
            "om-proto",
            "ozone-cli",
            "ozone-client",
            "ozone-config",
            "ozone-daemon",
            "ozone-db",
            "ozone-db-rocks",
            "ozone-host",
            "proto-build",
            "ratis-log",
        ],
    ),
    (
        "ozone-repair",
        &[
            "backup",
            "cluster-status",
            "datanode",
            "hdds-client",
            "hdds-security",
            "om",
            "om-core",
            "om-proto",
            "ozone-cli",
            "ozone-client",
            "ozone-config",
            "ozone-daemon",
            "ozone-db",
            "ozone-db-rocks",
            "ozone-debug",
            "ozone-transport",
            "ratis-log",
            "ratis-proto",
            "scm",
            "scm-core",
        ],
    ),
    (
        "ozone",
        &[
            "ranger-plugin",
            "aligned-timers",
            "cluster-status",
            "ozone-gateway",
            "s3-identities",
            "invariant",
            "block-volume",
            "hdfs-gateway",
            "nbd",
            "recon",
            "ozone-admin",
            "ozone-cli",
            "ozone-debug",
            "ozone-fs",
            "ozone-repair",
            "ozone-http",
            "freon",
            "fsck",
            "hadoop-auth",
            "s3-import",
            "s3-gateway",
            "om",
            "scm",
            "datanode",
            "ozone-client",
            "hdds-client",
            "om-proto",
            "hdds-proto",
            "hdds-types",
            "chunk-checksum",
            "ozone-config",
            "ozone-daemon",
        ],
    ),
];

/// Crates without clocks, sockets, files or threads, and what they must therefore not reach, by whatever way.
const PURE: &[&str] = &[
    "hdds-types",
    "ratis-core",
    "scm-core",
    "om-core",
    "ranger-policy",
    "s3-authz",
    "s3-lifecycle",
    "s3-policy",
    "s3-signature",
];
const IMPURE: &[&str] =
    &["tokio", "rust-rocksdb", "ozone-daemon", "rand", "getrandom", "chrono/now"];

/// The crates of this workspace with what they name in their manifests.
fn metadata() -> Value {
    let manifest = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../Cargo.toml");
    let output = Command::new(env!("CARGO"))
        .args(["metadata", "--format-version", "1", "--no-deps", "--manifest-path"])
        .arg(manifest)
        .output()
        .expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).expect("cargo prints JSON")
}

fn dependencies_of_ours(metadata: &Value) -> BTreeMap<String, BTreeSet<String>> {
    let members: BTreeSet<&str> = metadata["workspace_members"]
        .as_array()
        .unwrap()
        .iter()
        .filter_map(Value::as_str)
        .collect();
    let packages = metadata["packages"].as_array().unwrap();
    packages
        .iter()
        .filter(|package| members.contains(package["id"].as_str().unwrap()))
        .map(|package| {
            let dependencies = package["dependencies"].as_array().unwrap();
            let names = dependencies
                .iter()
                .filter(|dependency| dependency["kind"] != "dev")
                .map(|dependency| dependency["name"].as_str().unwrap().to_owned());
            (package["name"].as_str().unwrap().to_owned(), names.collect())
        })
        .collect()
}

#[test]
fn crates_depend_only_on_what_the_architecture_allows() {
    let ours = dependencies_of_ours(&metadata());
    let allowed: BTreeMap<&str, &[&str]> = ALLOWED.iter().copied().collect();
    let mut wrong = Vec::new();
    for (name, dependencies) in &ours {
        let Some(allowed) = allowed.get(name.as_str()) else {
            wrong.push(format!("{name} is not in the list"));
            continue;
        };
        for dependency in dependencies.iter().filter(|d| ours.contains_key(*d)) {
            // A macro without behaviour of its own is no edge of the architecture.
            if dependency != "compile-once" && !allowed.contains(&dependency.as_str()) {
                wrong.push(format!("{name} must not use {dependency}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn no_crate_depends_on_a_higher_layer() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut layers = BTreeMap::new();
    for directory in tidy::crates(&root) {
        let entry = directory.strip_prefix(&root).unwrap().iter().next().unwrap();
        let layer = LAYERS.iter().position(|layer| entry == *layer);
        let name = directory.file_name().unwrap().to_str().unwrap().to_owned();
        layers.insert(name, layer.unwrap_or_else(|| panic!("{entry:?} is not a layer")));
    }
    let dependencies = dependencies_of_ours(&metadata());
    let mut upward = Vec::new();
    for (name, layer) in &layers {
        let is_higher = |used: &&String| layers.get(*used).is_some_and(|other| other < layer);
        upward.extend(dependencies[name].iter().filter(is_higher).map(|used| (name, used)));
    }
    assert!(upward.is_empty(), "{upward:#?}");
}

/// Everything that a crate is linked with when it is built alone.
fn linked_with(name: &str) -> BTreeSet<String> {
    let output = Command::new(env!("CARGO"))
        .args([
            "tree",
            "--edges",
            "normal",
            "--prefix",
            "none",
            "--format",
            "{lib} {f}",
            "-p",
            name,
        ])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        // Features that other crates of the workspace ask for are not its own.
        .env_remove("CARGO_RESOLVER_FEATURE_UNIFICATION")
        .output()
        .expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8(output.stdout).expect("UTF-8");
    let mut linked = BTreeSet::new();
    for (name, features) in text.replace('_', "-").lines().filter_map(|line| line.split_once(' ')) {
        linked.insert(name.to_owned());
        linked.extend(features.split([',', ' ']).map(|feature| format!("{name}/{feature}")));
    }
    linked
}

#[test]
fn pure_crates_reach_no_runtime_no_random_source_and_no_database() {
    assert!(linked_with("s3-gateway").contains("chrono/now"), "a clock has to be seen");
    for pure in PURE {
        let reached = linked_with(pure);
        assert!(reached.contains(*pure), "{reached:?}");
        for impure in IMPURE {
            assert!(!reached.contains(*impure), "{pure} reaches {impure}");
        }
    }
}
