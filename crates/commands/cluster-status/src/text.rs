//! A report on one screen.

use std::collections::BTreeMap;
use std::fmt::{self, Display, Formatter};

use indicatif::HumanBytes;

use crate::{Member, Recovery, ReleaseInUse, Report, Storage};

/// JSON has all of them.
const PROBLEMS_MAX: usize = 10;
/// The daemons that are named for one release. JSON has all of them.
const NAMES_MAX: usize = 12;

impl Display for Report {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.problems.len() {
            0 => writeln!(f, "OK: no problems")?,
            count => writeln!(
                f,
                "{}: {count} problem{}",
                upper(self.status),
                if count == 1 { "" } else { "s" }
            )?,
        }
        for problem in self.problems.iter().take(PROBLEMS_MAX) {
            let since =
                problem.for_seconds.map(|it| format!(", for {}", duration(it))).unwrap_or_default();
            writeln!(
                f,
                "\n{} {}: {}{since}",
                upper(problem.severity),
                problem.subject,
                problem.message
            )?;
            writeln!(f, "  cluster: {}\n  do:      {}", problem.cluster_action, problem.advice)?;
        }
        if let more @ 1.. = self.problems.len().saturating_sub(PROBLEMS_MAX) {
            writeln!(f, "\n{more} more; --json lists all")?;
        }
        if let Some(first) = self.not_diagnosed.first() {
            writeln!(
                f,
                "\nNote: failed to get /health/diagnosis from {} of the daemons, such as {first}.\n\
                 Their disks and connections were not checked. Check that their HTTP ports are reachable\n\
                 and, with HTTPS, that their certificates are trusted and match their host names.",
                self.not_diagnosed.len()
            )?;
        }
        write!(f, "\nOzone Managers  {}", members(&self.members.ozone_managers))?;
        write!(f, "\nSCMs            {}", members(&self.members.scms))?;
        self.storage.iter().try_for_each(|storage| write!(f, "\n{storage}"))?;
        if let Some(archive) = &self.archive {
            let (lag, bytes) = (duration(archive.lag_seconds), HumanBytes(archive.bytes));
            let state = if archive.restorable { "lag" } else { "no complete checkpoint for" };
            write!(f, "\nArchive         {state} {lag}, {bytes} before replication")?;
            if archive.window_seconds > 0 {
                write!(f, ", window {}", duration(archive.window_seconds))?;
            }
        }
        write!(f, "\nRecovery        {}", self.recovery_points)?;
        let mut gateways = BTreeMap::<String, u64>::new();
        for gateway in &self.gateways {
            *gateways.entry(format!("{} {}", gateway.kind, upper(gateway.state))).or_default() += 1;
        }
        if !gateways.is_empty() {
            write!(f, "\nGateways        {}", counts(&gateways))?;
        }
        match &self.releases[..] {
            [ReleaseInUse { release: Some(release), .. }] => {
                write!(f, "\nRelease         {release}")
            }
            [_] => Ok(()),
            several => several.iter().try_for_each(|it| write!(f, "\nRelease         {it}")),
        }
    }
}

impl Display for ReleaseInUse {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let release = self.release.as_ref().map_or("not reported".to_owned(), ToString::to_string);
        let (named, others) = self.daemons.split_at(self.daemons.len().min(NAMES_MAX));
        write!(f, "{release}: {}", named.join(", "))?;
        if others.is_empty() { Ok(()) } else { write!(f, " and {} more", others.len()) }
    }
}

impl Display for Storage {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let mut states = BTreeMap::<&str, u64>::new();
        for node in &self.datanodes {
            let is_in_service = node.operational_state == "IN_SERVICE";
            let health = if node.is_silent && node.health == "HEALTHY" {
                "not responding"
            } else {
                node.health
            };
            *states
                .entry(if is_in_service { health } else { node.operational_state })
                .or_default() += 1;
        }
        writeln!(f, "Datanodes       {}", counts(&states))?;
        let [used, remaining, capacity] =
            [self.used_bytes, self.remaining_bytes, self.capacity_bytes].map(HumanBytes);
        writeln!(f, "Space           {used} used, {remaining} free of {capacity}")?;
        let pipelines = self
            .open_pipelines
            .iter()
            .map(|(nodes, count)| (format!("open with factor {nodes}"), *count));
        writeln!(f, "Pipelines       {}", counts(&pipelines.collect()))?;
        write!(f, "Containers      {}", counts(&self.containers))?;
        self.recovery.iter().try_for_each(|recovery| write!(f, "\nBackup          {recovery}"))
    }
}

impl Display for Recovery {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.newest_backup_age_seconds {
            Some(seconds) => write!(f, "{} ago", duration(seconds))?,
            None => write!(f, "none")?,
        }
        if self.newest_backup_may_lack_data {
            write!(
                f,
                ", not protected: it lacks the data of keys that were deleted or overwritten since"
            )?;
        }
        match (self.protected_backups, HumanBytes(self.protected_bytes)) {
            (0, HumanBytes(0)) => Ok(()),
            (0, bytes) => write!(f, "; the archive's window keeps {bytes} of deleted data"),
            (count, bytes) => write!(f, "; {count} protected, keeping {bytes} of deleted data"),
        }
    }
}

fn upper(name: impl fmt::Debug) -> String {
    format!("{name:?}").to_uppercase()
}

fn members(members: &[Member]) -> String {
    let each: Vec<String> =
        members.iter().map(|it| format!("{} {}", it.id, upper(it.role))).collect();
    each.join(", ")
}

fn counts(counts: &BTreeMap<impl Display, u64>) -> String {
    let each: Vec<String> = counts.iter().map(|(name, count)| format!("{count} {name}")).collect();
    if each.is_empty() { "none".to_owned() } else { each.join(", ") }
}

fn duration(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", seconds / 60),
        _ => format!("{} h", seconds / 3_600),
    }
}
