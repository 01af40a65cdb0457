use std::path::PathBuf;

use super::table::ORDERINGS;
use super::*;

fn read(path: &str) -> String {
    let here = std::env::var("CARGO_MANIFEST_DIR")
        .unwrap_or_else(|_| env!("CARGO_MANIFEST_DIR").to_owned());
    std::fs::read_to_string(PathBuf::from(here).join("../..").join(path)).expect(path)
}

fn timeouts() -> impl Iterator<Item = Timeout> {
    ORDERINGS.iter().flat_map(|it| it.shorter.iter().copied().chain([it.longer]))
}

fn conf(settings: &[(&str, &str)]) -> Configuration {
    let mut conf = Configuration::default();
    settings.iter().for_each(|(key, value)| conf.set(*key, *value));
    conf
}

/// Reads a constant from its source, since most are private. It is a number of milliseconds, or a `Duration` made from a number.
fn constant(file: &str, name: &str) -> Option<Duration> {
    let source = read(&format!("crates/{file}"));
    let (_, rest) = source.split_once(&format!("const {name}: "))?;
    let value = rest.split_once(';')?.0.split_once('=')?.1.trim().trim_end_matches(')');
    let (constructor, number) = value.split_once('(').unwrap_or(("Duration::from_millis", value));
    let number = number.replace('_', "").parse().ok()?;
    match constructor {
        "Duration::from_millis" => Some(Duration::from_millis(number)),
        "Duration::from_secs" => Some(Duration::from_secs(number)),
        "Duration::from_mins" => Some(Duration::from_mins(number)),
        _ => None,
    }
}

/// Reads a default from the generated list of settings, which has both Ozone's and Ozonide's.
fn listed_default(timeout: Timeout) -> Option<Duration> {
    let page = read("docs/reference/settings.md");
    let (_, rest) = page.split_once(&format!("\n| `{}` | `", timeout.name))?;
    parse_duration(rest.split_once('`')?.0, timeout.unit?)
}

#[test]
fn the_table_has_the_real_constants_and_defaults() {
    for timeout in timeouts() {
        let real = match timeout.name.split_once('#') {
            Some((file, name)) => constant(file, name),
            None => listed_default(timeout),
        };
        assert!(real.is_some(), "failed to find the value of {}", timeout.name);
        assert_eq!(timeout.value(&conf(&[])), real, "{}", timeout.name);
    }
}

#[test]
fn scm_and_the_clients_use_the_defaults_of_the_table() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().to_str().unwrap();
    let conf = conf(&[
        ("ozone.metadata.dirs", path),
        ("ozone.scm.names", "127.0.0.1"),
        ("ozone.scm.client.address", "127.0.0.1"),
    ]);
    let scm = scm::ScmSettings::read(&conf).unwrap();
    let scm_client = hdds_client::scm::ScmClientSettings::read(&conf).unwrap();
    let client = ozone_client::ClientSettings::load(&conf).unwrap();
    let ms = Duration::from_millis;
    for (key, used) in [
        ("ozone.scm.stale.node.interval", ms(scm.rules.stale_after_ms)),
        ("ozone.scm.dead.node.interval", ms(scm.rules.dead_after_ms)),
        ("ozone.scm.heartbeat.thread.interval", scm.health_interval),
        ("ozone.scm.pipeline.allocated.timeout", ms(scm.rules.pipeline_allocated_timeout_ms)),
        ("ozone.scm.pipeline.destroy.timeout", ms(scm.rules.pipeline_destroy_timeout_ms)),
        ("hdds.scm.replication.event.timeout", ms(scm.rules.command_timeout_ms)),
        ("ozone.scm.heartbeat.rpc-timeout", scm_client.heartbeat_timeout),
        ("hdds.scmclient.rpc.timeout", scm_client.call_timeout),
        ("ozone.om.client.rpc.timeout", client.failover.call_timeout),
        ("hdds.ratis.client.request.write.timeout", client.blocks.ratis.write_deadline),
        ("hdds.ratis.raft.client.rpc.watch.request.timeout", client.blocks.ratis.watch_timeout),
    ] {
        assert_eq!(timeouts().find(|it| it.name == key).unwrap().value(&conf), Some(used), "{key}");
    }
}

#[test]
fn the_defaults_keep_every_ordering() {
    assert_eq!(warnings(&conf(&[])), [""; 0]);
}

#[test]
fn the_manual_has_the_table() {
    let cell = |timeout: &Timeout| match timeout.name.split_once('#') {
        Some((file, name)) => format!("[`{name}`](../../crates/{file}) ({})", timeout.default),
        None => format!("`{}` ({})", timeout.name, timeout.default),
    };
    let row = |ordering: &Ordering| {
        let shorter: Vec<_> = ordering.shorter.iter().map(cell).collect();
        format!(
            "| {} | {} | {} |\n",
            cell(&ordering.longer),
            shorter.join(" + "),
            ordering.otherwise
        )
    };
    let rows: String = ORDERINGS.iter().map(row).collect();
    let page = read("docs/reference/timeouts.md");
    assert!(page.contains(&format!("---|\n{rows}\n")), "the rows should be:\n{rows}");
}

#[test]
fn a_warning_names_both_settings_and_the_consequence() {
    assert_eq!(
        warnings(&conf(&[("ozone.scm.stale.node.interval", "20s")])),
        ["ozone.scm.stale.node.interval (20s) should exceed hdds.heartbeat.interval (30s). \
          Healthy datanodes become stale, and their pipelines close. See docs/reference/timeouts.md"]
    );
}

#[test]
fn settings_are_compared_in_their_units_with_sums_and_constants() {
    for (key, value, count) in [
        ("hdds.secret.key.expiry.duration", "180h", 1),
        ("ozonide.hdfs.lease.hard-limit", "60", 1),
        ("ozonide.hdfs.lease.hard-limit", "61", 0),
        ("ozone.om.client.rpc.timeout", "5000", 1),
        ("ozone.om.client.rpc.timeout", "0", 0),
        ("hdds.heartbeat.interval", "soon", 0),
    ] {
        assert_eq!(warnings(&conf(&[(key, value)])).len(), count, "{key}={value}");
    }
}
