//! One reconfiguration task (`ReconfigurableBase.ReconfigurationThread`).

use std::collections::BTreeSet;

use hdds_proto::hdds::GetConfigurationChangeProto as Change;
use ozone_config::{ConfigError, Configuration, effective_default};

use crate::{Property, Reconfigurable};

/// Applies what differs between `current` and `files`, records it in `current`, and returns the outcome for each property.
pub fn run<D: Reconfigurable>(
    daemon: &D,
    current: &mut Configuration,
    files: &Configuration,
) -> Vec<Change> {
    let mut changes: Vec<(Property, Change)> = D::PROPERTIES
        .iter()
        .filter_map(|property| Some((*property, difference(property.key, current, files)?)))
        .collect();
    let mut pending: Vec<_> = changes.iter_mut().collect();
    let mut accepted = None;
    // A value may become valid only after another one has changed, so rejected ones are retried.
    loop {
        let before = pending.len();
        pending.retain_mut(|(property, change)| {
            match validate(daemon, *property, current, files) {
                Ok((conf, values)) => {
                    (*current, accepted, change.error_message) = (conf, Some(values), None);
                }
                Err(error) => change.error_message = Some(describe(&error, files)),
            }
            change.error_message.is_some()
        });
        if pending.len() == before {
            break;
        }
    }
    if let Some(values) = accepted {
        daemon.apply(values, current);
    }
    changes.into_iter().map(|(_, change)| change).collect()
}

/// The keys that differ and are not reconfigurable.
pub fn needing_restart<'a, D: Reconfigurable>(
    started: &'a Configuration,
    files: &'a Configuration,
) -> BTreeSet<&'a str> {
    let keys = started.written().chain(files.written()).map(|(key, _)| key);
    keys.filter(|key| started.raw(key) != files.raw(key))
        .filter(|key| D::PROPERTIES.iter().all(|property| property.key != *key))
        .collect()
}

/// The value in effect: a property that is removed or empty has its default.
fn value(conf: &Configuration, key: &str) -> Result<String, ConfigError> {
    conf.string(key, effective_default(key).unwrap_or_default())
}

fn difference(key: &str, current: &Configuration, files: &Configuration) -> Option<Change> {
    let shown = |conf: &Configuration| {
        value(conf, key).unwrap_or_else(|_| conf.raw(key).unwrap_or_default().to_owned())
    };
    let (old_value, new_value) = (shown(current), shown(files));
    (old_value != new_value).then(|| Change {
        name: key.to_owned(),
        old_value,
        new_value: Some(new_value),
        error_message: None,
    })
}

/// `current` with the new value of one property, if the daemon accepts it.
fn validate<D: Reconfigurable>(
    daemon: &D,
    Property { key, is_positive }: Property,
    current: &Configuration,
    files: &Configuration,
) -> anyhow::Result<(Configuration, D::Values)> {
    let text = value(files, key)?;
    let is_zero = text.chars().filter(char::is_ascii_digit).all(|digit| digit == '0');
    if is_positive && is_zero {
        return Err(files.malformed(key, &text, "a value greater than 0").into());
    }
    let mut conf = current.clone();
    conf.set(key, text);
    let values = daemon.read(&conf)?;
    Ok((conf, values))
}

/// The error, with the file and line of a malformed value.
fn describe(error: &anyhow::Error, files: &Configuration) -> String {
    match error.downcast_ref::<ConfigError>() {
        Some(ConfigError::Malformed { key, value, accepted, .. }) => {
            files.malformed(key, value, accepted).to_string()
        }
        _ => format!("{error:#}"),
    }
}

#[cfg(test)]
mod tests {
    use hadoop_rpc::server::CallContext;
    use parking_lot::Mutex;

    use super::*;

    const MIN: &str = "hdds.scm.replication.datanode.replication.limit";
    const MAX: &str = "hdds.scm.replication.datanode.delete.container.limit";

    /// Two limits, of which the first must be less than the second.
    struct Limits(Mutex<(u32, u32)>);

    impl Reconfigurable for Limits {
        const NAME: &'static str = "SCM";
        const PROPERTIES: &'static [Property] = &[Property::positive(MIN), Property::any(MAX)];
        type Values = (u32, u32);

        async fn allows(&self, _: &CallContext) -> bool {
            true
        }

        fn read(&self, conf: &Configuration) -> anyhow::Result<Self::Values> {
            let (min, max) = (conf.integer(MIN, 20)?, conf.integer(MAX, 40)?);
            anyhow::ensure!(min < max, "{min} must be less than {max}");
            Ok((min, max))
        }

        fn apply(&self, values: Self::Values, _: &Configuration) {
            *self.0.lock() = values;
        }
    }

    fn files(pairs: &[(&str, &str)]) -> Configuration {
        let texts: Vec<_> = pairs.iter().map(|(key, value)| format!("{key}={value}")).collect();
        Configuration::from_overrides(&texts).unwrap()
    }

    #[test]
    fn a_rejected_value_is_reported_and_changes_nothing_while_the_others_change() {
        for bad in ["many", "0", "-1", "70", &format!("${{{MIN}}}")] {
            let (daemon, mut current) = (Limits(Mutex::new((20, 40))), Configuration::default());
            let files = files(&[(MIN, bad), (MAX, "50")]);
            let changes = run(&daemon, &mut current, &files);
            assert_eq!(*daemon.0.lock(), (20, 50), "{bad}");
            assert_eq!((&*changes[0].old_value, changes[0].new_value()), ("20", bad));
            assert!(changes[0].error_message.is_some() && changes[1].error_message.is_none());
            assert!(!changes[0].error_message().contains("built-in"), "{changes:?}");
            assert_eq!(run(&daemon, &mut current, &files), changes[..1], "it is reported again");
        }
    }

    #[test]
    fn values_that_are_only_valid_together_change_together_and_removed_ones_get_their_default() {
        let (daemon, mut current) = (Limits(Mutex::new((20, 40))), Configuration::default());
        for (pairs, values) in
            [(&[(MIN, "100"), (MAX, "200")][..], (100, 200)), (&[][..], (20, 40))]
        {
            let changes = run(&daemon, &mut current, &files(pairs));
            assert!(changes.iter().all(|change| change.error_message.is_none()), "{changes:?}");
            assert_eq!((changes.len(), *daemon.0.lock()), (2, values));
        }
        assert_eq!(run(&daemon, &mut current, &files(&[(MIN, "20")])), []);
    }

    #[test]
    fn other_changed_keys_need_a_restart() {
        let started = files(&[("removed", "1"), ("same", "1")]);
        let new = files(&[("added", "1"), ("same", "1"), (MIN, "5")]);
        assert_eq!(needing_restart::<Limits>(&started, &new), ["added", "removed"].into());
    }
}
