//! Problems that daemons report themselves: with their disks, their network, their clock and their background work.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use ozone_http::diagnosis::{Finding, Kind};

use super::{Problem, Severity, datanode_subject, member_subject, problem};
use crate::findings::Findings;
use crate::{Datanode, Members, Role};

/// The largest clock skew that is not reported. It is well above the error of the measurement, which is the time of one response.
const CLOCK_SKEW_SECONDS_MAX: u64 = 10;
/// How long a disk must be slow to be reported. A burst of writes can slow a healthy disk for a shorter time.
const SLOW_DISK_SECONDS_MIN: u64 = 15;

struct Daemon<'a> {
    subject: String,
    /// The names by which the findings of other daemons refer to this one.
    peer_names: &'a [String],
    findings: &'a Findings,
    /// Whether a full disk of this daemon is already reported as a problem.
    is_known_full: bool,
    /// Whether the daemon is the leader of the OMs or of the SCMs.
    is_leader: bool,
}

/// The daemons that are running and in service.
#[derive(Default)]
pub(crate) struct Daemons<'a>(Vec<Daemon<'a>>);

impl<'a> Daemons<'a> {
    pub fn new(members: &'a Members, datanodes: &'a [Datanode]) -> Self {
        let mut all = Vec::new();
        for (title, members) in [("Ozone Manager", &members.ozone_managers), ("SCM", &members.scms)]
        {
            all.extend(members.iter().filter(|it| it.role != Role::Down).map(|member| Daemon {
                subject: member_subject(title, member),
                peer_names: &member.peer_names,
                findings: &member.findings,
                is_known_full: false,
                is_leader: member.role == Role::Leader,
            }));
        }
        let datanodes = datanodes.iter().filter(|it| it.is_running() && !it.is_out_of_service());
        all.extend(datanodes.map(|node| Daemon {
            subject: datanode_subject(&node.host, &node.id),
            peer_names: std::slice::from_ref(&node.id),
            findings: &node.findings,
            is_known_full: !node.full_volumes.is_empty(),
            is_leader: false,
        }));
        Self(all)
    }

    pub fn problems(&self) -> Vec<Problem> {
        let disks = self.0.iter().flat_map(of_disks);
        let network = self.of_network();
        let work =
            self.0.iter().flat_map(|it| of_conversions(it).into_iter().chain(of_schedules(it)));
        let identities = self.0.iter().flat_map(|it| [of_identity(it), of_ranger(it)].concat());
        identities.chain(disks).chain(network).chain(self.of_clocks()).chain(work).collect()
    }

    pub fn not_diagnosed(&self) -> Vec<String> {
        let silent = self.0.iter().filter(|it| !it.findings.is_diagnosed);
        silent.map(|it| it.subject.clone()).collect()
    }

    /// Returns the longest time for which any daemon has failed to reach the daemon with these names.
    pub fn seconds_unreachable(&self, names: &[String]) -> Option<u64> {
        self.0.iter().filter_map(|daemon| daemon.seconds_without(names)).max()
    }

    fn of_network(&self) -> Vec<Problem> {
        // For each name, the positions of the daemons that cannot reach it.
        let mut reporters = BTreeMap::<&str, Vec<usize>>::new();
        for (at, daemon) in self.0.iter().enumerate() {
            for finding in daemon.findings.of(Kind::Unreachable) {
                reporters.entry(&finding.object).or_default().push(at);
            }
        }
        let of_daemon = |daemon: &Daemon<'_>| {
            let others = daemon.peer_names.iter().filter_map(|name| reporters.get(name.as_str()));
            let others: BTreeSet<usize> = others.flatten().copied().collect();
            let first = &self.0[*others.first()?].subject;
            let message = match others.len() - 1 {
                0 => format!("not reachable from {first}"),
                more => format!("not reachable from {first} and {more} more"),
            };
            let advice = match daemon.findings.of(Kind::VolumeFailed).next() {
                Some(_) => {
                    "this ends once the pipelines on its failed volume are closed; if not, check the network and firewall between them"
                }
                None => "check that it is running, and the network and firewall between them",
            };
            let seconds =
                others.iter().filter_map(|at| self.0[*at].seconds_without(daemon.peer_names));
            // The leading Ozone Manager gets all blocks from the leading SCM.
            let (severity, action) =
                match daemon.is_leader && others.iter().any(|at| self.0[*at].is_leader) {
                    true => (Severity::Critical, "writes that need a new block wait"),
                    false => (Severity::Warning, "the connection is retried"),
                };
            Some(
                problem(severity, &daemon.subject, &message, action, advice).lasting(seconds.max()),
            )
        };
        // A stalled datanode rejects the requests of its peers, which is no network problem.
        self.0.iter().filter(|it| it.seconds_stalled().is_none()).filter_map(of_daemon).collect()
    }

    /// Compares each clock with the median. This machine's clock only breaks a tie.
    fn of_clocks(&self) -> Vec<Problem> {
        let mut clocks: Vec<i64> =
            self.0.iter().filter_map(|it| it.findings.clock_ahead_seconds).collect();
        if clocks.len().is_multiple_of(2) {
            clocks.push(0);
        }
        clocks.sort_unstable();
        let median = clocks[clocks.len() / 2];
        let skewed = self.0.iter().filter_map(|daemon| {
            let clock = daemon.findings.clock_ahead_seconds?;
            let skew = Some(clock.abs_diff(median)).filter(|it| *it > CLOCK_SKEW_SECONDS_MAX)?;
            let direction = if clock > median { "ahead of" } else { "behind" };
            let found = daemon.warning(
                &format!("clock skew: {skew} s {direction} the other daemons"),
                "data expire by the time of the majority; that machine may reject tokens, signatures and commands",
                "synchronize the clock of that machine with NTP",
            );
            Some(found.lasting(daemon.findings.diagnosis.seconds_since_clock_jump))
        });
        skewed.chain(self.0.iter().flat_map(of_time)).collect()
    }
}

