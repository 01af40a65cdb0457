//! A report as text: one line for each finding, then a summary.

use std::fmt::{self, Display, Formatter, Write};

use om_proto::fsck::ReferrerKind;

use crate::cluster::Datanode;
use crate::report::{BlockFinding, KeyFinding, Outcome, Report, Summary, Unreferenced};
use crate::verdict::{Fault, Status};

/// Text with the name of a key, which must neither forge a line nor control the terminal.
struct Escaped<'a>(&'a str);

impl Display for Escaped<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.0.chars().try_for_each(|character| match character.is_control() {
            true => write!(f, "{}", character.escape_default()),
            false => f.write_char(character),
        })
    }
}

impl Display for Report {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for key in &self.keys {
            write!(f, "{key}")?;
        }
        for found in &self.inconsistencies {
            writeln!(f, "{} {}: {}", found.kind, Escaped(&found.path), Escaped(&found.detail))?;
            writeln!(f, "  repair: {}", Escaped(&found.repair))?;
        }
        for block in &self.unreferenced_blocks {
            writeln!(f, "{block}")?;
        }
        for node in &self.unreachable_datanodes {
            writeln!(f, "UNREACHABLE datanode {}: {}", node.datanode, node.error)?;
        }
        for problem in &self.problems {
            writeln!(f, "INCOMPLETE {problem}")?;
        }
        for note in &self.notes {
            writeln!(f, "NOTE {note}")?;
        }
        write!(f, "{}", self.summary)?;
        let status = match self.status {
            Outcome::Healthy => "HEALTHY",
            Outcome::Degraded => "DEGRADED",
            Outcome::Incomplete => "INCOMPLETE",
            Outcome::Missing => "MISSING",
        };
        writeln!(f, "{:<26}{status}", "Status:")
    }
}

impl Display for Summary {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let mut line = |name: &str, value: &dyn Display| writeln!(f, "{name:<26}{value}");
        line("Keys:", &self.keys)?;
        line("Blocks:", &format_args!("{} ({} bytes)", self.blocks, self.bytes))?;
        line("Containers:", &self.containers)?;
        line("Keys with missing data:", &self.missing_keys)?;
        line("Unverified keys:", &self.unverified_keys)?;
        line("Under-replicated keys:", &self.under_replicated_keys)?;
        if self.inconsistencies > 0 {
            line("Inconsistencies:", &self.inconsistencies)?;
        }
        if !self.unreferenced_checked {
            return line("Unreferenced blocks:", &"not checked");
        }
        let (blocks, bytes) = (self.unreferenced_blocks, self.unreferenced_bytes);
        line("Unreferenced blocks:", &format_args!("{blocks} ({bytes} bytes)"))?;
        line("Reclaimed blocks:", &self.reclaimed_blocks)?;
        line("Blocks pending deletion:", &self.pending_deletion_blocks)
    }
}

impl Display for KeyFinding {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self.status {
            Status::UnderReplicated => "UNDER_REPLICATED ",
            Status::Unverified => "UNVERIFIED ",
            Status::Missing => "MISSING ",
        })?;
        Escaped(&self.path).fmt(f)?;
        match self.kind {
            ReferrerKind::Version => writeln!(f, " (version {})", self.detail)?,
            ReferrerKind::Part => writeln!(f, " (upload and part {})", self.detail)?,
            _ => writeln!(f)?,
        }
        self.blocks.iter().try_for_each(|block| writeln!(f, "  {block}"))
    }
}

impl Display for BlockFinding {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "container {} block {}: ", self.container_id, self.local_id)?;
        let (healthy, required) = (self.verdict.healthy_replicas, self.verdict.required_replicas);
        if required == 0 {
            return f.write_str("SCM does not know the container");
        }
        write!(f, "{healthy} of {required} replicas healthy")?;
        let mut faults = self.verdict.faults.iter();
        faults.try_for_each(|one| write!(f, "; {}: {}", one.datanode.address, one.fault))
    }
}

impl Display for Unreferenced {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let word = if self.reclaimed { "RECLAIMED" } else { "UNREFERENCED" };
        let Self { container_id, local_id, length, .. } = self;
        write!(f, "{word} container {container_id} block {local_id}: {length} bytes, ")?;
        match self.age_seconds {
            Some(seconds) => write!(f, "at least {seconds} s old"),
            None => f.write_str("age unknown"),
        }
    }
}

impl Display for Datanode {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.address, self.uuid)
    }
}

impl Display for Fault {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::DatanodeUnreachable => "datanode unreachable",
            Self::DatanodeFailed => "failed to list the replica",
            Self::DatanodeDecommissioned => "datanode decommissioned",
            Self::ContainerAbsent => "container absent",
            Self::ReplicaUnhealthy => "replica unhealthy",
            Self::BlockAbsent => "block absent",
            Self::BlockShort => "block too short",
            Self::BlockStale => "block's BCSID too low",
            Self::DataFileShort => "data file absent or too short",
            Self::PendingDeletion => "block pending deletion",
        })
    }
}
