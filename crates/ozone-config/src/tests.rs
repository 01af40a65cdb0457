use std::collections::BTreeSet;
use std::fs;

use super::*;

fn conf(pairs: &[(&str, &str)]) -> Configuration {
    let mut conf = Configuration::default();
    for (key, value) in pairs {
        conf.set(*key, *value);
    }
    conf
}

#[test]
fn durations_and_sizes_carry_units() {
    let conf = conf(&[("a", "30s"), ("b", "1500"), ("c", "2 h"), ("d", "5GB"), ("e", "16 kb")]);
    let second = Duration::from_secs(1);
    assert_eq!(conf.duration("a", second, Unit::Milliseconds).unwrap().as_secs(), 30);
    assert_eq!(conf.duration("b", second, Unit::Milliseconds).unwrap().as_millis(), 1500);
    assert_eq!(conf.duration("c", second, Unit::Seconds).unwrap().as_secs(), 7200);
    assert_eq!(conf.duration("none", second, Unit::Seconds).unwrap(), second);
    assert_eq!(conf.size("d", 0).unwrap(), 5 << 30);
    assert_eq!(conf.size("e", 0).unwrap(), 16 << 10);
    assert_eq!(value::size("1.5GB"), Some(3 << 29));
}

#[test]
fn a_malformed_value_names_key_value_and_what_is_accepted() {
    let conf = conf(&[("hdds.heartbeat.interval", "30 parsecs")]);
    let error = conf.duration("hdds.heartbeat.interval", Duration::ZERO, Unit::Seconds);
    let text = error.unwrap_err().to_string();
    assert!(text.contains("hdds.heartbeat.interval = \"30 parsecs\""), "{text}");
    assert!(text.contains("30s"), "{text}");
    assert!(conf.integer::<u16>("hdds.heartbeat.interval", 1).is_err());
}

#[test]
fn integers_are_decimal_or_hexadecimal_and_must_fit() {
    assert_eq!(value::integer::<i32>("-7"), Some(-7));
    assert_eq!(value::integer::<u16>("0xff"), Some(255));
    assert_eq!(value::integer::<u16>("70000"), None);
    assert_eq!(value::integer::<i32>("+7"), Some(7));
    assert_eq!(value::integer::<i32>("1_000"), None);
    assert_eq!(value::integer::<i32>(""), None);
}

#[test]
fn references_expand_and_loops_of_several_keys_are_rejected() {
    let conf = conf(&[
        ("base", "/data"),
        ("dir", "${base}/om"),
        ("nested", "${${which}}/x"),
        ("which", "base"),
        ("open", "${no.such.key}/y"),
        ("itself", "${itself}z"),
        ("loop", "${other}z"),
        ("other", "${loop}z"),
        ("env", "${env.NO_SUCH_VARIABLE_HERE:-fallback}"),
    ]);
    assert_eq!(conf.string("dir", "").unwrap(), "/data/om");
    assert_eq!(conf.string("nested", "").unwrap(), "/data/x");
    assert_eq!(conf.string("open", "").unwrap(), "${no.such.key}/y");
    assert_eq!(conf.string("env", "").unwrap(), "fallback");
    assert_eq!(conf.string("itself", "").unwrap(), "${itself}z");
    assert!(matches!(conf.get("loop"), Err(ConfigError::Loop { .. })));
}