impl Daemon<'_> {
    fn warning(&self, message: &str, action: &str, advice: &str) -> Problem {
        problem(Severity::Warning, &self.subject, message, action, advice)
    }

    fn seconds_stalled(&self) -> Option<u64> {
        self.findings.of(Kind::PipelineStalled).map(|it| it.for_seconds).max()
    }

    fn seconds_without(&self, names: &[String]) -> Option<u64> {
        names.iter().filter_map(|name| self.findings.seconds(Kind::Unreachable, name)).max()
    }

    /// Returns the findings of one kind about directories, without those whose directory is below another one with the same finding.
    fn directories(&self, kind: Kind) -> Vec<&Finding> {
        let is_nested = |inner: &Finding| {
            let parent = Path::new(&inner.object).parent();
            self.findings
                .of(kind)
                .any(|outer| parent.is_some_and(|it| it.starts_with(&outer.object)))
        };
        self.findings.of(kind).filter(|finding| !is_nested(finding)).collect()
    }
}

fn of_disks(daemon: &Daemon<'_>) -> Vec<Problem> {
    // A leader transfers its leadership within seconds if it can. Until it has, writes wait for its disk.
    let severity = if daemon.is_leader { Severity::Critical } else { Severity::Warning };
    let errors = daemon.directories(Kind::DiskError).into_iter().map(|finding| {
        let found = problem(
            severity,
            &daemon.subject,
            &format!("failed to write to {}: {}", finding.object, finding.error),
            "if the error lasts, the daemon stops using the disk, or exits",
            "check the mount and `dmesg`; repair or replace the disk, and restart the daemon",
        );
        found.lasting(Some(finding.for_seconds))
    });
    let full = daemon.directories(Kind::DiskFull).into_iter().filter(|_| !daemon.is_known_full);
    let full =
        full.map(|it| super::disk_full(&daemon.subject, &it.object).lasting(Some(it.for_seconds)));
    let inodes = daemon.directories(Kind::NoInodes).into_iter().map(|finding| {
        let found = daemon.warning(
            &format!("the file system of {} is nearly out of inodes", finding.object),
            "a datanode stores no new blocks there; another daemon stops serving when a write fails",
            "delete keys or other files there, or add a disk; `df -i` shows the inodes",
        );
        found.lasting(Some(finding.for_seconds))
    });
    let deletions = daemon.findings.of(Kind::DeletionFailing).map(|finding| {
        let found = daemon.warning(
            &format!("failed to delete blocks on {}: {}", finding.object, finding.error),
            "it is retried; until it succeeds, deleted keys keep their space",
            "remove the cause; on a full disk, delete other files or enlarge the file system",
        );
        found.lasting(Some(finding.for_seconds))
    });
    let stall = daemon.seconds_stalled().map(|seconds| {
        let found = daemon.warning(
            "a disk completes no writes",
            "its pipelines continue without it if they have a quorum",
            "check the mounts and `dmesg`; repair or replace the disk",
        );
        found.lasting(Some(seconds))
    });
    let slow = daemon.directories(Kind::DiskSlow).into_iter();
    let slow = slow.filter(|it| it.for_seconds >= SLOW_DISK_SECONDS_MIN).map(|finding| {
        let found = daemon.warning(
            &format!("slow disk: syncs in {} take {} or more", finding.object, finding.error),
            "it stays in use, and writes may wait for it",
            "check `iostat -x` and `dmesg`; take load off the disk, or stop the daemon and replace it",
        );
        found.lasting(Some(finding.for_seconds))
    });
    errors.chain(stall).chain(slow).chain(full).chain(inodes).chain(deletions).collect()
}

