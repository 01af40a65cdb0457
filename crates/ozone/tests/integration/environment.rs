//! The environment variables of Ozone's container image. `tests/deploy` starts whole clusters with them.

#![cfg(feature = "daemons")]

use std::fs;
use std::path::Path;

use crate::harness::{Outcome, command};

/// Both streams of a command with these variables, and whether it succeeded.
fn ozone(directory: &Path, variables: &[(&str, &str)], words: &str) -> (String, bool) {
    let mut command = command(Path::new("."), words);
    let outcome =
        Outcome::of(command.env("OZONE_CONF_DIR", directory).envs(variables.iter().copied()));
    (outcome.text().trim().to_owned(), outcome.is_ok())
}

#[test]
fn a_variable_overrides_its_file_but_neither_a_final_property_nor_the_command_line() {
    let home = tempfile::tempdir().unwrap();
    let site = r#"<configuration><property name="a" value="file"/><property name="b" value="file"/>
        <property name="c" value="file" final="true"/></configuration>"#;
    fs::write(home.path().join("ozone-site.xml"), site).unwrap();
    let variables = ["OZONE-SITE.XML_a", "CORE-SITE.XML_b", "OZONE-SITE.XML_c", "CORE-SITE.XML_d"];
    let value = |words| ozone(home.path(), &variables.map(|name| (name, "variable")), words).0;
    assert_eq!(value("getconf confKey a"), "variable");
    assert_eq!(value("getconf confKey b"), "file");
    assert_eq!(value("getconf confKey c"), "file");
    assert_eq!(value("getconf confKey d"), "variable");
    assert_eq!(value("-D a=option getconf confKey a"), "option");
}

#[test]
fn the_configuration_directory_may_be_missing_only_beside_variables() {
    let home = tempfile::tempdir().unwrap();
    let (missing, words) = (home.path().join("missing"), "getconf confKey ozone.om.address");
    assert_eq!(ozone(&missing, &[("OZONE-SITE.XML_ozone.om.address", "a")], words).0, "a");
    assert!(!ozone(&missing, &[], words).1);
}

#[test]
fn a_daemon_names_the_variable_that_keeps_it_from_starting() {
    let home = tempfile::tempdir().unwrap();
    for (variable, expected) in [
        (("OZONE-SITE.XML_ozone.security.enabled", "maybe"), "$OZONE-SITE.XML_ozone.security"),
        (("WAITFOR", "127.0.0.1"), "WAITFOR must be HOST:PORT"),
        (("SLEEP_SECONDS", "-1"), "SLEEP_SECONDS must be a number"),
        (("WAITFOR", "127.0.0.1:1\r"), "waiting for 127.0.0.1:1 (WAITFOR): Connection refused"),
    ] {
        let (text, started) = ozone(home.path(), &[variable, ("WAITFOR_TIMEOUT", "0")], "scm");
        assert!(!started && text.contains(expected), "{variable:?}: {text}");
    }
}

#[test]
fn scms_with_one_environment_create_no_cluster_without_a_primordial_node() {
    let home = tempfile::tempdir().unwrap();
    let version = home.path().join("scm/current/VERSION");
    let variables = [
        ("ENSURE_SCM_INITIALIZED", version.to_str().unwrap()),
        ("ENSURE_SCM_BOOTSTRAPPED", version.to_str().unwrap()),
        ("OZONE-SITE.XML_ozone.metadata.dirs", home.path().to_str().unwrap()),
        ("OZONE-SITE.XML_ozone.scm.service.ids", "s"),
        ("OZONE-SITE.XML_ozone.scm.nodes.s", "a,b"),
        ("OZONE-SITE.XML_ozone.scm.address.s.a", "127.0.0.1"),
        ("OZONE-SITE.XML_ozone.scm.address.s.b", "127.0.0.2"),
    ];
    let (text, started) = ozone(home.path(), &variables, "scm");
    assert!(!started && text.contains("set ozone.scm.primordial.node.id"), "{text}");
    assert!(!version.exists());
}