#[test]
fn files_are_read_and_the_command_line_wins() {
    let dir = tempfile::tempdir().unwrap();
    let site = "<configuration>
        <property><name> ozone.om.address </name><value>host:1</value></property>
        <property><name>ozone.replication</name><value>1</value><final>true</final></property>
        </configuration>";
    fs::write(dir.path().join("ozone-site.xml"), site).unwrap();
    let sources = Sources {
        directory: Some(dir.path().to_owned()),
        files: Vec::new(),
        overrides: vec!["ozone.om.address=host:2".to_owned()],
    };
    let conf = Configuration::load(&sources).unwrap();
    assert_eq!(conf.string("ozone.om.address", "").unwrap(), "host:2");
    assert_eq!(conf.integer("ozone.replication", 3).unwrap(), 1);

    fs::write(dir.path().join("ozone-site.xml"), "<configuration><property>").unwrap();
    let text = Configuration::load(&sources).unwrap_err().to_string();
    assert!(text.contains("ozone-site.xml"), "{text}");
    let nowhere = Sources { directory: Some("/no/such/dir".into()), ..Sources::default() };
    assert!(matches!(Configuration::load(&nowhere), Err(ConfigError::NoDirectory(_))));
}

#[test]
fn a_misspelt_key_is_reported_with_what_was_meant() {
    let conf = conf(&[
        ("ozone.scm.block.sise", "1MB"),
        ("ozone.scm.block.size", "1MB"),
        ("ozone.scm.block.size.service.node1", "1MB"),
        ("ozonide.audit.dri", "/var/log"),
        ("fs.defaultFS", "x"),
    ]);
    let meant: BTreeSet<_> = conf.unknown_keys().iter().map(|unknown| unknown.meant).collect();
    let expected = ["ozone.scm.block.size", "ozonide.audit.dir"].map(Some);
    assert_eq!(meant, BTreeSet::from(expected));
}

fn site(dir: &std::path::Path, file: &str, body: &str) -> Sources {
    let text =
        format!("<configuration xmlns:xi='http://www.w3.org/2001/XInclude'>{body}</configuration>");
    fs::write(dir.join(file), text).unwrap();
    Sources { directory: Some(dir.to_owned()), ..Sources::default() }
}

fn property(key: &str, value: &str) -> String {
    format!("<property><name>{key}</name><value>{value}</value></property>\n")
}

#[test]
fn a_file_address_with_escapes_is_included_and_another_kind_of_address_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let other = tempfile::tempdir().unwrap();
    site(other.path(), "my site.xml", &property("a.b", "1"));
    let include = |href: String| format!("<xi:include href='{href}'><xi:fallback/></xi:include>");
    for prefix in ["file://", "file:", "file://localhost"] {
        let href = format!("{prefix}{}/my%20site.xml", other.path().display());
        let conf =
            Configuration::load(&site(dir.path(), "ozone-site.xml", &include(href))).unwrap();
        assert_eq!(conf.raw("a.b"), Some("1"), "{prefix}");
    }
    let sources = site(dir.path(), "ozone-site.xml", &include("http://host.invalid/x.xml".into()));
    let error = Configuration::load(&sources).unwrap_err().to_string();
    assert!(error.contains("line 1") && error.contains("http://host.invalid/x.xml"), "{error}");
}

#[test]
fn a_file_that_includes_itself_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    for times in [1, 2] {
        let body = "<xi:include href='ozone-site.xml'/>".repeat(times);
        let error = Configuration::load(&site(dir.path(), "ozone-site.xml", &body)).unwrap_err();
        assert!(error.to_string().contains("include itself"), "{error}");
    }
}

#[test]
fn a_file_beside_the_including_one_is_found_from_a_parent_directory_too() {
    let dir = tempfile::tempdir().unwrap();
    let inner = dir.path().join("conf");
    fs::create_dir(&inner).unwrap();
    site(dir.path(), "common.xml", &property("a.b", "1"));
    let sources = site(&inner, "ozone-site.xml", "<xi:include href='../common.xml'/>");
    assert_eq!(Configuration::load(&sources).unwrap().raw("a.b"), Some("1"));
}

#[test]
fn elements_may_nest_as_deep_as_a_file_is_long() {
    let dir = tempfile::tempdir().unwrap();
    let body = format!("{}{}{}", "<a>".repeat(50_000), property("a.b", "1"), "</a>".repeat(50_000));
    let conf = Configuration::load(&site(dir.path(), "ozone-site.xml", &body)).unwrap();
    assert_eq!(conf.raw("a.b"), Some("1"));
}

