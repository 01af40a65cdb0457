//! The file in which a daemon keeps its reference time, so that a restart does not hide a jump of the clock.

use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::machine::{Local, Offset};
use crate::vote::{Basis, Estimate};

/// How often the file is rewritten while nothing changes. After a reboot, its age counts as downtime.
const AGE_MS_MAX: u64 = 600_000;

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Record {
    machine: String,
    uptime_ms: u64,
    time_ms: u64,
    basis: Basis,
    #[serde(default)]
    has_peers: bool,
}

impl Record {
    pub fn new(estimate: &Estimate, machine: &str, uptime_ms: u64) -> Self {
        let (time_ms, basis) = (estimate.reference.at(uptime_ms), estimate.basis);
        Self {
            machine: machine.to_owned(),
            uptime_ms,
            time_ms,
            basis,
            has_peers: estimate.has_peers,
        }
    }

    fn reference(&self) -> Offset {
        Offset::new(self.time_ms, self.uptime_ms)
    }

    /// The estimate with which a daemon starts.
    pub fn resume(&self, machine: &str, local: Local) -> Estimate {
        let is_same_boot =
            self.machine == machine && !machine.is_empty() && self.uptime_ms <= local.uptime_ms;
        let mut estimate = if is_same_boot {
            Estimate::new(self.reference(), self.basis, local)
        } else {
            Estimate::new(Offset::new(self.time_ms, local.uptime_ms), Basis::Rebooted, local)
        };
        estimate.has_peers = self.has_peers;
        estimate
    }

    /// Whether this record is worth writing over one that the same process has written.
    pub fn supersedes(&self, old: &Self) -> bool {
        (self.basis, self.has_peers) != (old.basis, old.has_peers)
            || !self.reference().agrees(old.reference())
            || self.uptime_ms.saturating_sub(old.uptime_ms) >= AGE_MS_MAX
    }

    pub fn read(path: &Path) -> io::Result<Option<Self>> {
        match std::fs::read(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            bytes => Ok(Some(serde_json::from_slice(&bytes?)?)),
        }
    }

    pub fn write(&self, path: &Path) -> io::Result<()> {
        ozone_daemon::durable::replace(path, &serde_json::to_vec(self)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vote::Outcome;

    const DAY: u64 = 86_400_000;

    fn local(day: u64, days_up: u64) -> Local {
        Local { uptime_ms: days_up * DAY, wall: Offset::new(day * DAY, days_up * DAY) }
    }

    #[test]
    fn the_uptime_tells_a_stopped_daemon_from_a_jump_until_the_machine_reboots() {
        let directory = tempfile::tempdir().unwrap();
        let (path, then) = (directory.path().join("om-clock"), local(1000, 1));
        assert!(Record::read(&path).unwrap().is_none());
        let estimate = Estimate::new(then.wall, Basis::Local, then);
        Record::new(&estimate, "first", then.uptime_ms).write(&path).unwrap();
        let record = Record::read(&path).unwrap().unwrap();

        assert_eq!(record.resume("first", local(1100, 101)).outcome, Outcome::Agreed);
        assert_eq!(record.resume("first", local(1007, 1)).outcome, Outcome::Jumped);
        assert_eq!(record.resume("second", local(1007, 1)).outcome, Outcome::Probation);
        assert_eq!(record.resume("second", local(1365, 1)).outcome, Outcome::Jumped);
        assert_eq!(record.resume("second", local(993, 1)).outcome, Outcome::Jumped);
    }
}
