//! Messages with which SCM coordinates backups and recoveries. Java Ozone has none of them.
//!
//! They travel in the method [`METHOD`] of the container location protocol. `docs/adr` explains epochs, holds and protections.

use prost::{Enumeration, Message, Oneof};

/// The method of `StorageContainerLocationProtocol`.
pub const METHOD: &str = "recovery";

/// One history of an OM service. Every restore and recovery begins a new one.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Epoch {
    /// The id of the service.
    #[prost(string, tag = "1")]
    pub service: String,
    /// The log index at which it began; 0 for the original history.
    #[prost(uint64, tag = "2")]
    pub number: u64,
    /// What began it.
    #[prost(enumeration = "Cause", tag = "3")]
    pub cause: i32,
}

/// What began an epoch.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Enumeration)]
pub enum Cause {
    /// The creation of the service.
    Creation = 0,
    /// `ozone repair restore`. The epoch becomes the current one when its hold is released.
    Restore = 1,
    /// `ozone repair recover`. The epoch becomes the current one when it is announced.
    Recover = 2,
    /// `ozone repair restore --inspect`. The epoch is read-only and never announced.
    Inspection = 3,
}

/// Appended to an encoded `DeleteScmKeyBlocks` request. An SCM that does not know the field ignores it.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Sender {
    /// The epoch that wants the blocks deleted.
    #[prost(message, optional, tag = "1000")]
    pub epoch: Option<Epoch>,
}

/// A request to SCM.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Request {
    /// Without one, SCM only returns its state.
    #[prost(oneof = "Command", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9")]
    pub command: Option<Command>,
}

/// What a [`Request`] changes. All commands are idempotent, except that a repeated `BeginBackup` adds a second protection.
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum Command {
    /// An OM reports its epoch. An unknown one puts deletions on hold.
    #[prost(message, tag = "1")]
    Announce(Epoch),
    /// Makes an epoch the current one of its service; the first step of a release.
    #[prost(message, tag = "2")]
    Activate(Epoch),
    /// Removes blocks from the deletion queue.
    #[prost(message, tag = "3")]
    Cancel(Cancel),
    /// Ends the hold of the current epoch, whose namespace was compared with the deletion queue.
    #[prost(message, tag = "4")]
    Release(Epoch),
    /// Supplies what datanodes do not report about containers.
    #[prost(message, tag = "5")]
    Describe(Describe),
    /// Precedes the checkpoint of `om.db`.
    #[prost(message, tag = "6")]
    BeginBackup(BeginBackup),
    /// Follows a backup, also a failed one.
    #[prost(message, tag = "7")]
    EndBackup(EndBackup),
    /// Drops protections before they expire.
    #[prost(message, tag = "8")]
    Unprotect(Unprotect),
    /// Sets for how long deleted blocks are kept for an archive.
    #[prost(message, tag = "9")]
    Retain(Retain),
}

impl From<Command> for Request {
    fn from(command: Command) -> Self {
        Self { command: Some(command) }
    }
}

/// See [`Command::Cancel`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Cancel {
    /// The blocks to keep, by the transaction that would delete them.
    #[prost(message, repeated, tag = "1")]
    pub transactions: Vec<KeptBlocks>,
}

/// Blocks of one deletion transaction.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct KeptBlocks {
    /// The transaction.
    #[prost(int64, tag = "1")]
    pub transaction: i64,
    /// Their local ids.
    #[prost(int64, repeated, tag = "2")]
    pub local_ids: Vec<i64>,
}

/// See [`Command::Describe`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Describe {
    /// The OM service whose namespace was scanned.
    #[prost(string, tag = "1")]
    pub owner: String,
    /// What its keys say.
    #[prost(message, repeated, tag = "2")]
    pub containers: Vec<Description>,
    /// Adopts the containers that no key refers to as well, with the replication config that their replicas suggest.
    #[prost(bool, tag = "3")]
    pub adopts_unreferenced: bool,
}

/// What the keys of a namespace say about a container.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Description {
    /// The container.
    #[prost(uint64, tag = "1")]
    pub container: u64,
    /// `TYPE/CONFIG`, such as `EC/rs-3-2-1024k`; empty if no key refers to the container.
    #[prost(string, tag = "2")]
    pub replication: String,
}

/// See [`Command::BeginBackup`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct BeginBackup {
    /// The OM service.
    #[prost(string, tag = "1")]
    pub service: String,
    /// Where the backup is stored, for display.
    #[prost(string, tag = "2")]
    pub directory: String,
    /// For how long its blocks are kept; 0 adds no protection.
    #[prost(uint64, tag = "3")]
    pub protect_ms: u64,
}

/// See [`Command::EndBackup`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct EndBackup {
    /// The OM service.
    #[prost(string, tag = "1")]
    pub service: String,
    /// From the response to [`Command::BeginBackup`].
    #[prost(uint64, optional, tag = "2")]
    pub protection: Option<u64>,
    /// `None` if the backup failed.
    #[prost(message, optional, tag = "3")]
    pub backup: Option<Backup>,
}

