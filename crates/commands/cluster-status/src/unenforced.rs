//! The security settings ("guards") of Hadoop and Java Ozone that a site file sets, but that Ozonide does not enforce.
//!
//! ```text
//!  unenforced.tsv ─► each daemon, at its start ─┬─► its log
//!                                               └─► /conf, or a gateway's heartbeat ─► a problem in the report
//! ```
//! A row has the fields of [`Guard`]. Daemons report the numbers of rows, because a heartbeat is small, so a number is never used again.
//! A guard that would keep somebody out prevents the start instead.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::LazyLock;
use std::time::Duration;

use ozone_config::{ConfigError, Configuration, effective_default};
use ozone_http::PageClient;

use crate::{Datanode, Gateway, GatewayState, Members, Problem, Severity};

/// The property in which a daemon publishes the positions of its unenforced guards. Operators do not set it.
const PROPERTY: &str = "status.unenforced-settings";
/// The configuration files other than the site files that can contain guards.
const OTHER_FILES: [&str; 3] = ["hadoop-policy.xml", "httpfs-site.xml", "ssl-server.xml"];
const RESPONSE_BYTES_MAX: usize = 4096;

/// A row of the table.
#[derive(Debug)]
struct Guard {
    position: u32,
    key: &'static str,
    /// The subcommands of the daemons that the guard concerns, separated by commas, or `all`.
    daemons: &'static str,
    /// Those of them that do not start with it.
    stops: &'static str,
    /// Which values count as a restriction: `set` for any but the default, `=VALUE`, `!VALUE`, `<NUMBER`, or `~PART|PART` for a value with such a part.
    /// `om` is like `set`, for a guard that only the Ozone Managers enforce.
    condition: &'static str,
    /// The setting that makes the guard needless: a key that must be set, `KEY=VALUE`, or empty if there is none.
    unless: &'static str,
    advice: &'static str,
}

static GUARDS: LazyLock<Vec<Guard>> = LazyLock::new(|| {
    let guard = |line: &'static str| {
        let mut cells = line.split('\t');
        let [position, key, daemons, stops, condition, unless, advice] =
            [(); 7].map(|()| cells.next().unwrap_or_default());
        Guard {
            position: position.parse().unwrap_or(u32::MAX),
            key,
            daemons,
            stops,
            condition,
            unless,
            advice,
        }
    };
    include_str!("unenforced.tsv").lines().map(guard).collect()
});

impl Guard {
    fn is_for_oms(&self) -> bool {
        self.condition == "om"
    }

    fn restricts(&self, value: &str) -> bool {
        match self.condition.split_at(1) {
            ("=", wanted) => value.eq_ignore_ascii_case(wanted),
            ("!", harmless) => value != harmless,
            ("~", parts) => parts.split('|').any(|part| value.contains(part)),
            // A limit of 0 means no limit.
            ("<", bound) => value.parse().is_ok_and(|limit: u64| {
                limit > 0 && bound.parse().is_ok_and(|bound: u64| limit < bound)
            }),
            _ => effective_default(self.key)
                .is_none_or(|default| !value.eq_ignore_ascii_case(default)),
        }
    }

    fn is_needless(&self, files: &[Configuration]) -> Result<bool, ConfigError> {
        let Some((key, wanted)) = self.unless.split_once('=') else {
            return Ok(!self.unless.is_empty() && files[0].get(self.unless)?.is_some());
        };
        let file = files.iter().find(|it| it.is_set(key)).unwrap_or(&files[0]);
        Ok(file.get_or_default(key)?.is_some_and(|it| it.eq_ignore_ascii_case(wanted)))
    }
}

/// A guard in a daemon's configuration.
#[derive(Debug)]
#[non_exhaustive]
pub struct UnenforcedSetting {
    /// The guard's position in the table.
    pub position: u32,
    /// The configuration key.
    pub key: &'static str,
    /// Whether the guard takes effect if the Ozone Managers have it too. Only `ozone admin status` can check that.
    pub is_for_oms: bool,
    /// Whether the daemon must not start.
    pub prevents_start: bool,
    place: String,
    advice: &'static str,
}

