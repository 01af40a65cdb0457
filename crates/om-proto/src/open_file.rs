//! The state of a file that is being written, and the only code that knows how it is stored.
//!
//! A writer has an open key. From its first hsync on, or from the start of an append, a visible key shares the open key's blocks. Each of the
//! two keys stores its part of the state in its metadata, under Java Ozone's name where Java Ozone has one.

use hdds_proto::hdds::KeyValue;

use crate::KeyInfo;
use crate::metadata::{get, set};

/// On both keys: the client id of the open key, as a signed decimal.
const WRITER: &str = "hsyncClientId";
/// On both keys: the [`Holder`].
const HOLDER: &str = "Inode.lease";
const RECOVERING: &str = "leaseRecovery";
const DELETED: &str = "deletedHsyncKey";
const OVERWRITTEN: &str = "overwrittenHsyncKey";
const DISCONTINUITY: &str = "discontinuousBlock";
const CONFIRMED: &str = "leaseConfirmed";
/// Only in a response: a suffix of the value of [`WRITER`], if the file's last block cannot grow.
const LAST_BLOCK_CLOSED: &str = ":closed";
/// Only in a response: replaces the name [`WRITER`] where that would make older clients read bytes that a truncate has removed.
const HIDDEN_WRITER: &str = "Inode.writer";

/// The state of a file with respect to one writer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum State {
    /// There is no open key.
    Closed,
    /// Readers see nothing of the open key.
    Unsynced,
    /// A visible key shares the blocks of the open key.
    Synced,
    /// Another client has begun a lease recovery, so the writer cannot continue.
    Recovering,
    /// The visible key was deleted.
    Deleted,
    /// The visible key was overwritten.
    Overwritten,
}

/// What can happen to a file that has a writer, or gets one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Event {
    Append,
    AllocateBlock,
    /// An hsync, or the handover to another gateway, which continues for the same holder under another client id.
    Sync,
    Close,
    BeginRecovery,
    FinishRecovery,
    Delete,
    Overwrite,
}

impl State {
    /// Returns the state of the open key with this client id. A writer's mark that was copied from another key does not count.
    pub fn of(open: &KeyInfo, client: u64) -> Self {
        let uninterrupted =
            if writer(open) == Some(client) { Self::Synced } else { Self::Unsynced };
        Self::interrupting(open).unwrap_or(uninterrupted)
    }

    /// Returns the state of an open key if its writer cannot continue, and otherwise `None`.
    pub fn interrupting(open: &KeyInfo) -> Option<Self> {
        [(DELETED, Self::Deleted), (OVERWRITTEN, Self::Overwritten), (RECOVERING, Self::Recovering)]
            .into_iter()
            .find_map(|(mark, state)| get(&open.metadata, mark).and(Some(state)))
    }

    /// Returns the state after an event; `None` if the event must be rejected. Java Ozone has not always marked an open key at its first hsync,
    /// so `Unsynced` allows what `Synced` does.
    pub fn after(self, event: Event) -> Option<Self> {
        use State::{Closed, Deleted, Overwritten, Recovering, Synced, Unsynced};
        Some(match (self, event) {
            (Closed, Event::Append) => Synced,
            (Closed, _) => return None,
            (Unsynced | Synced, Event::AllocateBlock) => self,
            (Unsynced | Synced, Event::Sync) => Synced,
            (Unsynced | Synced, Event::Close) => Closed,
            (Unsynced | Synced | Recovering, Event::BeginRecovery) => Recovering,
            (Unsynced | Synced | Recovering, Event::FinishRecovery) => Closed,
            (Deleted, Event::Overwrite) | (_, Event::Delete) => Deleted,
            (_, Event::Overwrite) => Overwritten,
            _ => return None,
        })
    }

    /// Whether an open key can get from this state to `next` in one transaction.
    pub fn leads_to(self, next: Self) -> bool {
        let events = [Event::Sync, Event::BeginRecovery, Event::Delete, Event::Overwrite];
        self == next || events.iter().any(|event| self.after(*event) == Some(next))
    }
}

/// Records an event in the metadata of one of the keys that it changes. [`State::after`] must allow the event. `client` is the id of the open key.
pub fn record(key: &mut KeyInfo, event: Event, client: u64) {
    let mut mark = |name, value: &str| set(&mut key.metadata, name, Some(value.to_owned()));
    match event {
        Event::AllocateBlock => {}
        Event::Append | Event::Sync => mark(WRITER, &client.cast_signed().to_string()),
        Event::Close | Event::FinishRecovery => {
            key.metadata.retain(|pair| ![WRITER, RECOVERING, HOLDER].contains(&&*pair.key));
        }
        Event::BeginRecovery => mark(RECOVERING, "true"),
        Event::Delete => mark(DELETED, "true"),
        Event::Overwrite => mark(OVERWRITTEN, "true"),
    }
}

/// Whether metadata of this name describe a write in progress, so that a copy of the file must not have them.
pub fn is_mark(name: &str) -> bool {
    [WRITER, HOLDER, RECOVERING, DELETED, OVERWRITTEN, DISCONTINUITY, CONFIRMED].contains(&name)
}