/// See [`Command::Unprotect`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Unprotect {
    /// `None` drops all, and forgets the newest backups too.
    #[prost(uint64, optional, tag = "1")]
    pub protection: Option<u64>,
}

/// See [`Command::Retain`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Retain {
    /// The OM service. Without one, only the protection for the known windows is renewed.
    #[prost(string, optional, tag = "1")]
    pub service: Option<String>,
    /// See [`Service::window_ms`].
    #[prost(uint64, tag = "2")]
    pub window_ms: u64,
}

/// SCM's response.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Response {
    /// After the command. Expired protections are left out.
    #[prost(message, required, tag = "1")]
    pub state: State,
    /// Of the epoch that was announced.
    #[prost(enumeration = "Standing", tag = "2")]
    pub standing: i32,
    /// Containers whose replication config and owner SCM needs.
    #[prost(uint64, repeated, tag = "3")]
    pub undescribed_containers: Vec<u64>,
    /// The protection that `BeginBackup` added.
    #[prost(uint64, optional, tag = "4")]
    pub protection: Option<u64>,
    /// Deleted blocks that protections keep. Only counted for a request without a command.
    #[prost(uint64, tag = "5")]
    pub protected_blocks: u64,
    /// Their size on all replicas.
    #[prost(uint64, tag = "6")]
    pub protected_bytes: u64,
    /// SCM's clock, in milliseconds since 1970.
    #[prost(uint64, tag = "7")]
    pub now_ms: u64,
}

/// What an epoch may do.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Enumeration)]
pub enum Standing {
    /// It serves clients, but deletes nothing on its own. An unknown standing counts as this one.
    OnHold = 0,
    /// It is the history of its service.
    Current = 1,
    /// Another epoch has replaced it. Its members must stop.
    Superseded = 2,
}

/// What SCM stores.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct State {
    /// The OM services that were backed up, restored or recovered.
    #[prost(message, repeated, tag = "1")]
    pub services: Vec<Service>,
    /// SCM sends no block deletions while there is one.
    #[prost(message, repeated, tag = "2")]
    pub holds: Vec<Hold>,
    /// The oldest first.
    #[prost(message, repeated, tag = "3")]
    pub protections: Vec<Protection>,
    /// The id of the last protection that was added.
    #[prost(uint64, tag = "4")]
    pub last_protection: u64,
    /// When a protection for a window was last dropped before its end, in milliseconds since 1970.
    #[prost(uint64, tag = "5")]
    pub window_dropped_ms: u64,
}

impl State {
    /// The record of a service.
    pub fn service(&self, id: &str) -> Option<&Service> {
        self.services.iter().find(|service| service.id == id)
    }
}

/// What SCM knows of an OM service.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Service {
    /// Its id.
    #[prost(string, tag = "1")]
    pub id: String,
    /// The only epoch whose deletions are accepted.
    #[prost(uint64, tag = "2")]
    pub current_epoch: u64,
    /// The epochs that were announced.
    #[prost(uint64, repeated, tag = "3")]
    pub known_epochs: Vec<u64>,
    /// Its fields are 0 while the first backup is being taken.
    #[prost(message, optional, tag = "4")]
    pub newest_backup: Option<Backup>,
    /// How far back its archive can be restored. Deleted blocks are kept for so long.
    #[prost(uint64, tag = "5")]
    pub window_ms: u64,
}

/// A complete backup.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Backup {
    /// When it began, in milliseconds since 1970.
    #[prost(uint64, tag = "1")]
    pub taken_ms: u64,
    /// The last log index in its `om.db`.
    #[prost(uint64, tag = "2")]
    pub om_index: u64,
    /// Where it is stored, for display.
    #[prost(string, tag = "3")]
    pub directory: String,
}

/// A reason to delete nothing.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Hold {
    /// The epoch that was announced; `None` if SCM itself has lost a part of its history.
    #[prost(message, optional, tag = "1")]
    pub epoch: Option<Epoch>,
    /// In milliseconds since 1970.
    #[prost(uint64, tag = "2")]
    pub since_ms: u64,
}

/// Keeps the blocks that a backup may refer to: those that were allocated before it ended, and not deleted before it began.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Protection {
    /// For [`Command::Unprotect`].
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// Where the backup is stored, for display.
    #[prost(string, tag = "2")]
    pub directory: String,
    /// When the backup began, in milliseconds since 1970.
    #[prost(uint64, tag = "3")]
    pub since_ms: u64,
    /// When the protection expires.
    #[prost(uint64, tag = "4")]
    pub until_ms: u64,
    /// Deletion transactions up to this one are not affected.
    #[prost(int64, tag = "5")]
    pub after_transaction: i64,
    /// Blocks with a higher local id are not affected.
    #[prost(int64, tag = "6")]
    pub last_local_id: i64,
    /// Whether it is for the window of an archive, and not for a backup.
    #[prost(bool, tag = "7")]
    pub is_window: bool,
}
