//! The caller of a request, and the lookup of a user's groups.

use std::net::IpAddr;
use std::sync::Arc;

use om_proto::OzoneAclInfo;

use crate::rules::Rules;

/// Why a caller's permissions are checked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Intent {
    /// A client's request is served.
    Request,
    /// A client asks what would be allowed. Ranger's audit does not record that.
    Inquiry,
    /// A service of the OM acts, such as the trash emptier. Ranger's policies do not apply to it.
    Service,
}

/// The caller of a request, with the time, unique id and settings that the leader supplies.
#[derive(Clone, Copy)]
pub struct Caller<'a> {
    /// Short name of the user.
    pub user: &'a str,
    /// The Kerberos principal, under which S3 secrets are stored; equal to `user` without Kerberos.
    pub principal: &'a str,
    /// The request comes from Ozonide's S3 gateway, which has already evaluated the user's
    /// policies.
    pub policies_evaluated: bool,
    /// When the caller's key file or delegation token was issued, in milliseconds since 1970.
    pub issued: Option<u64>,
    /// The address of the client; `None` if a gateway has not passed it on.
    pub address: Option<IpAddr>,
    /// Why the permissions are checked.
    pub intent: Intent,
    /// The settings of this OM.
    pub rules: &'a Rules,
    /// The group lookup of this host.
    pub groups: &'a dyn Groups,
    /// The cluster time with which the request is dated, in milliseconds since 1970.
    pub now: u64,
    /// The uncertainty of the cluster time: the true time may be up to this much earlier than `now`.
    pub doubt_ms: u64,
    /// `UniqueId.next()`: becomes the client id of an open key.
    pub unique_id: u64,
    /// Draws random bytes, for ids and secrets that the leader puts into the request.
    pub random: fn() -> [u8; 32],
}

impl Caller<'_> {
    /// The earliest time that it can be. Locks expire by this time, so that none ends early.
    pub(crate) fn earliest(&self) -> u64 {
        self.now.saturating_sub(self.doubt_ms)
    }

    /// The ACL entries that the caller and their primary group get on an object that the caller
    /// creates.
    pub(crate) fn acls(&self) -> impl Iterator<Item = OzoneAclInfo> {
        acls_of(self.user, self.groups)
    }
}

/// The ACL entries of a creator and their primary group; the latter only if this host knows the
/// group.
pub(crate) fn acls_of(
    user: &str,
    groups: &dyn Groups,
) -> impl Iterator<Item = OzoneAclInfo> + use<> {
    let group = groups.primary(user).map(|group| crate::rows::acl::of_group(&group));
    [Some(crate::rows::acl::of_user(user)), group].into_iter().flatten()
}

/// Users and their groups, as the host of the leader knows them.
pub trait Groups: Sync {
    /// The primary group of a user.
    fn primary(&self, user: &str) -> Option<Arc<str>>;

    /// Whether a user is in a group, primary or supplementary.
    fn include(&self, user: &str, group: &str) -> bool {
        self.primary(user).is_some_and(|primary| *primary == *group)
    }

    /// As [`Self::include`], but `None` if the lookup failed, which a rule that denies access must not take for "no member".
    fn try_include(&self, user: &str, group: &str) -> Option<bool> {
        Some(self.include(user, group))
    }

    /// All groups of a user; `None` if the lookup failed.
    fn all(&self, user: &str) -> Option<Arc<[Arc<str>]>> {
        Some(self.primary(user).into_iter().collect())
    }
}
