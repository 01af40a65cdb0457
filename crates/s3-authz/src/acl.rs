//! The grants of S3 ACLs.

/// What a grant permits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Permission {
    /// `READ`.
    Read,
    /// `WRITE`.
    Write,
    /// `READ_ACP`.
    ReadAcp,
    /// `WRITE_ACP`.
    WriteAcp,
    /// `FULL_CONTROL`: all of the others.
    FullControl,
}

/// Whom a grant is for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Grantee {
    /// One user, by short name.
    User(String),
    /// Every signed request.
    AuthenticatedUsers,
    /// Every request.
    AllUsers,
}

/// One entry of an ACL.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Grant {
    /// Whom it is for.
    pub grantee: Grantee,
    /// What it permits.
    pub permission: Permission,
}

impl Grant {
    /// Whether it gives `wanted` to `user`. Grants to groups count only `with_groups`.
    pub fn permits(&self, user: Option<&str>, wanted: Permission, with_groups: bool) -> bool {
        let applies = match &self.grantee {
            Grantee::User(name) => user == Some(name),
            Grantee::AuthenticatedUsers => with_groups && user.is_some(),
            Grantee::AllUsers => with_groups,
        };
        applies && [wanted, Permission::FullControl].contains(&self.permission)
    }
}