impl fmt::Display for UnenforcedSetting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { key, place, advice, .. } = self;
        let whom = if self.is_for_oms { " by this daemon" } else { "" };
        write!(f, "{key} is not enforced{whom}: {advice}; it is set in {place}")
    }
}

/// Finds the guards of a process that runs these `daemons`, and records them in `conf` for `/conf`.
///
/// # Errors
/// A value refers to itself.
pub fn record(
    conf: &mut Configuration,
    daemons: &[&str],
) -> Result<Vec<UnenforcedSetting>, ConfigError> {
    // An unreadable file is skipped: it may be private to another daemon, and a daemon that needs it reports the error.
    let others = OTHER_FILES.iter().filter_map(|name| conf.of_file(name).ok()?);
    let files: Vec<_> = std::iter::once(conf.clone()).chain(others).collect();
    let mut found = Vec::new();
    let concerns = |list: &str| list.split(',').any(|it| it == "all" || daemons.contains(&it));
    for guard in GUARDS.iter() {
        let Some(file) = files.iter().find(|it| it.is_set(guard.key)) else { continue };
        if concerns(guard.daemons)
            && file.get(guard.key)?.is_some_and(|value| guard.restricts(&value))
            && !guard.is_needless(&files)?
        {
            let (key, advice, is_for_oms) = (guard.key, guard.advice, guard.is_for_oms());
            found.push(UnenforcedSetting {
                position: guard.position,
                key,
                is_for_oms,
                prevents_start: concerns(guard.stops),
                place: file.place(key),
                advice,
            });
        }
    }
    conf.set(PROPERTY, Vec::from_iter(found.iter().map(|it| it.position.to_string())).join(","));
    Ok(found)
}

/// Returns the positions that a daemon has recorded with [`record`], or `None` if it does not respond.
pub(crate) async fn fetch(
    client: &PageClient,
    address: &str,
    timeout: Duration,
) -> Option<Vec<u32>> {
    let path = format!("/conf?name={PROPERTY}");
    let page = client.get(address, &path, RESPONSE_BYTES_MAX);
    let page = tokio::time::timeout(timeout, page).await.ok()?.ok()?;
    let value = std::str::from_utf8(&page).ok()?.split_once("<value>")?.1.split_once('<')?.0;
    Some(value.split(',').filter_map(|it| it.parse().ok()).collect())
}

/// Returns one problem for each unenforced guard, however many daemons have it.
pub(crate) fn problems(
    members: &Members,
    datanodes: &[Datanode],
    gateways: &[Gateway],
) -> Vec<Problem> {
    let mut subjects = BTreeMap::<u32, Vec<String>>::new();
    let mut add = |positions: &[u32], subject: &dyn Fn() -> String| {
        positions.iter().for_each(|it| subjects.entry(*it).or_default().push(subject()));
    };
    for (title, members) in [("Ozone Manager", &members.ozone_managers), ("SCM", &members.scms)] {
        for it in members {
            add(it.findings.unenforced(), &|| format!("{title} {} ({})", it.id, it.rpc));
        }
    }
    for it in datanodes {
        add(it.findings.unenforced(), &|| format!("datanode {} ({})", it.host, it.id));
    }
    for it in gateways.iter().filter(|it| it.state == GatewayState::Up) {
        add(&it.unenforced, &|| format!("{} gateway {}", it.kind, it.address));
    }
    let problem = |(position, subjects): (u32, Vec<String>)| {
        let guard = GUARDS.iter().find(|guard| guard.position == position);
        let mut reported =
            members.ozone_managers.iter().filter_map(|it| it.findings.unenforced.as_ref());
        if guard.is_some_and(Guard::is_for_oms) && reported.all(|it| it.contains(&position)) {
            return None;
        }
        let subject = match subjects.len() - 1 {
            0 => subjects[0].clone(),
            more => format!("{} and {more} more", subjects[0]),
        };
        let (key, advice) = guard.map_or(("a setting", "see its log"), |it| (it.key, it.advice));
        let removal = if guard.is_some_and(Guard::is_for_oms) {
            ""
        } else {
            "; then remove the setting, and restart"
        };
        Some(Problem {
            severity: Severity::Warning,
            subject,
            message: format!("{key} is set, but not enforced"),
            for_seconds: None,
            cluster_action: "requests are served without this guard".to_owned(),
            advice: format!("{advice}{removal}"),
        })
    };
    subjects.into_iter().filter_map(problem).collect()
}