#[test]
fn an_error_names_file_line_key_as_written_and_value() {
    let dir = tempfile::tempdir().unwrap();
    let body = format!("\n{}{}", property("a.b", "1"), property("dfs.container.ipc", "port"));
    let conf = Configuration::load(&site(dir.path(), "ozone-site.xml", &body)).unwrap();
    let error = conf.integer("hdds.container.ipc.port", 9859_u16).unwrap_err().to_string();
    assert!(error.contains("ozone-site.xml, line 3: dfs.container.ipc = \"port\""), "{error}");
}

#[test]
fn old_and_new_names_are_one_setting_for_programs_too() {
    let mut conf = conf(&[("dfs.datanode.data.dir", "/old")]);
    assert_eq!(conf.list("hdds.datanode.dir").unwrap(), ["/old"]);
    conf.set("hdds.datanode.dir", "/new");
    assert_eq!(conf.raw("dfs.datanode.data.dir"), Some("/new"));
    assert!(conf.is_set("dfs.datanode.data.dir"));
}

#[test]
fn what_core_site_says_of_a_setting_with_a_default_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let body = property("ozone.om.address", "om1") + &property("ozone.metadata.dirs", "/data");
    let conf = Configuration::load(&site(dir.path(), "core-site.xml", &body)).unwrap();
    assert_eq!(conf.get_or_default("ozone.om.address").unwrap().unwrap(), "0.0.0.0:9862");
    assert_eq!(conf.string("ozone.metadata.dirs", "").unwrap(), "/data");
    let found: Vec<_> = conf.overridden_by_defaults().collect();
    assert!(
        matches!(&found[..], [("ozone.om.address", place)] if place.contains("core-site.xml, line 1"))
    );
}

#[test]
fn settings_without_effect_yet_are_named_unless_they_say_the_default() {
    let conf = conf(&[
        ("hdds.db.profile", "SSD"),
        ("hdds.datanode.slow.op.warning.threshold", "500ms"),
        ("hdds.datanode.handler.count", "50"),
        ("ozone.om.address", "om"),
        ("no.key.of.ours", "1"),
    ]);
    let found: Vec<String> = conf.not_yet().iter().map(NotYet::to_string).collect();
    assert_eq!(found.len(), 1, "{found:?}");
    assert!(found[0].starts_with("hdds.db.profile has no effect yet"), "{found:?}");
}

#[test]
fn guards_that_are_missing_are_named_all_at_once() {
    let dir = tempfile::tempdir().unwrap();
    let body = property("ozone.security.crypto.compliance.mode", "FIPS")
        + &property("ozone.http.filter.initializers", "org.example.Filter");
    site(dir.path(), "core-site.xml", &property("ozone.security.crypto.compliance.mode", "a"));
    let conf = Configuration::load(&site(dir.path(), "ozone-site.xml", &body)).unwrap();
    for daemon in Daemon::ALL {
        let error = conf.reject_unsupported_security(daemon).unwrap_err().to_string();
        for part in ["ozone-site.xml, line 1", "ozone-site.xml, line 2", "mode = FIPS"] {
            assert!(error.contains(part), "{error}");
        }
        assert!(error.contains("Remove them"), "{error}");
    }
}

#[test]
fn only_the_daemon_that_a_guard_is_for_rejects_and_only_values_that_close_something() {
    let rejects = |key: &str, value: &str, daemon: Daemon| {
        conf(&[(key, value)]).reject_unsupported_security(daemon).is_err()
    };
    let om = Daemon::OzoneManager;
    for (key, closed, open) in [
        ("ozone.om.group.rights", "READ", "list, READ,WRITE"),
        ("ozone.om.group.rights", "NONE", "ALL"),
        ("ozone.om.user.rights", "READ,WRITE", "all"),
        ("ozone.security.crypto.compliance.mode", "fips", "unrestricted"),
        ("ozone.replication.allowed-configs", "^RATIS/THREE$", ""),
    ] {
        assert!(rejects(key, closed, om), "{key} = {closed}");
        assert!(!rejects(key, open, om), "{key} = {open}");
    }
    assert!(!rejects("ozone.om.group.rights", "NONE", Daemon::Datanode));
    assert!(rejects("ozone.om.user.rights.service.om1", "READ", om));
    assert!(!rejects("hadoop.security.group.mapping.ldap.bind.password.file", "/secret", om));
}

