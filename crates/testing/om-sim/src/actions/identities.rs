//! Users, access keys and roles.

use anyhow::{Context, Result};
use om_proto::identity::{self, AccessKey, Action, KeyChange, Role, RoleChange};
use s3_identities::Identities;

use super::index_of;
use super::recovery::BACKUPS;
use crate::oracle::{Key, Rule, require, short_name};
use crate::step::{Name, Nth};
use crate::world::World;

const DENY: &str = r#"{"Statement": {"Effect": "Deny", "Action": "s3:*", "Resource": "*"}}"#;
const TRUST: &str =
    r#"{"Statement": {"Effect": "Allow", "Principal": {"AWS": "*"}, "Action": "sts:AssumeRole"}}"#;
pub const GROUP: &str = "denied";
const KEY_LIFETIME_MS: u64 = 1_800_000;

impl World {
    pub(crate) fn identities(&self) -> Identities<'_> {
        Identities(&self.user_admin)
    }

    pub(super) async fn put_user(&self, user: Name) -> Result<()> {
        let _round = self.exclusively(BACKUPS)?;
        let (secret, id) = (self.oracle().next_id(), user.to_owned());
        let key = || Action::CreateKey(access_key(&id, user, secret, None));
        if self.oracle().bucket.identities.removed.get(short_name(user)) == Some(&true) {
            let is_rejected = self.identities().put(key()).await.is_err();
            require!(
                is_rejected,
                Rule::RevokedCredentialFails,
                "the removed user {user} gets a key"
            );
            let new = identity::User { name: id.clone(), inherits: true, ..Default::default() };
            self.identities().put(Action::CreateUser(new)).await?;
            self.oracle().bucket.identities.removed.insert(short_name(user), false);
        }
        self.identities().put(key()).await?;
        let known = &mut self.oracle().bucket.identities;
        let is_disabled = known.keys.get(user).is_some_and(|old| old.is_disabled);
        known.keys.insert(id, Key { user, secret, is_disabled, expires: None });
        known.users.insert(user);
        Ok(())
    }

    pub(super) async fn remove_user(&self, user: Name, listing_fails: bool) -> Result<()> {
        let _round = self.exclusively(BACKUPS)?;
        self.cluster.lock().fails_user_listing = listing_fails;
        self.identities().remove_user(user).await?;
        self.oracle().bucket.identities.remove_user(user);
        Ok(())
    }

    pub(super) async fn deny_user(&self, user: Name, through_group: bool) -> Result<()> {
        let (_round, admin) = (self.exclusively(BACKUPS)?, &self.user_admin);
        self.oracle().bucket.identities.users.get(user).context("there is no such user")?;
        if through_group {
            admin.set_s3_group_policy(GROUP, "deny", Some(DENY.to_owned())).await?;
            admin.set_s3_group_member(GROUP, user, true).await?;
        } else {
            admin.set_s3_user_policy(user, "deny", Some(DENY.to_owned())).await?;
        }
        self.oracle().bucket.identities.denied.insert(short_name(user));
        Ok(())
    }

    pub(super) async fn add_key(&self, user: Name, expires: bool) -> Result<()> {
        let _round = self.exclusively(BACKUPS)?;
        let secret = self.oracle().next_id();
        let id = identity::id("AKIA", std::array::from_fn(|at| (secret >> (5 * (at % 8))) as u8));
        let expires = expires.then(|| self.cluster.now() + KEY_LIFETIME_MS);
        self.identities().change(Action::CreateKey(access_key(&id, user, secret, expires))).await?;
        let key = Key { user, secret, is_disabled: false, expires };
        self.oracle().bucket.identities.keys.insert(id, key);
        Ok(())
    }

    fn change_of(&self, nth: Nth, is_disabled: bool) -> Result<KeyChange> {
        let keys = &self.oracle().bucket.identities.keys;
        let (id, key) = keys.iter().nth(index_of(nth, keys.len())?).context("there is none")?;
        Ok(KeyChange { user: key.user.to_owned(), id: id.clone(), is_disabled })
    }

    pub(super) async fn disable_key(&self, nth: Nth, is_disabled: bool) -> Result<()> {
        let (_round, change) = (self.exclusively(BACKUPS)?, self.change_of(nth, is_disabled)?);
        self.identities().change(Action::UpdateKey(change.clone())).await?;
        let keys = &mut self.oracle().bucket.identities.keys;
        keys.entry(change.id).and_modify(|key| key.is_disabled = is_disabled);
        Ok(())
    }

    pub(super) async fn remove_key(&self, nth: Nth) -> Result<()> {
        let (_round, change) = (self.exclusively(BACKUPS)?, self.change_of(nth, false)?);
        self.identities().change(Action::DeleteKey(change.clone())).await?;
        self.oracle().bucket.identities.keys.remove(&change.id);
        Ok(())
    }

    pub(super) async fn put_role(&self, name: Name) -> Result<()> {
        let (_round, secret) = (self.exclusively(BACKUPS)?, self.oracle().next_id());
        let role =
            Role { name: name.to_owned(), trust_policy: TRUST.to_owned(), ..Role::default() };
        self.identities().put(Action::CreateRole(role)).await?;
        self.oracle().bucket.identities.roles.entry(name).or_insert(secret);
        Ok(())
    }

    pub(super) async fn renew_role(&self, name: Name) -> Result<()> {
        let (_round, secret) = (self.exclusively(BACKUPS)?, self.oracle().next_id());
        let change =
            RoleChange { name: name.to_owned(), secret: Some(String::new()), ..Default::default() };
        self.identities().change(Action::UpdateRole(change)).await?;
        self.oracle().bucket.identities.roles.insert(name, secret);
        Ok(())
    }

    pub(super) async fn remove_role(&self, name: Name) -> Result<()> {
        let _round = self.exclusively(BACKUPS)?;
        self.identities().change(Action::DeleteRole(name.to_owned())).await?;
        let known = &mut self.oracle().bucket.identities;
        known.roles.remove(name);
        known.deleted_roles.insert(name);
        Ok(())
    }
}

fn access_key(id: &str, user: Name, secret: u64, expires: Option<u64>) -> AccessKey {
    let (id, user, secret) = (id.to_owned(), user.to_owned(), format!("secret-{secret:04}"));
    AccessKey { id, user, secret, expires, ..AccessKey::default() }
}