#[cfg(test)]
mod tests {
    use ozone_config::{DEFAULTS, HADOOP_DEFAULTS};

    use super::*;

    const ALL: [&str; 6] = ["om", "scm", "datanode", "s3g", "hdfs", "httpfs"];

    fn found<'a>(
        daemons: &[&str],
        settings: impl IntoIterator<Item = &'a (&'a str, &'a str)>,
    ) -> Vec<&'static str> {
        let mut conf = Configuration::default();
        settings.into_iter().for_each(|(key, value)| conf.set(*key, *value));
        record(&mut conf, daemons).unwrap().iter().map(|it| it.key).collect()
    }

    #[test]
    fn a_site_file_that_repeats_the_defaults_has_no_guard() {
        assert_eq!(found(&ALL, HADOOP_DEFAULTS.iter().chain(DEFAULTS.iter())), [""; 0]);
    }

    #[test]
    fn a_guard_counts_on_its_daemons_if_it_is_stricter_than_the_default_and_has_no_replacement() {
        let key = "dfs.namenode.delegation.token.max-lifetime";
        assert_eq!(found(&["hdfs"], &[(key, "3600000")]), [key]);
        assert_eq!(found(&["scm"], &[(key, "3600000")]), [""; 0]);
        assert_eq!(found(&["hdfs"], &[(key, "999999999999")]), [""; 0]);
        assert_eq!(found(&["hdfs"], &[(key, "1"), ("ozonide.hdfs.token.lifetime", "1h")]), [""; 0]);
        let acl = ("security.client.protocol.acl", "alice");
        assert_eq!(found(&["httpfs"], &[acl]), [""; 0]);
        assert_eq!(found(&["httpfs"], &[acl, ("hadoop.security.authorization", "true")]), [acl.0]);
    }

    #[test]
    fn a_guard_that_keeps_somebody_out_prevents_the_start_and_a_limit_does_not() {
        let stops = |daemon: &str, key: &str, value: &str| {
            let mut conf = Configuration::default();
            conf.set(key, value);
            record(&mut conf, &[daemon]).unwrap()[0].prevents_start
        };
        assert!(stops("httpfs", "dfs.client.https.need-auth", "true"));
        assert!(stops("hdfs", "dfs.namenode.inode.attributes.provider.class", "Ranger"));
        assert!(!stops("om", "dfs.namenode.inode.attributes.provider.class", "Ranger"));
        assert!(!stops("hdfs", "dfs.namenode.fs-limits.max-xattr-size", "1"));
        assert!(GUARDS.is_sorted_by(|one, next| one.position < next.position));
    }

    #[test]
    fn an_excluded_cipher_suite_counts_only_if_it_could_be_used() {
        let key = "ssl.server.exclude.cipher.list";
        assert_eq!(found(&["s3g"], &[(key, "TLS_ECDHE_RSA_WITH_RC4_128_SHA")]), [""; 0]);
        assert_eq!(
            found(&["s3g"], &[(key, "SSL_RSA_WITH_DES_CBC_SHA,TLS_AES_128_GCM_SHA256")]),
            [key]
        );
    }

    #[test]
    fn the_manual_lists_every_guard() {
        let manual = include_str!("../../../../docs/reference/unenforced-settings.md");
        let rows: Vec<_> = manual.lines().filter(|it| it.starts_with("| `")).collect();
        assert_eq!(rows.len(), GUARDS.len());
        for (row, guard) in rows.into_iter().zip(GUARDS.iter()) {
            let stops = if guard.stops.is_empty() { "none" } else { guard.stops };
            let start =
                format!("| `{}` | {} | {stops} |", guard.key, guard.daemons).replace(',', ", ");
            assert!(row.starts_with(&start) && row.contains(&guard.advice[1..]), "{guard:?}");
        }
    }
}