#[test]
fn every_daemon_rejects_hadoop_classes_that_would_change_rights() {
    let is_rejected = |entries: &[(&str, &str)]| {
        let conf = conf(entries);
        let results = Daemon::ALL.map(|daemon| conf.reject_unsupported_security(daemon).is_err());
        assert_eq!(
            results,
            [conf.reject_unsupported_gateway_security().is_err(); 3],
            "{entries:?}"
        );
        results[0]
    };
    let mapping =
        ("hadoop.security.group.mapping", "org.apache.hadoop.security.CompositeGroupsMapping");
    for reason in [
        ("ozone.acl.enabled", "true"),
        ("hadoop.security.authorization", "true"),
        ("ozone.readonly.administrators.groups", "ops"),
        ("hadoop.proxyuser.hive.groups", "staff"),
    ] {
        assert!(is_rejected(&[mapping, reason]) && !is_rejected(&[reason]), "{reason:?}");
    }
    assert!(!is_rejected(&[mapping, ("hadoop.proxyuser.hive.groups", "*")]));
    assert!(is_rejected(&[("hadoop.security.impersonation.provider.class", "org.example.Rules")]));
    let resolver = "org.apache.hadoop.security.WhitelistBasedResolver";
    assert!(is_rejected(&[("hadoop.security.saslproperties.resolver.class", resolver)]));
}

#[test]
fn a_hadoop_key_is_not_taken_for_a_shorter_one_with_a_suffix() {
    for name in ["ldap.conversion.rule", "ldap.unknown", "providers"] {
        let key = format!("hadoop.security.group.mapping.{name}");
        assert_eq!(standing(&key), None, "{key}");
        conf(&[(key.as_str(), "x")]).reject_unsupported_security(Daemon::OzoneManager).unwrap();
    }
    let password = "hadoop.security.group.mapping.ldap.bind.password";
    assert_eq!(standing(password), Some(Standing::InEffect));
}

#[test]
fn a_list_of_who_may_call_a_service_stands_in_either_file() {
    let dir = tempfile::tempdir().unwrap();
    let list = "ozone.om.security.client.protocol.acl";
    let read = || {
        let conf = Configuration::load(&site(dir.path(), "core-site.xml", "")).unwrap();
        conf.service_list(list).unwrap()
    };
    assert_eq!(read(), None);
    site(dir.path(), "hadoop-policy.xml", &property(list, " alice admins "));
    assert_eq!(read().as_deref(), Some("alice admins"));
    site(dir.path(), "ozone-site.xml", &property(list, "bob"));
    assert_eq!(read().as_deref(), Some("bob"));
}

#[test]
fn durations_of_certificates_are_those_of_iso_8601() {
    for (text, seconds) in [
        ("P28D", 28 * 86_400),
        ("PT15M", 900),
        ("PT2h", 7200),
        ("p1dt1h1m1s", 90_061),
        ("PT0.5S", 0),
    ] {
        let found = conf(&[("a", text)]).iso_duration("a", Duration::MAX).unwrap();
        assert_eq!(found.as_secs(), seconds, "{text}");
    }
    for text in ["28D", "P", "PT", "P1H", "P-1D", "1d", "P1DT"] {
        assert!(conf(&[("a", text)]).iso_duration("a", Duration::ZERO).is_err(), "{text}");
    }
}
