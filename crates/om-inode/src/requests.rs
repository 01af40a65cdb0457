//! How requests are named in the audit log, and recognized when they are retried.

use std::fmt;

use crate::{Access, Action, Change, Query, Question};

/// Identifies the call of an HDFS client, whichever gateway forwards it. The gateway sends it as a prefix of the request's `clientId`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CallOrigin(pub u128);

impl CallOrigin {
    /// The origin that a `clientId` begins with.
    pub fn of(client_id: &str) -> Option<Self> {
        u128::from_str_radix(client_id.strip_prefix("hdfs:")?.get(..32)?, 16).ok().map(Self)
    }
}

impl fmt::Display for CallOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "hdfs:{:032x}:", self.0)
    }
}

fn or_unchanged(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "unchanged".to_owned(), |it| it.to_string())
}

impl Change {
    /// A change to the inode at `path`.
    pub fn new(volume: &str, bucket: &str, path: &str, action: Action) -> Self {
        let [volume, bucket, path] = [volume, bucket, path].map(str::to_owned);
        Self { volume, bucket, path, action: Some(action), ..Self::default() }
    }

    /// The name in the audit log.
    pub fn operation(&self) -> &'static str {
        let Some(action) = &self.action else { return "UNKNOWN" };
        match action {
            Action::MakeDirectory(_) => "CREATE_DIRECTORY",
            Action::Create(_) => "CREATE_FILE",
            Action::Append(_) => "APPEND_FILE",
            Action::Resume(_) => "RESUME_FILE",
            Action::Truncate(_) => "TRUNCATE_FILE",
            Action::Concat(_) => "CONCAT_FILES",
            Action::Rename(_) => "RENAME_KEY",
            Action::Delete(_) => "DELETE_KEY",
            Action::SetMode(_) => "SET_PERMISSION",
            Action::SetOwner(_) => "SET_OWNER",
            Action::SetTimes(_) => "SET_TIMES",
            Action::EditAcl(_) => "SET_POSIX_ACL",
            Action::SetXattr(_) => "SET_XATTR",
            Action::RemoveXattr(_) => "REMOVE_XATTR",
            Action::SetQuota(_) => "SET_DIRECTORY_QUOTA",
            Action::Enforce(_) => "SET_PERMISSION_ENFORCEMENT",
        }
    }

    /// The parameters in the audit log. The values of extended attributes are data, and stay out.
    pub fn parameters(&self) -> String {
        let own = match &self.action {
            Some(Action::MakeDirectory(it)) => format!("mode={:o}", it.mode),
            Some(Action::Create(it)) => format!(
                "mode={:o}, overwrite={}",
                it.creation.unwrap_or_default().mode,
                it.overwrites
            ),
            Some(Action::SetTimes(it)) => format!(
                "mtime={}, atime={}",
                or_unchanged(it.modification),
                or_unchanged(it.access)
            ),
            Some(Action::Truncate(length)) => format!("length={length}"),
            Some(Action::Concat(sources)) => format!("sources={}", sources.names.join(",")),
            Some(Action::Rename(it)) => format!("toKeyName={}, overwrite={}", it.to, it.overwrites),
            Some(Action::Delete(it)) => format!("recursive={}", it.is_recursive),
            Some(Action::SetMode(mode)) => format!("mode={mode:o}"),
            Some(Action::SetOwner(it)) => format!("owner={}, group={}", it.user(), it.group()),
            Some(Action::EditAcl(it)) => {
                format!("edit={}, acl={}", it.kind().as_str_name(), it.entries.join(","))
            }
            Some(Action::SetXattr(it)) => {
                format!("name={}", it.xattr.as_ref().map_or("", |it| &it.name))
            }
            Some(Action::RemoveXattr(name)) => format!("name={name}"),
            Some(Action::SetQuota(it)) => {
                format!("names={}, bytes={}", or_unchanged(it.names), or_unchanged(it.bytes))
            }
            Some(Action::Enforce(is_enforced)) => format!("enabled={is_enforced}"),
            _ => return format!("key={}", self.path),
        };
        format!("key={}, {own}", self.path)
    }
}

impl Query {
    /// A query about the inode at `path`.
    pub fn new(volume: &str, bucket: &str, path: &str, question: Question) -> Self {
        let [volume, bucket, path] = [volume, bucket, path].map(str::to_owned);
        Self { volume, bucket, path, question: Some(question), ..Self::default() }
    }

    /// The name in the audit log.
    pub fn operation(&self) -> &'static str {
        let Some(question) = &self.question else { return "UNKNOWN" };
        match question {
            Question::Status(_) => "GET_FILE_STATUS",
            Question::List(_) => "LIST_STATUS",
            Question::Access(_) => "CHECK_ACCESS",
            Question::Xattrs(_) => "GET_XATTRS",
            Question::Summary(_) => "GET_USAGE",
            Question::Locate(_) => "LOCATE_INODE",
            Question::Diff(_) => "GET_SNAPSHOT_DIFF_REPORT",
            Question::Renew(_) => "RENEW_LEASE",
            Question::Writer(_) => "GET_LEASE",
            Question::IsCancelled(_) => "CHECK_GATEWAY_TOKEN",
        }
    }

    /// The parameters in the audit log.
    pub fn parameters(&self) -> String {
        let own = match &self.question {
            Some(Question::Locate(id)) => return format!("objectId={id}"),
            Some(Question::Renew(client)) => return format!("client={client:.512}"),
            Some(Question::Access(crate::SUPERUSER)) => "access=superuser".to_owned(),
            Some(Question::Access(bits)) => format!("access={}", Access::from_bits(*bits).symbol()),
            Some(Question::Diff(it)) => format!("fromSnapshot={}, toSnapshot={}", it.from, it.to),
            _ => return format!("key={}", self.path),
        };
        format!("key={}, {own}", self.path)
    }

    /// Whether the answer comes from tables that only a flush updates.
    pub fn needs_flush(&self) -> bool {
        matches!(self.question, Some(Question::Summary(_) | Question::Locate(_)))
    }

    /// Whether the query may read more than a page of rows.
    pub fn is_slow(&self) -> bool {
        self.needs_flush()
            || self.counts_children
            || matches!(self.question, Some(Question::Diff(_)))
    }
}
