//! `ozone debug datanode container`: the replicas on this host's volumes (`ContainerCommands`).
//!
//! The container store is not opened, because that would recover, repair and lock what it finds.

mod export;
mod replica;
mod report;
mod volumes;

use std::path::PathBuf;

use clap::Subcommand;
use hdds_types::ContainerId;
use ozone_cli::output::stderr_line;
use ozone_cli::{Failure, GlobalArgs, json, output};
use ozone_config::Configuration;
use serde_json::Value;

use self::replica::Replica;
use self::volumes::Volumes;

/// The subcommands of `ozone debug datanode`.
#[derive(Subcommand, Debug)]
pub enum DatanodeCommand {
    /// Container replicas in the directories of hdds.datanode.dir
    #[command(subcommand)]
    Container(ContainerCommand),
}

/// The subcommands of `ozone debug datanode container`.
#[derive(Subcommand, Debug)]
pub enum ContainerCommand {
    /// Print all replicas
    List,
    /// Print one replica
    Info {
        /// Container ID
        #[arg(long, value_name = "containerId")]
        container: u64,
    },
    /// Compare the counters of all replicas with their block tables
    Inspect,
    /// Write closed replicas to container-ID.tar
    Export {
        /// ID of the first container
        #[arg(long, value_name = "containerId")]
        container: u64,
        /// The directory for the archives
        #[arg(long, default_value = "/tmp", value_name = "destination")]
        dest: PathBuf,
        /// Number of consecutive container IDs to export
        #[arg(long, default_value_t = 1, value_name = "containerCount")]
        count: u64,
    },
}

pub(crate) fn run(global: &GlobalArgs, command: &DatanodeCommand) -> Result<(), Failure> {
    let DatanodeCommand::Container(command) = command;
    let volumes = Volumes::find(&global.configuration()?)?;
    let print = |value: Value| output::line(&json::pretty(&value));
    match command {
        ContainerCommand::List => each(&volumes, None, |replica| print(report::info(replica)?)),
        ContainerCommand::Inspect => {
            each(&volumes, None, |replica| print(report::inspect(replica)?))
        }
        ContainerCommand::Info { container } => {
            each(&volumes, Some((*container, 1)), |replica| print(report::info(replica)?))
        }
        ContainerCommand::Export { container, dest, count } => {
            let mut last = None;
            each(&volumes, Some((*container, *count)), |replica| {
                let id = replica.descriptor.id;
                if last.replace(id) == Some(id) {
                    return Err(Failure::new(
                        "duplicate replica on this datanode; the first one was exported",
                    ));
                }
                let archive = export::export(replica, dest)?;
                output::line(&format!("Container {id} is exported to {}", archive.display()))
            })
        }
    }
}

/// Reports the number of packed blocks of each replica that has packs. Writes nothing and takes no lock.
///
/// # Errors
/// A volume or replica failed to be read; the others have been reported.
pub fn count_packed_blocks(
    conf: &Configuration,
    mut report: impl FnMut(ContainerId, u64),
) -> Result<(), Failure> {
    each(&Volumes::find(conf)?, None, |replica| {
        if replica.has_packs() && !replica.descriptor.is_leftover() {
            let mut blocks = 0;
            replica.each_packed(|_, _| {
                blocks += 1;
                Ok(())
            })?;
            report(replica.descriptor.id, blocks);
        }
        Ok(())
    })
}

/// Visits all replicas, or those of a first id and a count. One that fails does not hide the others.
fn each(
    volumes: &Volumes,
    ids: Option<(u64, u64)>,
    mut visit: impl FnMut(&Replica) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let is_wanted = |id: u64| {
        ids.is_none_or(|(first, count)| id.checked_sub(first).is_some_and(|at| at < count))
    };
    let (mut found, mut failures) = (false, volumes.failed);
    for container in volumes.containers.iter().filter(|container| is_wanted(container.id)) {
        found = true;
        match Replica::open(container).and_then(|replica| visit(&replica)) {
            Ok(()) => {}
            Err(Failure::BrokenPipe) => return Ok(()),
            // The running datanode has deleted the replica since it was listed.
            Err(_) if ids.is_none() && matches!(container.dir.try_exists(), Ok(false)) => {}
            Err(error) => {
                stderr_line!(
                    "Failed to read container {} at {}: {error}",
                    container.id,
                    container.dir.display()
                );
                failures += 1;
            }
        }
    }
    match ids {
        Some((first, _)) if !found => {
            Err(Failure::new(format!("Error: container {first} not found on this datanode")))
        }
        _ if failures > 0 => Err(Failure::Said),
        _ => Ok(()),
    }
}
