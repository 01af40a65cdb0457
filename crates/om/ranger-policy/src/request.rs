//! The question that the engine answers.

use std::fmt;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// The access types of Ranger's Ozone service.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the names say it")]
pub enum Access {
    Read,
    Write,
    Create,
    List,
    Delete,
    ReadAcl,
    WriteAcl,
}

impl Access {
    /// Every access type.
    pub const ALL: [Self; 7] = [
        Self::Read,
        Self::Write,
        Self::Create,
        Self::List,
        Self::Delete,
        Self::ReadAcl,
        Self::WriteAcl,
    ];

    /// The name in policies and audit records.
    pub fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Create => "create",
            Self::List => "list",
            Self::Delete => "delete",
            Self::ReadAcl => "read_acl",
            Self::WriteAcl => "write_acl",
        }
    }

    /// The access type with this name, in any case.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|access| access.name().eq_ignore_ascii_case(name))
    }

    pub(crate) fn bit(self) -> u8 {
        1 << self as u8
    }
}

/// What a request is about. Each variant has the names from the volume downwards.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Resource<'a> {
    /// A volume.
    Volume(&'a str),
    /// A bucket.
    Bucket(&'a str, &'a str),
    /// A key.
    Key(&'a str, &'a str, &'a str),
    /// Every possible key with a prefix. It is allowed only if each of them would be.
    KeysWithPrefix(&'a str, &'a str, &'a str),
    /// As [`Self::KeysWithPrefix`], without the values such as `*.key`, which match a key in whichever directory it is.
    MovedKeys(&'a str, &'a str, &'a str),
}

impl<'a> Resource<'a> {
    /// Parses `VOLUME[/BUCKET[/KEY]]`, with or without a leading slash.
    pub fn of_path(path: &'a str) -> Self {
        let path = path.strip_prefix('/').filter(|rest| !rest.is_empty()).unwrap_or(path);
        match path.splitn(3, '/').collect::<Vec<_>>()[..] {
            ["", ..] => Self::Volume(path),
            [volume] | [volume, ""] => Self::Volume(volume),
            [volume, bucket] | [volume, bucket, ""] => Self::Bucket(volume, bucket),
            [volume, bucket, key] => Self::Key(volume, bucket, key),
            _ => Self::Volume(path),
        }
    }

    /// The name of its level in the service definition.
    pub fn kind(self) -> &'static str {
        crate::definition::LEVELS[self.names().count() - 1]
    }

    pub(crate) fn names(self) -> impl Iterator<Item = &'a str> {
        let names = match self {
            Self::Volume(volume) => [Some(volume), None, None],
            Self::Bucket(volume, bucket) => [Some(volume), Some(bucket), None],
            Self::Key(volume, bucket, key)
            | Self::KeysWithPrefix(volume, bucket, key)
            | Self::MovedKeys(volume, bucket, key) => [volume, bucket, key].map(Some),
        };
        names.into_iter().flatten()
    }
}

/// As in audit records: `volume/bucket/key`.
impl fmt::Display for Resource<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Volume(volume) => f.write_str(volume),
            Self::Bucket(volume, bucket) => write!(f, "{volume}/{bucket}"),
            Self::Key(volume, bucket, key) => write!(f, "{volume}/{bucket}/{key}"),
            Self::KeysWithPrefix(volume, bucket, prefix)
            | Self::MovedKeys(volume, bucket, prefix) => {
                write!(f, "{volume}/{bucket}/{prefix}*")
            }
        }
    }
}

/// One access of one user to one resource.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Request<'a> {
    /// The short name of the user.
    pub user: &'a str,
    /// The user's groups; `None` if the lookup failed.
    pub groups: Option<&'a [Arc<str>]>,
    /// What the user wants to do.
    pub access: Access,
    /// The resource that is accessed.
    pub resource: Resource<'a>,
    /// Whom `{OWNER}` stands for.
    pub owner: Option<&'a str>,
    /// The client's address, if it is known.
    pub address: Option<IpAddr>,
    /// The earliest and the latest that the time can be, in milliseconds since 1970.
    pub time_ms: RangeInclusive<i64>,
}

impl<'a> Request<'a> {
    /// A request of a user who is in no group, from an unknown address, for a resource without an owner.
    pub fn new(user: &'a str, access: Access, resource: Resource<'a>, now_ms: i64) -> Self {
        let time_ms = now_ms..=now_ms;
        Self { user, groups: Some(&[]), access, resource, owner: None, address: None, time_ms }
    }
}
