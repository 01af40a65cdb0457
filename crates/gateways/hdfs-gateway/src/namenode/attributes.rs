//! The calls about permissions, ACLs, extended attributes, times and quotas.

use om_proto::inode::acl::{self, AclEntry};
use om_proto::inode::acl_edit::Kind;
use om_proto::inode::{self, Access, AclEdit, Action, Owner, Permission, STICKY, SetXattr};

use super::NamenodeCall;
use crate::exception::{Class, Result};
use crate::proto::{
    self, AclReply, AclRequest, Empty, Flag, NumberRequest, OwnerRequest, PermissionRequest,
    QuotaRequest, SetTimesRequest, Text, XattrsReply, XattrsRequest,
};

/// The namespaces of extended attributes, indexed by their numbers in the protocol.
const NAMESPACES: [&str; 5] = ["user", "trusted", "security", "system", "raw"];
const MAY_CREATE: u32 = 1;
const MAY_REPLACE: u32 = 2;

fn numbered<T: Copy>(all: &[T], number: u32) -> Result<T> {
    all.get(number as usize)
        .copied()
        .ok_or_else(|| Class::IllegalArgument.with(format!("Unknown enum value {number}")))
}

fn decode_xattr(xattr: proto::Xattr) -> Result<inode::Xattr> {
    Ok(inode::Xattr {
        name: format!("{}.{}", numbered(&NAMESPACES, xattr.namespace)?, xattr.name),
        value: xattr.value.map(Vec::from),
    })
}

fn encode_xattr(xattr: inode::Xattr) -> Option<proto::Xattr> {
    let (namespace, name) = xattr.name.split_once('.')?;
    let namespace = NAMESPACES.iter().position(|it| *it == namespace)? as u32;
    Some(proto::Xattr { namespace, name: name.to_owned(), value: xattr.value.map(Into::into) })
}

impl NamenodeCall<'_> {
    async fn change(&self, path: &str, action: Action) -> Result<Empty> {
        self.namespace.change(&self.path(path).await?, action).await.map(|()| Empty {})
    }

    pub(super) async fn set_permission(&self, request: PermissionRequest) -> Result<Empty> {
        self.namespace
            .set_permission(
                &self.path(&request.path).await?,
                Action::SetMode(request.permission.mode),
            )
            .await
            .map(|()| Empty {})
    }

    /// An empty name counts as absent, because the Go client sends one for a user or group that is to stay unchanged.
    pub(super) async fn set_owner(&self, request: OwnerRequest) -> Result<Empty> {
        let [user, group] =
            [request.user, request.group].map(|name| name.filter(|it| !it.is_empty()));
        self.namespace
            .set_permission(
                &self.path(&request.path).await?,
                Action::SetOwner(Owner { user, group }),
            )
            .await
            .map(|()| Empty {})
    }

    pub(super) async fn check_access(&self, request: NumberRequest) -> Result<Empty> {
        self.namespace
            .access(&self.path(&request.path).await?, Access::from_bits(request.value as u32))
            .await
            .map(|_| Empty {})
    }

    pub(super) async fn set_times(&self, request: SetTimesRequest) -> Result<Empty> {
        self.namespace
            .set_times(
                &self.path(&request.path).await?,
                request.modification_time,
                request.access_time,
            )
            .await
            .map(|()| Empty {})
    }

    pub(super) async fn set_replication(&self, request: NumberRequest) -> Result<Flag> {
        Ok(Flag {
            value: self
                .namespace
                .set_replication(&self.path(&request.path).await?, request.value)
                .await?,
        })
    }

    pub(super) async fn set_quota(&self, request: QuotaRequest) -> Result<Empty> {
        if request.storage_type.is_some() {
            return Err(Class::Unsupported
                .with("Quotas by storage type are not supported by the Ozonide HDFS gateway"));
        }
        self.namespace
            .set_quota(&self.path(&request.path).await?, request.names, request.bytes)
            .await
            .map(|()| Empty {})
    }

    pub(super) async fn acl_status(&self, path: Text) -> Result<AclReply> {
        let inode::Entry { owner, group, mode, acl, .. } =
            self.namespace.access(&self.path(&path.text).await?, Access::default()).await?;
        let entries = Permission { acl: &acl, ..Permission::default() }.entries().map(|entry| {
            proto::AclEntry {
                class: entry.class as u32,
                is_default: entry.is_default,
                access: entry.access.bits(),
                name: (!entry.name.is_empty()).then(|| entry.name.to_owned()),
            }
        });
        let (is_sticky, permission) = (mode & STICKY != 0, proto::Permission { mode });
        Ok(AclReply {
            acl: proto::acl_reply::Acl {
                owner,
                group,
                is_sticky,
                entries: entries.collect(),
                permission,
            },
        })
    }

    pub(super) async fn edit_acl(&self, request: AclRequest) -> Result<Empty> {
        let kind = match self.method {
            "modifyAclEntries" => Kind::Modify,
            "removeAclEntries" => Kind::Remove,
            "removeDefaultAcl" => Kind::RemoveDefault,
            _ => Kind::Replace,
        };
        let entries = request.entries.iter().map(|entry| {
            let (class, access) =
                (numbered(&acl::Class::ALL, entry.class)?, Access::from_bits(entry.access));
            Ok(AclEntry { is_default: entry.is_default, class, name: entry.name(), access }
                .to_string())
        });
        let entries = entries.collect::<Result<_>>()?;
        self.change(&request.path, Action::EditAcl(AclEdit { kind: kind.into(), entries })).await
    }

    pub(super) async fn xattrs(&self, request: XattrsRequest) -> Result<XattrsReply> {
        let names = request
            .xattrs
            .into_iter()
            .map(|it| Ok(decode_xattr(it)?.name))
            .collect::<Result<_>>()?;
        let found = self.namespace.xattrs(&self.path(&request.path).await?, names).await?;
        Ok(XattrsReply { xattrs: found.into_iter().filter_map(encode_xattr).collect() })
    }

    pub(super) async fn set_xattr(&self, mut request: XattrsRequest) -> Result<Empty> {
        let [may_create, may_replace] =
            [MAY_CREATE, MAY_REPLACE].map(|flag| request.flags() & flag != 0);
        let xattr = Some(decode_xattr(request.xattrs.pop().unwrap_or_default())?);
        self.change(&request.path, Action::SetXattr(SetXattr { xattr, may_create, may_replace }))
            .await
    }

    pub(super) async fn remove_xattr(&self, mut request: XattrsRequest) -> Result<Empty> {
        let name = decode_xattr(request.xattrs.pop().unwrap_or_default())?.name;
        self.change(&request.path, Action::RemoveXattr(name)).await
    }
}
