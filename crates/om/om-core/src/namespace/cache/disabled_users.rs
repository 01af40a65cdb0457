//! The users who are disabled, removed, or have revoked credentials. They stay in memory, because each request asks for them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, ControlFlow};

use om_proto::identity::record::Kind;
use om_proto::identity::{Record, Revocation};
use ozone_db::{Range, Store};
use parking_lot::RwLock;
use prost::Message;

use crate::rows::tables::{IDENTITY, REVOCATION_PREFIX, USER_PREFIX};

#[derive(Default)]
pub(crate) struct DisabledUsers {
    names: RwLock<BTreeSet<String>>,
    revocations: RwLock<BTreeMap<String, Revocation>>,
}

impl DisabledUsers {
    pub(super) fn load(store: &dyn Store) -> Self {
        let users = Self::default();
        for prefix in [USER_PREFIX, REVOCATION_PREFIX].map(str::as_bytes) {
            // A read error recurs when a request needs these rows.
            let _ = store.visit(IDENTITY.def.name, Range::from(prefix), &mut |row, value| {
                if !row.starts_with(prefix) {
                    return ControlFlow::Break(());
                }
                users.update(row, Some(value));
                ControlFlow::Continue(())
            });
        }
        users
    }

    /// Follows a change of a row of [`IDENTITY`].
    pub(super) fn update(&self, row: &[u8], value: Option<&[u8]>) {
        let row = String::from_utf8_lossy(row);
        let kind = || Record::decode(value?).ok()?.kind;
        if let Some(name) = row.strip_prefix(USER_PREFIX) {
            match kind() {
                Some(Kind::User(user)) if user.is_disabled => {
                    self.names.write().insert(name.into())
                }
                _ => self.names.write().remove(name),
            };
        } else if let Some(name) = row.strip_prefix(REVOCATION_PREFIX) {
            match kind() {
                Some(Kind::Revocation(new)) => self.revocations.write().insert(name.into(), new),
                _ => self.revocations.write().remove(name),
            };
        }
    }

    /// Whether a disabled name begins with `prefix` and is wanted.
    pub(crate) fn any(&self, prefix: &str, is_wanted: impl Fn(&str) -> bool) -> bool {
        let names = self.names.read();
        let from = names.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        from.take_while(|name| name.starts_with(prefix)).any(|name| is_wanted(name))
    }

    /// The revocation of a short name.
    pub(crate) fn revocation(&self, user: &str) -> Option<Revocation> {
        self.revocations.read().get(user).copied()
    }

    /// Whether a key file or token that was issued to this short name at this time is revoked.
    pub(crate) fn is_revoked(&self, user: &str, issued: u64) -> bool {
        self.revocation(user).is_some_and(|revocation| issued <= revocation.time)
    }

    /// Whether the user of this short name was removed, and has not been created again.
    pub(crate) fn is_removed(&self, user: &str) -> bool {
        self.revocation(user).is_some_and(|revocation| revocation.is_removed)
    }
}
