//! The WebHDFS operations on modes, ACLs and extended attributes.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use om_proto::inode::acl_edit::Kind;
use om_proto::inode::{AclEdit, Action, Creation, SetXattr, Umask, Xattr};
use serde_json::{Value, json};

use super::WebHdfsRequest;
use super::call::invalid;
use crate::exception::{Class, Result};

/// Decodes the value of an extended attribute: quoted text, `0x` and hex, `0s` and base64, or plain text.
fn decode_value(text: &str) -> Option<Vec<u8>> {
    match text.split_at_checked(2) {
        Some(("0x" | "0X", digits)) => hex::decode(digits).ok(),
        Some(("0s" | "0S", base64)) => STANDARD.decode(base64).ok(),
        _ => {
            Some(text.strip_prefix('"').and_then(|it| it.strip_suffix('"')).unwrap_or(text).into())
        }
    }
}

impl WebHdfsRequest {
    pub fn mode(&self, name: &str) -> Result<Option<u32>> {
        let parse = |text| {
            u32::from_str_radix(text, 8)
                .ok()
                .filter(|it| *it <= 0o1777)
                .ok_or_else(|| invalid(name, text, "an octal mode up to 1777"))
        };
        self.text(name).map(parse).transpose()
    }

    pub fn creation(&self, umask: Umask, is_directory: bool) -> Result<Creation> {
        Ok(Creation {
            mode: self.mode("permission")?.unwrap_or(umask.creation(is_directory).mode),
            unmasked_mode: self.mode("unmaskedpermission")?,
            creates_parents: self.flag("createparent")?.unwrap_or(true),
        })
    }

    pub fn xattr_names(&self) -> Result<Vec<String>> {
        let parse = |text: &str| {
            match text.split_once('.').map(|(space, name)| (space.to_ascii_lowercase(), name)) {
            Some((space, name)) if !name.is_empty() && matches!(&*space, "user" | "trusted" | "security" | "system" | "raw") => Ok(format!("{space}.{name}")),
            _ => Err(Class::HadoopIllegalArgument.with("An XAttr name must be prefixed with user/trusted/security/system/raw, followed by a '.'")),
        }
        };
        self.all("xattr.name").map(parse).collect()
    }

    pub fn xattrs_json(&self, xattrs: Vec<Xattr>) -> Result<Value> {
        let encode: fn(&[u8]) -> String =
            match &*self.text("encoding").unwrap_or("text").to_ascii_lowercase() {
                "text" => |it| format!("\"{}\"", String::from_utf8_lossy(it)),
                "hex" => |it| format!("0x{}", hex::encode(it)),
                "base64" => |it| format!("0s{}", STANDARD.encode(it)),
                other => return Err(invalid("encoding", other, "text, hex or base64")),
            };
        Ok(
            json!({"XAttrs": Vec::from_iter(xattrs.iter().map(|it| json!({"name": it.name, "value": it.value.as_deref().map(encode)})))}),
        )
    }

    /// The change to an ACL or an extended attribute that a `PUT` asks for, if it is one.
    pub fn attribute_change(&self) -> Result<Option<Action>> {
        let acl = |kind: Kind, spec: &str| {
            Action::EditAcl(AclEdit {
                kind: kind.into(),
                entries: spec.split_terminator(',').map(|it| it.trim().to_owned()).collect(),
            })
        };
        let name = || self.required("xattr.name").and_then(|_| Ok(self.xattr_names()?.remove(0)));
        Ok(Some(match self.operation.as_str() {
            "MODIFYACLENTRIES" => acl(Kind::Modify, self.required("aclspec")?),
            "REMOVEACLENTRIES" => acl(Kind::Remove, self.required("aclspec")?),
            "SETACL" => acl(Kind::Replace, self.required("aclspec")?),
            "REMOVEACL" => acl(Kind::Replace, ""),
            "REMOVEDEFAULTACL" => acl(Kind::RemoveDefault, ""),
            "REMOVEXATTR" => Action::RemoveXattr(name()?),
            "SETXATTR" => {
                let value = self.text("xattr.value").map(|encoded| {
                    decode_value(encoded)
                        .ok_or_else(|| invalid("xattr.value", encoded, "text, hex or base64"))
                });
                let flags = self.required("flag")?.to_ascii_uppercase();
                let xattr = Some(Xattr { name: name()?, value: value.transpose()? });
                Action::SetXattr(SetXattr {
                    xattr,
                    may_create: flags.contains("CREATE"),
                    may_replace: flags.contains("REPLACE"),
                })
            }
            _ => return Ok(None),
        }))
    }
}
