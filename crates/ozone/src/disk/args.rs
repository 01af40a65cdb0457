//! The command line of `ozone disk`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

pub const DISK: &str = "/VOLUME/BUCKET/NAME";
const DISK_OR_SNAPSHOT: &str = "/VOLUME/BUCKET/NAME[@SNAPSHOT]";
pub const SNAPSHOT: &str = "/VOLUME/BUCKET/NAME@SNAPSHOT";
pub const EXPORT: &str = "/VOLUME/BUCKET/NAME:TOKEN";

/// Options of `ozone disk`.
#[derive(Args, Debug)]
pub struct DiskArgs {
    #[command(subcommand)]
    pub(super) command: DiskCommand,
}

#[derive(Subcommand, Debug)]
pub enum DiskCommand {
    /// Create an empty disk. It takes space only for what is written to it
    Create {
        #[arg(value_name = DISK)]
        disk: String,
        /// The size of the disk, such as 10GB; units are binary
        #[arg(long, value_parser = size)]
        size: u64,
    },
    /// Describe the disks of a bucket
    #[command(visible_alias = "ls")]
    List {
        #[arg(value_name = "/VOLUME/BUCKET")]
        bucket: String,
    },
    /// Describe a disk, with its snapshots and clones
    Info {
        #[arg(value_name = DISK)]
        disk: String,
    },
    /// Give a disk to one client, and print its export name. The plain name is read-only from then on
    Attach {
        #[arg(value_name = DISK)]
        disk: String,
        /// Take the disk away from its current client, permanently
        #[arg(long)]
        force: bool,
    },
    /// End an attachment whose client has stopped
    Detach {
        #[arg(value_name = EXPORT)]
        export: String,
    },
    /// Change the size of a disk. It can grow while it is in use
    Resize {
        #[arg(value_name = DISK)]
        disk: String,
        /// The new size, such as 20GB
        #[arg(long, value_parser = size)]
        size: u64,
        /// Allow a smaller size, which discards the data beyond it
        #[arg(long)]
        shrink: bool,
        /// Shrink the disk even if it is attached or in use, which fences its client
        #[arg(long)]
        force: bool,
        /// Close the disk's connections, so that a client which reconnects sees the new size
        #[arg(long)]
        reconnect: bool,
    },
    /// Delete a snapshot, or a disk that has no snapshots and clones
    Delete {
        #[arg(value_name = DISK_OR_SNAPSHOT)]
        disk: String,
        /// Delete the disk even if it is attached, in use or corrupt
        #[arg(long)]
        force: bool,
    },
    /// Take a read-only snapshot of a disk, also while it is in use
    Snapshot {
        #[arg(value_name = DISK_OR_SNAPSHOT)]
        disk: String,
        /// The snapshot's name, unless the path includes it [default: the time]
        name: Option<String>,
    },
    /// Create a disk that shares the data of a disk or snapshot
    Clone {
        #[arg(value_name = DISK_OR_SNAPSHOT)]
        source: String,
        /// The new disk, in the same bucket: its name or its path
        target: String,
    },
    /// Copy the data that a clone shares with its parent, also while it is in use
    Flatten {
        #[arg(value_name = DISK)]
        disk: String,
    },
    /// Return a disk to one of its snapshots, and discard its current content
    Rollback {
        #[arg(value_name = DISK_OR_SNAPSHOT)]
        disk: String,
        /// The snapshot's name, unless the path includes it
        name: Option<String>,
        /// Roll back even if the disk is attached, in use or corrupt, which fences its client
        #[arg(long)]
        force: bool,
    },
    /// Rename a disk
    #[command(visible_alias = "mv")]
    Rename {
        #[arg(value_name = DISK)]
        disk: String,
        /// The new name or path, in the same bucket
        target: String,
        /// Rename the disk even if it is attached or in use, which fences its client
        #[arg(long)]
        force: bool,
    },
    /// List the extents that have changed between two snapshots
    Diff(DiffArgs),
    /// Write the changes between two snapshots to a file, in the format of `rbd export-diff`
    ExportDiff {
        #[command(flatten)]
        diff: DiffArgs,
        /// A new file, or - for standard output
        file: PathBuf,
    },
    /// Apply a file of `export-diff` to a disk, and take the snapshot that it leads to
    ImportDiff {
        /// The file, or - for standard input
        file: PathBuf,
        #[arg(value_name = DISK)]
        disk: String,
    },
    /// Return a corrupt disk to its last complete state
    Repair {
        #[arg(value_name = DISK)]
        disk: String,
        /// Only show what would be lost
        #[arg(long)]
        dry_run: bool,
        /// Keep the newest state instead, with zeroes in place of the missing data
        #[arg(long)]
        zero_missing: bool,
        /// Treat data as missing if its datanodes do not respond
        #[arg(long)]
        include_unavailable: bool,
        /// Repair the disk even if it is attached, in use or appears intact, which fences its client
        #[arg(long)]
        force: bool,
    },
}

#[derive(Args, Debug)]
pub struct DiffArgs {
    #[arg(value_name = SNAPSHOT)]
    pub snapshot: String,
    /// An earlier snapshot of the disk [default: an empty disk]
    #[arg(long, alias = "from-snap", value_name = "SNAPSHOT")]
    pub from: Option<String>,
}

fn size(text: &str) -> Result<u64, &'static str> {
    // `GiB` is what other disk tools print, and `Gi` what Kubernetes does.
    let text = text.trim().to_ascii_lowercase();
    let text = text
        .strip_suffix("ib")
        .or(text.strip_suffix('i'))
        .map_or(text.clone(), |start| format!("{start}b"));
    let bytes = ozone_config::parse_size(&text)
        .ok_or("a size is a number with a unit, such as 512MB or 10GB")?;
    let whole = bytes.checked_next_multiple_of(block_volume::SECTOR_BYTES);
    Ok(whole.filter(|_| text.contains('.')).unwrap_or(bytes))
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_fraction_of_a_unit_is_rounded_up_to_a_sector() {
        assert_eq!(["10Gi", "10GiB", "10g"].map(super::size), [Ok(10 << 30); 3]);
        assert_eq!(super::size("1.2TB"), Ok(1_319_413_953_536));
    }
}
