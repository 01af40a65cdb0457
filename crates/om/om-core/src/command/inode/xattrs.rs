//! Extended attributes.

use om_proto::Status;
use om_proto::inode::{Access, SetXattr, Xattr, Xattrs, property};

use super::{Call, existing, rejected};
use crate::error::Failure;
use crate::namespace::inodes::Inode;
use crate::rules::rights::denied;

/// HDFS's default for the number of attributes of one inode.
const COUNT_MAX: usize = 32;
/// HDFS's default for the size of the name and value of one attribute.
const BYTES_MAX: usize = 16_384;
/// The maximum size of all attributes of an inode, which is limited because every path through a directory reads its row.
const TOTAL_BYTES_MAX: usize = 65_536;

/// The name without its namespace.
fn short(name: &str) -> &str {
    name.split_once('.').unwrap_or_default().1
}

fn size(xattr: &Xattr) -> usize {
    short(&xattr.name).len() + xattr.value().len()
}

fn stored(inode: &Inode) -> Result<Xattrs, Failure> {
    let parsed = Xattrs::parse(inode.attribute(property::XATTRS).unwrap_or_default());
    parsed.ok_or_else(|| {
        Failure::new(Status::InternalError, "The stored extended attributes are corrupt")
    })
}

impl Call<'_> {
    pub(super) fn check_namespace(&self, name: &str) -> Result<(), Failure> {
        match name.split_once('.') {
            Some(("user", _)) => Ok(()),
            Some(("trusted", _)) if self.may.is_superuser => Ok(()),
            Some(("raw", _)) if self.is_raw => Ok(()),
            _ => denied(format!("User doesn't have permission for xattr: {name:.300}")),
        }
    }

    pub(super) fn check_new_xattr(&self, xattr: &Xattr) -> Result<(), Failure> {
        if size(xattr) > BYTES_MAX {
            let message = format!(
                "The XAttr is too big. The maximum combined size of the name and value is {BYTES_MAX}, but the total size is {}",
                size(xattr)
            );
            return rejected(Status::InvalidRequest, message);
        }
        // A copy of the encrypted bytes would be read as if they were the data.
        if xattr.name.starts_with("raw.hdfs.crypto.") {
            return rejected(
                Status::FeatureNotEnabled,
                "HDFS's encryption zones are not supported: copy their files without /.reserved/raw",
            );
        }
        self.check_namespace(&xattr.name)
    }

    pub(super) fn xattrs(&self, name: &str, wanted: &[String]) -> Result<Vec<Xattr>, Failure> {
        wanted.iter().try_for_each(|it| self.check_namespace(it))?;
        let path = self.resolve(name)?;
        self.may.leaf(&path, Access::READ)?;
        let mut all = stored(existing(&path)?)?.xattrs;
        if wanted.iter().any(|name| all.iter().all(|it| it.name != *name)) {
            return rejected(
                Status::PrefixNotFound,
                "At least one of the attributes provided was not found.",
            );
        }
        all.retain(|xattr| {
            self.check_namespace(&xattr.name).is_ok()
                && (wanted.is_empty() || wanted.contains(&xattr.name))
        });
        Ok(all)
    }
}

/// The stored form after an attribute is set.
pub(super) fn with(inode: &Inode, set: &SetXattr) -> Result<Option<String>, Failure> {
    let (mut all, new) = (stored(inode)?, set.xattr.clone().unwrap_or_default());
    let exists = all.xattrs.extract_if(.., |it| it.name == new.name).count() > 0;
    all.xattrs.insert(0, new);
    let name = short(&all.xattrs[0].name);
    let message = if exists && !set.may_replace {
        format!("XAttr: {name} already exists. The REPLACE flag must be specified.")
    } else if !exists && !set.may_create {
        format!("XAttr: {name} does not exist. The CREATE flag must be specified.")
    } else if all.xattrs.len() > COUNT_MAX {
        format!("Cannot add additional XAttr to inode, would exceed limit of {COUNT_MAX}")
    } else if all.xattrs.iter().map(size).sum::<usize>() > TOTAL_BYTES_MAX {
        format!(
            "The extended attributes of a file or directory must not exceed {TOTAL_BYTES_MAX} bytes together"
        )
    } else {
        return Ok(all.to_text());
    };
    rejected(Status::MetadataError, message)
}

/// The stored form after an attribute is removed.
pub(super) fn without(inode: &Inode, name: &str) -> Result<Option<String>, Failure> {
    let mut all = stored(inode)?;
    match all.xattrs.extract_if(.., |it| it.name == name).count() {
        0 => rejected(Status::MetadataError, "No matching attributes found for remove operation"),
        _ => Ok(all.to_text()),
    }
}
