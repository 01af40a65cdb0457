//! The grants of S3 ACLs.

/// A permission that an S3 ACL can grant.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Permission {
    /// `READ`: list the bucket, or read the object.
    Read,
    /// `WRITE`: create and delete objects in the bucket.
    Write,
    /// `READ_ACP`: read the ACL.
    ReadAcp,
    /// `WRITE_ACP`: replace the ACL.
    WriteAcp,
    /// `FULL_CONTROL`: all other permissions.
    FullControl,
}

/// The user or group that an S3 ACL grant applies to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Grantee {
    /// One user, by short name.
    User(String),
    /// The group of all users who sign their requests.
    AuthenticatedUsers,
    /// The group of all users, including anonymous ones.
    AllUsers,
}

/// One entry of an ACL.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Grant {
    /// The user or group that receives the permission.
    pub grantee: Grantee,
    /// The permission that the grantee receives.
    pub permission: Permission,
}

impl Grant {
    /// Whether this grant gives the permission `wanted` to `user`. Grants to groups count only if
    /// `with_groups` is set.
    pub fn permits(&self, user: Option<&str>, wanted: Permission, with_groups: bool) -> bool {
        let applies = match &self.grantee {
            Grantee::User(name) => !name.is_empty() && user == Some(name),
            Grantee::AuthenticatedUsers => with_groups && user.is_some(),
            Grantee::AllUsers => with_groups,
        };
        applies && [wanted, Permission::FullControl].contains(&self.permission)
    }
}

/// Whether a Block Public Access configuration rejects a write with this ACL. Both are as the gateway stores them: XML in the one form
/// that its serializer writes, or the name of a canned ACL.
pub fn blocks_acl(configuration: &str, acl: &str) -> bool {
    let grants_to =
        |group| acl.contains(&format!("<URI>http://acs.amazonaws.com/groups/global/{group}</URI>"));
    configuration.contains("<BlockPublicAcls>true</BlockPublicAcls>")
        && (["public-read", "public-read-write", "authenticated-read"].contains(&acl)
            || grants_to("AllUsers")
            || grants_to("AuthenticatedUsers"))
}

/// The condition keys of a request whose headers set this ACL, which is stored as for [`blocks_acl`].
pub fn acl_condition_keys(acl: &str) -> Vec<(String, String)> {
    if !acl.starts_with('<') {
        return vec![("s3:x-amz-acl".to_owned(), acl.to_owned())];
    }
    let of_grant = |grant: &str| {
        let text = |element: &str| grant.split_once(element)?.1.split('<').next();
        let permission = text("<Permission>")?.to_ascii_lowercase().replace('_', "-");
        let grantee = text("<URI>")
            .map(|uri| format!("uri={uri}"))
            .or_else(|| Some(format!("id={}", text("<ID>")?)))?;
        Some((format!("s3:x-amz-grant-{permission}"), grantee))
    };
    acl.split("<Grant>").skip(1).filter_map(of_grant).collect()
}