/// Whether metadata of this name say that a key has a [`writer`].
pub fn names_writer(name: impl AsRef<[u8]>) -> bool {
    name.as_ref() == WRITER.as_bytes()
}

/// A fast check without decoding: returns false only if an encoded key has no [`writer`].
pub fn may_have_writer(row: &[u8]) -> bool {
    memchr::memmem::find(row, WRITER.as_bytes()).is_some()
}

/// The client id of the writer that has a visible key open.
pub fn writer(key: &KeyInfo) -> Option<u64> {
    writer_in(&key.metadata)
}

/// The [`writer`] among any metadata, also those of a request or response.
pub fn writer_in(metadata: &[KeyValue]) -> Option<u64> {
    get(metadata, WRITER).and_then(parse_writer)
}

/// Reads the value of the metadata that [`names_writer`].
pub fn parse_writer(value: &str) -> Option<u64> {
    value.trim_end_matches(LAST_BLOCK_CLOSED).parse().ok().map(i64::cast_unsigned)
}

/// Whether the visible key of an open key was deleted or overwritten.
pub fn is_displaced(open: &KeyInfo) -> bool {
    matches!(State::interrupting(open), Some(State::Deleted | State::Overwritten))
}

pub fn is_recovering(open: &KeyInfo) -> bool {
    State::interrupting(open) == Some(State::Recovering)
}

/// The local id of the latest block of an open key that may not continue the block before it.
pub fn discontinuity(open: &KeyInfo) -> Option<i64> {
    get(&open.metadata, DISCONTINUITY)?.parse().ok()
}

pub fn set_discontinuity(open: &mut KeyInfo, local_id: i64) {
    set(&mut open.metadata, DISCONTINUITY, Some(local_id.to_string()));
}

/// The log index of a holder's first hsync after the OM was restored.
pub fn confirmed_at(open: &KeyInfo) -> Option<u64> {
    get(&open.metadata, CONFIRMED)?.parse().ok()
}

pub fn confirm(open: &mut KeyInfo, index: u64) {
    set(&mut open.metadata, CONFIRMED, Some(index.to_string()));
}

/// Marks a looked-up open file so that the reader does not extend its last block. `hides_writer` also stops the clients that do not know this mark.
pub fn show_last_block_closed(file: &mut KeyInfo, hides_writer: bool) {
    for pair in file.metadata.iter_mut().filter(|pair| pair.key == WRITER) {
        pair.value.get_or_insert_default().push_str(LAST_BLOCK_CLOSED);
        if hides_writer {
            HIDDEN_WRITER.clone_into(&mut pair.key);
        }
    }
}

/// Undoes the hiding of [`show_last_block_closed`].
pub fn reveal_writer(file: &mut KeyInfo) {
    for pair in file.metadata.iter_mut().filter(|pair| pair.key == HIDDEN_WRITER) {
        WRITER.clone_into(&mut pair.key);
    }
}

/// Whether the last block of a looked-up file may be longer on its datanodes.
pub fn may_be_longer(file: &KeyInfo) -> bool {
    get(&file.metadata, WRITER).is_some_and(|writer| !writer.ends_with(LAST_BLOCK_CLOSED))
}

/// The HDFS client that has a file open, stored as `EPOCH;START[@GATEWAY];HARD_LIMIT;LENGTH_OF_USER;USERCLIENT`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Holder<'a> {
    /// The short name of the user.
    pub user: &'a str,
    /// The name that the client has chosen.
    pub client: &'a str,
    /// The time without a renewal after which the file is closed.
    pub hard_limit_ms: u64,
    /// The log index of the grant. It tells apart the leases that one client has had on one file.
    pub epoch: u64,
    /// The length of the file at the grant.
    pub start: u64,
    /// The gateway that resumed the file last; 0 if none has identified itself.
    pub gateway: u64,
}

impl<'a> Holder<'a> {
    pub fn of(key: &'a KeyInfo) -> Option<Self> {
        let mut fields = get(&key.metadata, HOLDER)?.splitn(5, ';');
        let (epoch, start) = (fields.next()?.parse().ok()?, fields.next()?);
        let (start, gateway) = start.split_once('@').unwrap_or((start, "0"));
        let (start, gateway) = (start.parse().ok()?, gateway.parse().ok()?);
        let (hard_limit_ms, length) = (fields.next()?.parse().ok()?, fields.next()?.parse().ok()?);
        let (user, client) = fields.next()?.split_at_checked(length)?;
        Some(Self { user, client, hard_limit_ms, epoch, start, gateway })
    }

    pub fn write_to(self, metadata: &mut Vec<KeyValue>) {
        let Self { user, client, hard_limit_ms, epoch, start, gateway } = self;
        let gateway = if gateway == 0 { String::new() } else { format!("@{gateway}") };
        let length = user.len();
        let text = format!("{epoch};{start}{gateway};{hard_limit_ms};{length};{user}{client}");
        set(metadata, HOLDER, Some(text));
    }
}
