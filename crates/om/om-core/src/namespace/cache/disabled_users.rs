//! The names of the disabled users. They stay in memory, because each authorization of an administrator asks for them.

use std::collections::BTreeSet;
use std::ops::{Bound, ControlFlow};

use om_proto::identity::Record;
use om_proto::identity::record::Kind;
use ozone_db::{Range, Store};
use parking_lot::RwLock;
use prost::Message;

use crate::rows::tables::{IDENTITY, USER_PREFIX};

#[derive(Default)]
pub(crate) struct DisabledUsers(RwLock<BTreeSet<String>>);

impl DisabledUsers {
    pub(super) fn load(store: &dyn Store) -> Self {
        let (users, prefix) = (Self::default(), USER_PREFIX.as_bytes());
        // A read error recurs when a request needs these rows.
        let _ = store.visit(IDENTITY.def.name, Range::from(prefix), &mut |row, value| {
            if !row.starts_with(prefix) {
                return ControlFlow::Break(());
            }
            users.update(row, Some(value));
            ControlFlow::Continue(())
        });
        users
    }

    /// Follows a change of a row of [`IDENTITY`].
    pub(super) fn update(&self, row: &[u8], value: Option<&[u8]>) {
        let Some(name) = row.strip_prefix(USER_PREFIX.as_bytes()) else { return };
        let name = String::from_utf8_lossy(name);
        match value.and_then(|value| Record::decode(value).ok()?.kind) {
            Some(Kind::User(user)) if user.is_disabled => self.0.write().insert(name.into_owned()),
            _ => self.0.write().remove(&*name),
        };
    }

    /// Whether a disabled name begins with `prefix` and is wanted.
    pub(crate) fn any(&self, prefix: &str, is_wanted: impl Fn(&str) -> bool) -> bool {
        let names = self.0.read();
        let from = names.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        from.take_while(|name| name.starts_with(prefix)).any(|name| is_wanted(name))
    }
}
