//! `ozone debug replicas`: asks each datanode of a key's blocks, not only the first that answers.

mod checks;
mod chunk_info;
mod cluster;
mod verify;

use clap::Subcommand;
use ozone_cli::{Failure, Session};

/// The subcommands of `ozone debug replicas`.
#[derive(Subcommand, Debug)]
pub enum ReplicasCommand {
    /// Verify the replicas of a key, or of all keys of a bucket, a volume or the cluster
    Verify(verify::VerifyArgs),
    /// Print the chunks and files of a key on each datanode
    ChunkInfo {
        /// The key: /volume/bucket/key, or an o3:// URI
        #[arg(value_name = "value")]
        uri: String,
    },
}

pub(crate) fn run(session: &Session, command: &ReplicasCommand) -> Result<(), Failure> {
    match command {
        ReplicasCommand::Verify(args) => verify::run(session, args),
        ReplicasCommand::ChunkInfo { uri } => chunk_info::run(session, uri),
    }
}
