//! The command line of `ozone repair restore`. Each form of earlier releases becomes a [`Request`] with a fixed source.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use om::recovery::ArchiveQuery;
use ozone_cli::time;

/// The commands that restore a daemon. Each keeps the files that it replaces, as `NAME.before-TIME`.
#[derive(Subcommand, Debug)]
pub enum Command {
    /// Bring back this machine's stopped OM and SCM from the newest state that is left, and print the next steps
    Restore(RestoreArgs),
    /// Earlier form of `restore`, which takes this member's own state
    Recover(Target),
    /// Earlier form of `restore`, which takes the leader's state
    Reset(Target),
    /// Earlier form of `restore`, which takes the datanodes' state for empty members
    Rebuild(Options),
}

/// `ozone repair restore`.
#[derive(Args, Debug)]
pub struct RestoreArgs {
    #[command(flatten)]
    options: Options,
    /// Take the backup in this directory, or the newest one in its subdirectories
    #[arg(long, value_name = "DIR", conflicts_with_all = ["epoch", "stream"])]
    from: Option<PathBuf>,
    /// Take the state with this number in the Ozone Manager's list of states, or in SCM's list if only --scm is given
    #[arg(long, value_name = "N", conflicts_with_all = ["epoch", "directory", "from_datanodes"])]
    state: Option<usize>,
    /// Restore a read-only Ozone Manager that changes nothing in SCM, to look at that state beside the running service
    #[arg(long, conflicts_with = "scm")]
    inspect: bool,
    /// Only list the states and print the steps
    #[arg(long = "dry-run")]
    dry_run: bool,
    /// Run as root although the metadata directory belongs to another user; use this if the daemon runs as root too
    #[arg(long, hide_short_help = true)]
    as_root: bool,
    /// Earlier form of --from
    #[arg(value_name = "DIR", conflicts_with_all = ["at", "epoch", "stream", "service", "from"])]
    directory: Option<PathBuf>,
    /// Restore from the archive, even if this machine has a newer state
    #[arg(long, conflicts_with_all = ["directory", "from", "scm"], hide_short_help = true)]
    from_datanodes: bool,
}

/// What `restore` and `rebuild` have in common.
#[derive(Args, Debug, Default)]
pub struct Options {
    /// Restore the Ozone Manager (default: if it is configured on this machine and is stopped)
    #[arg(long)]
    pub om: bool,
    /// Restore SCM (default: if it is configured on this machine and is stopped)
    #[arg(long)]
    pub scm: bool,
    /// Restore the state at this time, such as "2027-01-31 14:05:00" (local time), 2027-01-31T13:05:00Z or "15m ago" (default: the last)
    #[arg(long, value_name = "TIME", value_parser = time::parse)]
    pub at: Option<u64>,
    /// Also bring back the access keys and permissions that were revoked after that state
    #[arg(long)]
    pub undo_revocations: bool,
    /// Do not ask for confirmation, and restore even if a newer state exists, or if later changes or the blocks of keys may be missing
    #[arg(long)]
    pub force: bool,
    /// The cluster id, which is the name of the directory hdds/CID-... on every data disk (default: the id on this machine's data disks)
    #[arg(long = "clusterid", visible_alias = "cluster-id", value_name = "ID")]
    pub cluster_id: Option<String>,
    /// How long to wait for the datanodes to register (default: up to 3m)
    #[arg(long, value_name = "DURATION", value_parser = time::duration)]
    pub wait: Option<Duration>,
    /// Restore the history with this epoch, as `ozone admin archive status` lists it; each restore begins a new epoch
    #[arg(long, value_name = "NUMBER", hide_short_help = true)]
    epoch: Option<u64>,
    /// Restore from the stream with this id, as `ozone admin archive status` lists it;
    /// a stream is the part of the archive that one OM has written without a gap
    #[arg(long, value_name = "ID", hide_short_help = true, value_parser = |text: &str| u64::from_str_radix(text, 16))]
    stream: Option<u64>,
    /// Restore the archive of this OM service (default: the configured one)
    #[arg(long, value_name = "ID", hide_short_help = true)]
    service: Option<String>,
}

/// The daemon of this machine that `recover` or `reset` acts on.
#[derive(Args, Debug)]
pub struct Target {
    /// The Ozone Manager of this machine
    #[arg(long, required_unless_present = "scm")]
    om: bool,
    /// The SCM of this machine
    #[arg(long)]
    scm: bool,
    /// Only print the steps
    #[arg(long = "dry-run")]
    dry_run: bool,
}

/// The form in which the command was given. All but `Restore` are from earlier releases.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Form {
    /// `restore`, which chooses the source itself.
    #[default]
    Restore,
    /// `restore DIR`.
    Backup,
    /// `restore --from-datanodes`.
    Archive,
    Rebuild,
    Recover,
    Reset,
}

#[derive(Debug, Default)]
pub struct Request {
    pub form: Form,
    pub options: Options,
    pub from: Option<PathBuf>,
    pub state: Option<usize>,
    pub inspect: bool,
    pub dry_run: bool,
    pub as_root: bool,
}

impl From<Command> for Request {
    fn from(command: Command) -> Self {
        let of_target = |form, Target { om, scm, dry_run }| Self {
            form,
            options: Options { om, scm, ..Options::default() },
            dry_run,
            ..Self::default()
        };
        match command {
            Command::Recover(target) => of_target(Form::Recover, target),
            Command::Reset(target) => of_target(Form::Reset, target),
            Command::Rebuild(options) => Self { form: Form::Rebuild, options, ..Self::default() },
            Command::Restore(RestoreArgs {
                mut options,
                from,
                state,
                inspect,
                dry_run,
                as_root,
                directory,
                from_datanodes,
            }) => {
                options.om |= inspect || from_datanodes;
                let form = match &directory {
                    Some(_) if options.om || options.scm => Form::Backup,
                    None if from_datanodes => Form::Archive,
                    _ => Form::Restore,
                };
                Self { form, options, from: from.or(directory), state, inspect, dry_run, as_root }
            }
        }
    }
}

impl Request {
    /// Whether neither `--om` nor `--scm` is given, so that the command finds out which daemons need a restore.
    pub fn is_automatic(&self) -> bool {
        !self.options.om && !self.options.scm
    }

    /// Whether the request names a particular state of the archive.
    pub fn selects_in_archive(&self) -> bool {
        let Options { at, epoch, stream, service, .. } = &self.options;
        self.from.is_none() && (at.or(*epoch).or(*stream).is_some() || service.is_some())
    }

    /// Whether the request names a state, instead of leaving the choice to the command.
    pub fn is_specific(&self) -> bool {
        self.selects_in_archive() || self.from.is_some() || self.state.is_some() || self.inspect
    }

    pub fn query(&self) -> ArchiveQuery {
        let (options, mut query) = (&self.options, ArchiveQuery::default());
        (query.at_ms, query.epoch, query.stream) =
            (options.at.filter(|_| self.from.is_none()), options.epoch, options.stream);
        (query.service, query.cluster_id) = (options.service.clone(), options.cluster_id.clone());
        (query.force, query.is_dry_run) = (options.force, self.dry_run);
        (query.accepts_any_service, query.holds_deletions) = (self.inspect, !self.inspect);
        query.describes_containers = !self.inspect && !self.dry_run;
        query
    }
}
