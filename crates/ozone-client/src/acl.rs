//! ACL entries: their text and protobuf forms, and the requests that get, add, remove and set them.

use std::fmt;

use bytes::Bytes;
use om_proto::ozone_acl_info::{OzoneAclScope, OzoneAclType};
use om_proto::ozone_obj::{ObjectType, StoreType};
use om_proto::{
    AddAclRequest, GetAclRequest, GetAclResponse, OmRequest, OzoneAclInfo, OzoneObj,
    RemoveAclRequest, SetAclRequest, Status, Type,
};

use crate::{ClientError, OzoneClient};

/// Rights in the order of their bits: name and letter (`IAccessAuthorizer.ACLType`).
const RIGHTS: [(&str, char); 10] = [
    ("READ", 'r'),
    ("WRITE", 'w'),
    ("CREATE", 'c'),
    ("LIST", 'l'),
    ("DELETE", 'd'),
    ("READ_ACL", 'x'),
    ("WRITE_ACL", 'y'),
    ("ALL", 'a'),
    ("NONE", 'n'),
    ("ASSUME_ROLE", 'm'),
];

/// One ACL entry, which grants permissions to a user, a group or another kind of identity.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Acl {
    /// The type of identity that the entry applies to, such as a user or group.
    pub kind: OzoneAclType,
    /// The user or group name. For WORLD and ANONYMOUS it is the name of the type.
    pub name: String,
    /// The granted permissions as a bit set, in the protocol's bit order.
    pub rights: u16,
    /// ACCESS entries apply to the object itself; DEFAULT entries are inherited by new children.
    pub scope: OzoneAclScope,
}

/// The volume, bucket, key or prefix that an ACL request refers to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AclObject {
    /// Volume, bucket, key or prefix.
    pub kind: ObjectType,
    /// Whether the path is in the Ozone store or the S3 store.
    pub store: StoreType,
    /// The object's path, in the form `/volume/bucket/key`.
    pub path: String,
}

impl Acl {
    /// Parses an entry such as `user:name:rw[DEFAULT]`.
    ///
    /// # Errors
    /// The text is malformed. The message is that of the Java client.
    pub fn parse(text: &str) -> Result<Self, String> {
        if text.is_empty() {
            return Err("ACLs cannot be null or empty".to_owned());
        }
        let parts: Vec<&str> = text.trim().split(':').collect();
        let [kind, name, rights, ..] = parts[..] else {
            return Err("ACLs are not in expected format".to_owned());
        };
        let kind = OzoneAclType::from_str_name(&kind.to_uppercase()).ok_or_else(|| {
            format!(
                "No enum constant org.apache.hadoop.ozone.security.acl.IAccessAuthorizer.\
                 ACLIdentityType.{}",
                kind.to_uppercase()
            )
        })?;
        if rights.is_empty() {
            return Err("ACLs are not in expected format".to_owned());
        }
        let (letters, scope) = match rights.strip_suffix(']').and_then(|r| r.split_once('[')) {
            Some((letters, "ACCESS")) => (letters, OzoneAclScope::Access),
            Some((letters, "DEFAULT")) => (letters, OzoneAclScope::Default),
            _ => (rights, OzoneAclScope::Access),
        };
        let mut bits = 0;
        for letter in letters.chars() {
            let bit = RIGHTS
                .iter()
                .position(|(_, known)| *known == letter)
                .ok_or_else(|| format!("[{letter}] ACL right is not recognized"))?;
            bits |= 1 << bit;
        }
        let name = check_name(kind, name)?;
        Ok(Self { kind, name, rights: bits, scope })
    }

    /// Names of the rights, in the order of their bits.
    pub fn right_names(&self) -> Vec<&'static str> {
        self.set_rights().map(|(name, _)| name).collect()
    }

    /// Formats the entry as `getacl --no-json` prints it, omitting the scope if it is ACCESS.
    pub fn short(&self) -> String {
        let text = self.to_string();
        text.strip_suffix("[ACCESS]").map_or(text.clone(), str::to_owned)
    }

    fn set_rights(&self) -> impl Iterator<Item = (&'static str, char)> {
        let rights = self.rights;
        RIGHTS.into_iter().enumerate().filter(move |(bit, _)| rights & (1 << bit) != 0).map(|x| x.1)
    }

    pub(crate) fn to_wire(&self) -> OzoneAclInfo {
        let [low, high] = self.rights.to_le_bytes();
        let rights = if high == 0 { vec![low] } else { vec![low, high] };
        OzoneAclInfo {
            r#type: self.kind.into(),
            name: self.name.clone(),
            rights: Bytes::from(rights),
            acl_scope: self.scope.into(),
        }
    }

    /// Converts a protobuf ACL entry. Returns `None` if its type or scope is unknown.
    pub fn from_wire(info: &OzoneAclInfo) -> Option<Self> {
        let byte = |at: usize| info.rights.get(at).copied().unwrap_or(0);
        Some(Self {
            kind: OzoneAclType::try_from(info.r#type).ok()?,
            name: info.name.clone(),
            rights: u16::from_le_bytes([byte(0), byte(1)]),
            scope: OzoneAclScope::try_from(info.acl_scope).ok()?,
        })
    }
}

fn check_name(kind: OzoneAclType, name: &str) -> Result<String, String> {
    match kind {
        OzoneAclType::World | OzoneAclType::Anonymous => {
            if ["", "WORLD", "ANONYMOUS"].contains(&name) {
                Ok(kind.as_str_name().to_owned())
            } else {
                Err(format!("Expected name {}, but was: {name}", kind.as_str_name()))
            }
        }
        OzoneAclType::User | OzoneAclType::Group if name.is_empty() => {
            Err(format!("{} name is required", kind.as_str_name().to_lowercase()))
        }
        _ => Ok(name.to_owned()),
    }
}

