//! `-createSnapshot`, `-deleteSnapshot` and `-renameSnapshot`. Any directory stands for its whole bucket.

use om_proto::snapshot::DIRECTORY;
use ozone_client::fs::{FsError, ResolvedPath};

use super::command_error::CommandError;
use super::shell::{Item, Shell};
use super::walk::{Command, Outcome};

/// Which of the three commands.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SnapshotVerb {
    Create,
    Delete,
    Rename,
}

/// A command about the snapshots of a bucket.
pub struct Snapshot {
    verb: SnapshotVerb,
    /// The arguments after the directory.
    names: Vec<String>,
}

impl Snapshot {
    pub const fn new(verb: SnapshotVerb) -> Self {
        Self { verb, names: Vec::new() }
    }
}

impl Command for Snapshot {
    fn options(&mut self, _shell: &mut Shell, arguments: &mut Vec<String>) -> Outcome {
        let fault = match (self.verb, arguments.len()) {
            (SnapshotVerb::Create, 1 | 2)
            | (SnapshotVerb::Delete, 2)
            | (SnapshotVerb::Rename, 3) => {
                self.names = arguments.split_off(1);
                return Ok(());
            }
            (SnapshotVerb::Create, 0) => "<snapshotDir> is missing.",
            (SnapshotVerb::Create, _) => "Too many arguments.",
            _ => "Incorrect number of arguments.",
        };
        Err(CommandError::Illegal(fault.to_owned()))
    }

    fn path(&mut self, shell: &mut Shell, item: &Item) -> Outcome {
        if !item.is_directory() {
            return Err(CommandError::is_not_directory(&item.text));
        }
        let Some((system, runtime)) = item.system.ozone().zip(item.system.runtime()) else {
            return Err(CommandError::Message(
                "the local file system does not support snapshots".to_owned(),
            ));
        };
        let ResolvedPath::Key { volume, bucket, prefix, .. } =
            system.resolve_path(&item.path.path)?
        else {
            return Err(CommandError::path(
                &item.text,
                "Not a bucket; only buckets have snapshots",
            ));
        };
        let (client, path) = (system.client(), &item.path);
        let line = runtime.block_on(async {
            Ok::<_, FsError>(match (self.verb, &self.names[..]) {
                (SnapshotVerb::Delete, [name]) => {
                    client.delete_snapshot(&volume, &bucket, name).await?;
                    format!("Deleted snapshot {name} under {path}")
                }
                (SnapshotVerb::Rename, [old, new]) => {
                    client.rename_snapshot(&volume, &bucket, old, new).await?;
                    format!("Renamed snapshot {old} to {new} under {path}")
                }
                (_, name) => {
                    let created = client
                        .create_snapshot(&volume, &bucket, name.first().map(String::as_str))
                        .await?;
                    format!(
                        "Created snapshot {}",
                        path.with_path(&format!("{prefix}/{DIRECTORY}/{}", created.name))
                    )
                }
            })
        })?;
        shell.line(&line)
    }
}
