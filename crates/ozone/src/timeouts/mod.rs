//! Which timeout must exceed which (`docs/reference/timeouts.md`), and the warnings for settings that break that order.

mod table;
#[cfg(test)]
mod tests;

use std::time::Duration;

use ozone_config::{Configuration, Unit, parse_duration};

/// A timeout, which is either a setting or a constant in the code.
#[derive(Clone, Copy)]
struct Timeout {
    /// The key of a setting, or `FILE#NAME` of a constant.
    name: &'static str,
    default: &'static str,
    /// The unit of a setting's value without a suffix; `None` for a constant.
    unit: Option<Unit>,
}

/// A timeout that must exceed the sum of others.
struct Ordering {
    longer: Timeout,
    shorter: &'static [Timeout],
    otherwise: &'static str,
}

impl Timeout {
    const fn setting(key: &'static str, default: &'static str, unit: Unit) -> Self {
        Self { name: key, default, unit: Some(unit) }
    }

    const fn constant(source: &'static str, value: &'static str) -> Self {
        Self { name: source, default: value, unit: None }
    }

    const fn exceeds(self, shorter: &'static [Self], otherwise: &'static str) -> Ordering {
        Ordering { longer: self, shorter, otherwise }
    }

    /// Returns `None` for a malformed value, which the daemon that uses it rejects.
    fn value(self, conf: &Configuration) -> Option<Duration> {
        let default = parse_duration(self.default, Unit::Milliseconds)?;
        self.unit.map_or(Some(default), |unit| conf.duration(self.name, default, unit).ok())
    }

    fn is_unlimited(self, value: Duration) -> bool {
        value.is_zero() && table::UNLIMITED_AT_ZERO.iter().any(|it| it.name == self.name)
    }

    fn describe(self, value: Duration) -> String {
        match self.unit {
            Some(_) => format!("{} ({value:?})", self.name),
            None => format!("{value:?}"),
        }
    }
}

impl Ordering {
    fn warning(&self, conf: &Configuration) -> Option<String> {
        let (mut sum, mut terms) = (Duration::ZERO, Vec::new());
        for timeout in self.shorter {
            let value = timeout.value(conf)?;
            sum = sum.saturating_add(value);
            terms.push(timeout.describe(value));
        }
        let longer = self
            .longer
            .value(conf)
            .filter(|value| *value <= sum && !self.longer.is_unlimited(*value))?;
        Some(format!(
            "{} should exceed {}. {} See docs/reference/timeouts.md",
            self.longer.describe(longer),
            terms.join(" plus "),
            self.otherwise
        ))
    }
}

fn warnings(conf: &Configuration) -> Vec<String> {
    table::ORDERINGS.iter().filter_map(|ordering| ordering.warning(conf)).collect()
}

/// Logs a warning for each ordering that the settings break.
pub(crate) fn report(conf: &Configuration) {
    for warning in warnings(conf) {
        tracing::warn!("{warning}");
    }
}
