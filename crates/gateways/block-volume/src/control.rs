//! The control key, which decides who may write a disk.
//!
//! The key changes only by compare-and-swap. It has no data and keeps its content in its note, so it needs neither datanodes nor free space.

use std::fmt;
use std::str::FromStr;

use bytes::Bytes;
use om_proto::disks::CONTROL;

use crate::DISK_BYTES_MAX;
use crate::error::{DiskError, Result, optional};
use crate::format::{self, Control};
use crate::layout::{Directory, PROPERTIES, sequence_of};
use crate::store::{Condition, Put};

/// The identifier of one attachment of a disk. It fences the machines of earlier attachments, and is not a secret.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Token(pub(crate) u64);

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl FromStr for Token {
    type Err = DiskError;

    fn from_str(text: &str) -> Result<Self> {
        let invalid = || {
            DiskError::Invalid(format!(
                "a token from `ozone disk attach` has 16 hexadecimal digits, got {text:?}"
            ))
        };
        sequence_of(&text.to_ascii_lowercase()).map(Self).ok_or_else(invalid)
    }
}

/// The control key as it was read.
#[derive(Clone, Copy, Debug)]
pub struct ControlKey {
    pub control: Control,
    /// `None` if the key does not exist.
    pub generation: Option<u64>,
    /// Whether the key has no note, because the disk has data format 4 or is a copy. Only the log then shows whether the disk is in use.
    pub is_blank: bool,
}

pub async fn read(directory: &Directory) -> Result<ControlKey> {
    let key = directory.key(CONTROL);
    let status = optional(directory.store.status(&key).await)?;
    let note = status.as_ref().and_then(|status| status.note.as_ref());
    let control = match note {
        Some(note) => format::decode(&key, note)?,
        None if status.is_some() && !directory.is_legacy() => read_properties(directory).await?,
        None => Control::default(),
    };
    if control.size > DISK_BYTES_MAX {
        return Err(DiskError::Corrupt(format!("key {key} is invalid")));
    }
    Ok(ControlKey { control, is_blank: note.is_none(), generation: status.map(|it| it.generation) })
}

async fn read_properties(directory: &Directory) -> Result<Control> {
    let key = directory.key(PROPERTIES);
    optional(directory.store.get(&key).await)?
        .map_or(Ok(Control::default()), |it| format::decode(&key, &it.data))
}

/// Repeats `size` and `is_flat` in an ordinary key. The log does not show them, and a copy of the control key lacks its note.
pub async fn put_properties(
    directory: &Directory,
    Control { size, is_flat, .. }: Control,
) -> Result<()> {
    let put =
        Put::new(format::encode(&Control { size, is_flat, ..Control::default() }), Condition::None);
    directory.store.put(&directory.key(PROPERTIES), put.with_reserve()).await
}

pub async fn put(directory: &Directory, control: &Control, condition: Condition) -> Result<()> {
    let put = Put { note: Some(format::encode(control)), ..Put::new(Bytes::new(), condition) };
    directory
        .store
        .put(&directory.key(CONTROL), put.with_reserve().marked(directory.path.clone()))
        .await
}

/// Applies `change` to the control key by compare-and-swap, retrying on conflicts, and returns the new content.
pub async fn update(
    directory: &Directory,
    mut change: impl FnMut(ControlKey) -> Result<Control>,
) -> Result<Control> {
    loop {
        let current = read(directory).await?;
        let control = change(current)?;
        if control == current.control {
            return Ok(control);
        }
        match put(
            directory,
            &control,
            current.generation.map_or(Condition::Absent, Condition::Generation),
        )
        .await
        {
            Err(DiskError::AlreadyExists(_)) => {}
            stored => return stored.map(|()| control),
        }
    }
}

impl Control {
    /// Whether a journal may have acknowledged writes that the log lacks.
    pub fn needs_journal(&self) -> bool {
        self.journal.is_some() && !self.is_journal_idle
    }
}

/// Marks the disk as unused if its server has stored every write that it has acknowledged. A live server renews its claim with its next poll.
pub async fn withdraw_claim(directory: &Directory, token: Token) -> Result<Control> {
    let withdraw = |key: ControlKey| {
        key.check_token(&directory.name, token)?;
        Ok(Control {
            is_in_use: key.control.is_in_use && key.control.needs_journal(),
            ..key.control
        })
    };
    update(directory, withdraw).await
}

impl ControlKey {
    /// Fails if the key is gone, which is how the deletion of a disk begins.
    pub fn check_exists(&self, directory: &Directory) -> Result<()> {
        if self.generation.is_some() || directory.is_legacy() {
            return Ok(());
        }
        let key = directory.key(CONTROL);
        Err(DiskError::Corrupt(format!(
            "key {key} is missing. After an interrupted creation, clone, copy or deletion, run `ozone disk delete`"
        )))
    }

    /// Returns the content of the key, or fails with `Fenced` if it names another writer.
    pub fn of_writer(&self, writer: u64) -> Result<Control> {
        if self.control.writer == writer { Ok(self.control) } else { Err(DiskError::Fenced) }
    }

    pub fn check_token(&self, disk: &str, Token(token): Token) -> Result<()> {
        if self.control.token == Some(token) {
            return Ok(());
        }
        Err(DiskError::Denied(format!(
            "this token of disk {disk} is not valid: the disk was attached again or detached; see `ozone disk attach`"
        )))
    }
}