fn of_identity(daemon: &Daemon<'_>) -> Vec<Problem> {
    let certificates = daemon.findings.of(Kind::CertificateInvalid).map(|finding| {
        let action =
            "its TLS connections fail; a datanode or Ozone Manager requests a new certificate";
        let advice = "check the clocks of this machine and of SCM, then the daemon's log";
        problem(Severity::Critical, &daemon.subject, &finding.error, action, advice)
            .lasting(Some(finding.for_seconds))
    });
    let scms = daemon.findings.of(Kind::OtherCluster).map(|finding| {
        let action = "it skips that SCM; without one of its own cluster, reads and writes fail";
        let advice = "correct the address in its configuration or in DNS";
        problem(Severity::Critical, &daemon.subject, &finding.error, action, advice)
            .lasting(Some(finding.for_seconds))
    });
    certificates.chain(scms).collect()
}

fn of_ranger(daemon: &Daemon<'_>) -> Vec<Problem> {
    let admin = "check Ranger Admin, and `ranger.plugin.ozone.policy.rest.url` and `service.name` in ranger-ozone-security.xml";
    let describe = |finding: &Finding| {
        let (severity, what, action, advice) = match finding.kind {
            Kind::RangerMissing => (
                if daemon.is_leader { Severity::Critical } else { Severity::Warning },
                format!("no Ranger policies: {}", finding.error),
                "as the leader, it denies all requests but those of Ranger's superusers",
                admin,
            ),
            Kind::RangerIncomplete => (
                if daemon.is_leader { Severity::Critical } else { Severity::Warning },
                format!("no Ranger {}: {}", finding.object, finding.error),
                "as the leader, it applies each deny that depends on them to everybody",
                "add the OM's user to `policy.download.auth.users` and `tag.download.auth.users` of the service in Ranger Admin",
            ),
            Kind::RangerOutdated => (
                Severity::Warning,
                finding.error.clone(),
                "what it downloaded last stays in force",
                admin,
            ),
            Kind::RangerUncached => (
                Severity::Warning,
                finding.error.clone(),
                "after a restart it has no current policies until Ranger Admin responds",
                "make `ranger.plugin.ozone.policy.cache.dir` writable",
            ),
            Kind::RangerUnsupported => (
                Severity::Warning,
                format!("in Ranger, {}, which is not supported", finding.object),
                "it grants nothing, and a deny that depends on it applies",
                "change it in Ranger Admin; `ozone check-migration` lists all such cases",
            ),
            _ if finding.error.is_empty() => (
                Severity::Warning,
                format!("no Ranger audit records are sent to {}", finding.object),
                "only Solr, a file and the log get them",
                "change the destinations in ranger-ozone-audit.xml",
            ),
            _ => (
                Severity::Warning,
                format!(
                    "failed to write Ranger audit records to {}: {}",
                    finding.object, finding.error
                ),
                "requests are served; records for Solr are spooled while there is space",
                "repair that destination",
            ),
        };
        problem(severity, &daemon.subject, &what, action, advice).lasting(Some(finding.for_seconds))
    };
    let kinds = [
        Kind::RangerMissing,
        Kind::RangerIncomplete,
        Kind::RangerOutdated,
        Kind::RangerUncached,
        Kind::RangerUnsupported,
        Kind::RangerAudit,
    ];
    kinds.into_iter().flat_map(|kind| daemon.findings.of(kind)).map(describe).collect()
}

fn of_time(daemon: &Daemon<'_>) -> Vec<Problem> {
    let problem = |finding: &Finding| {
        let found = daemon.warning(
            &format!("expiry is suspended: {}", finding.error),
            "requests are served; lifecycle rules and snapshot schedules wait, and nothing is unlocked or freed early",
            "correct the clock; if it is right, run `ozone admin clock accept`",
        );
        found.lasting(Some(finding.for_seconds))
    };
    daemon.findings.of(Kind::TimeInDoubt).map(problem).collect()
}

fn of_conversions(daemon: &Daemon<'_>) -> Vec<Problem> {
    let problem = |finding: &Finding| {
        let found = daemon.warning(
            &format!("the conversion of {} is waiting: {}", finding.object, finding.error),
            "it is retried, and the keys keep their replication meanwhile",
            &format!(
                "add or start datanodes; `ozone sh bucket convert {} --cancel` stops a job",
                finding.object
            ),
        );
        found.lasting(Some(finding.for_seconds))
    };
    daemon.findings.of(Kind::ConversionWaiting).map(problem).collect()
}

fn of_schedules(daemon: &Daemon<'_>) -> Vec<Problem> {
    let problem = |finding: &Finding| {
        let found = daemon.warning(
            &format!("the snapshot schedule of {} is overdue: {}", finding.object, finding.error),
            "it is retried, and the existing snapshots stay meanwhile",
            &format!(
                "remove the cause, or change the schedule with `ozone sh snapshot schedule {}`",
                finding.object
            ),
        );
        found.lasting(Some(finding.for_seconds))
    };
    daemon.findings.of(Kind::ScheduleOverdue).map(problem).collect()
}