impl fmt::Display for Acl {
    /// Formats the entry as `user:name:rw[ACCESS]`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let letters: String = self.set_rights().map(|(_, letter)| letter).collect();
        let kind = match self.kind {
            OzoneAclType::ClientIp => "ip".to_owned(),
            other => other.as_str_name().to_lowercase(),
        };
        write!(f, "{kind}:{}:{letters}[{}]", self.name, self.scope.as_str_name())
    }
}

/// The Ozone Manager's decision on whether an identity has one permission, with the reason.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AclVerdict {
    /// The identity, written as in an ACL entry: `user:alice`, `group:staff` or `world:`.
    pub who: String,
    /// The name of the permission, such as `READ` or `WRITE`.
    pub right: String,
    /// Whether the permission is granted.
    pub allowed: bool,
    /// Why the permission is granted or denied.
    pub reason: String,
}

impl AclObject {
    fn to_wire(&self) -> OzoneObj {
        OzoneObj {
            res_type: self.kind.into(),
            store_type: self.store.into(),
            path: self.path.clone(),
        }
    }
}

impl OzoneClient {
    /// Returns the ACL entries of an object.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn acls(&self, object: &AclObject) -> Result<Vec<Acl>, ClientError> {
        let acls = self.get_acl(object, None).await?.acls;
        Ok(acls.iter().filter_map(Acl::from_wire).collect())
    }

    /// Returns the permissions of `user` on an object with their reasons, or without a user those
    /// of every identity that has access. The result is empty if the Ozone Manager does not support
    /// this query.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn verdicts(
        &self,
        object: &AclObject,
        user: Option<&str>,
    ) -> Result<Vec<AclVerdict>, ClientError> {
        let answer = self.get_acl(object, Some(user.unwrap_or_default().to_owned())).await?;
        let verdict = |found: om_proto::AclVerdict| AclVerdict {
            who: found.who,
            right: found.right,
            allowed: found.allowed,
            reason: found.reason,
        };
        Ok(answer.verdicts.into_iter().map(verdict).collect())
    }

    async fn get_acl(
        &self,
        object: &AclObject,
        explained_user: Option<String>,
    ) -> Result<GetAclResponse, ClientError> {
        let body = GetAclRequest { obj: object.to_wire(), explained_user };
        let request = OmRequest {
            cmd_type: Type::GetAcl.into(),
            get_acl_request: Some(Box::new(body)),
            ..Default::default()
        };
        let mut response = self.om.submit(request).await?;
        Ok(response.get_acl_response.take().map(|found| *found).unwrap_or_default())
    }

    /// Adds an ACL entry to an object. Returns `false` if the entry already existed.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn add_acl(&self, object: &AclObject, acl: &Acl) -> Result<bool, ClientError> {
        let add = AddAclRequest { obj: object.to_wire(), acl: acl.to_wire(), ..Default::default() };
        let request = OmRequest {
            cmd_type: Type::AddAcl.into(),
            add_acl_request: Some(Box::new(add)),
            ..Default::default()
        };
        let mut response = self.om.submit(request).await?;
        Ok(response.add_acl_response.take().is_some_and(|answer| answer.response))
    }

    /// Removes the permissions of an ACL entry from an object. Returns `false` if the entry did not
    /// exist.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn remove_acl(&self, object: &AclObject, acl: &Acl) -> Result<bool, ClientError> {
        let remove =
            RemoveAclRequest { obj: object.to_wire(), acl: acl.to_wire(), ..Default::default() };
        let request = OmRequest {
            cmd_type: Type::RemoveAcl.into(),
            remove_acl_request: Some(Box::new(remove)),
            ..Default::default()
        };
        let mut response = self.om.submit(request).await?;
        Ok(response.remove_acl_response.take().is_some_and(|answer| answer.response))
    }

    /// Replaces all ACL entries of an object.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn set_acls(&self, object: &AclObject, acls: &[Acl]) -> Result<bool, ClientError> {
        let set = SetAclRequest {
            obj: object.to_wire(),
            acl: acls.iter().map(Acl::to_wire).collect(),
            ..Default::default()
        };
        let request = OmRequest {
            cmd_type: Type::SetAcl.into(),
            set_acl_request: Some(Box::new(set)),
            ..Default::default()
        };
        let response = self.om.submit(request).await?;
        Ok(response.status == i32::from(Status::Ok))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_acl_is_read_and_written_as_the_shell_does() {
        let acl = Acl::parse("user:anna:rwl[DEFAULT]").unwrap();
        assert_eq!(acl.right_names(), ["READ", "WRITE", "LIST"]);
        assert_eq!(acl.to_string(), "user:anna:rwl[DEFAULT]");
        let all = Acl::parse("group:staff:a").unwrap();
        assert_eq!(all.to_string(), "group:staff:a[ACCESS]");
        assert_eq!(all.short(), "group:staff:a");
        assert_eq!(Acl::from_wire(&all.to_wire()), Some(all));
        assert_eq!(Acl::parse("world::n").unwrap().to_wire().rights.as_ref(), [0, 1]);
    }

    #[test]
    fn a_wrong_acl_is_rejected_with_a_reason() {
        assert_eq!(Acl::parse("user:anna").unwrap_err(), "ACLs are not in expected format");
        assert_eq!(Acl::parse("user:anna:q").unwrap_err(), "[q] ACL right is not recognized");
        assert_eq!(Acl::parse("user::r").unwrap_err(), "user name is required");
        assert_eq!(Acl::parse("user:anna:").unwrap_err(), "ACLs are not in expected format");
    }
}
