//! A client for the OM's requests about users, keys, groups, policies, roles and providers ([`om_proto::identity`]).

use std::collections::BTreeMap;

use om_proto::Status;
use om_proto::extended::{self, Extended};
use om_proto::identity::{
    self, AccessKey, Action, Attachment, Change, Entry, Group, Holder, NamedPolicy, Provider,
    Query, Response, Role, Subject, User, UserChange,
};
use ozone_client::s3_secret::{S3Secret, SignFor};
use ozone_client::{ClientError, OzoneClient};

/// Whether an error means that the OMs lack the request, because they run an earlier release or are not finalized.
pub fn is_unsupported(error: &ClientError) -> bool {
    let is_unknown = |message: &str| message.starts_with(om_proto::rejections::UNKNOWN_KIND);
    error.status() == Some(Status::NotSupportedOperation)
        || matches!(error, ClientError::Om(om) if om.status == Status::InvalidRequest && is_unknown(&om.message))
}

fn random() -> Result<[u8; 32], ClientError> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes)
        .map_err(|error| ClientError::Invalid(format!("failed to get random bytes: {error}")))?;
    Ok(bytes)
}

/// Generates an additional access key with a random id and secret. The key is not stored yet.
///
/// # Errors
/// The system has no random bytes.
pub fn new_key(user: &str) -> Result<AccessKey, ClientError> {
    let (id, secret) = (identity::id("AKIA", random()?), hex::encode(&random()?[..20]));
    Ok(AccessKey { id, secret, user: user.to_owned(), ..AccessKey::default() })
}

/// The further names of a user who was removed.
pub struct Removal {
    /// The principals that were removed with their short name.
    pub principals: Vec<String>,
    /// The names that still exist, because only one principal was removed. The first of them has taken over the policies and groups.
    pub others: Vec<String>,
}

/// Sends identity requests as the user of the wrapped client. Every method fails if the OM rejects the request or does not respond.
#[derive(Clone, Copy)]
pub struct Identities<'a>(pub &'a OzoneClient);

#[expect(clippy::missing_errors_doc, reason = "they are the same for all")]
impl Identities<'_> {
    /// Sends a change with its options.
    pub async fn submit(self, change: Change) -> Result<(), ClientError> {
        Box::pin(self.0.om().submit(Extended::ChangeIdentity(change).into_request()))
            .await
            .map(drop)
    }

    /// Makes a change without options: it neither replaces an existing entity nor creates a missing user.
    pub async fn change(self, action: Action) -> Result<(), ClientError> {
        self.submit(Change { action: Some(action), ..Change::default() }).await
    }

    /// Creates something, or updates it if it exists.
    pub async fn put(self, action: Action) -> Result<(), ClientError> {
        self.submit(Change {
            action: Some(action),
            updates: true,
            creates_user: true,
            ..Change::default()
        })
        .await
    }

    /// Sends a query.
    pub async fn query(self, subject: Subject) -> Result<Response, ClientError> {
        let request = Extended::ReadIdentity(Query { subject: Some(subject) }).into_request();
        extended::read_result(&Box::pin(self.0.om().submit(request)).await?)
            .ok_or(ClientError::Malformed("the identities"))
    }

    /// A user with their keys.
    pub async fn user(self, name: &str) -> Result<(User, Vec<AccessKey>), ClientError> {
        let mut found = self.query(Subject::User(name.to_owned())).await?;
        Ok((found.users.pop().ok_or(ClientError::Malformed("the user"))?, found.keys))
    }

    /// Returns an access key, even if it is disabled or has expired.
    pub async fn key(self, id: &str) -> Result<AccessKey, ClientError> {
        self.query(Subject::Key(id.to_owned()))
            .await?
            .keys
            .pop()
            .ok_or(ClientError::Malformed("the access key"))
    }

    /// Returns the role with this name, in any letter case. Older OMs have no roles.
    pub async fn role(self, name: &str) -> Result<Option<Role>, ClientError> {
        match self.query(Subject::Role(name.to_owned())).await {
            Err(error) if is_unsupported(&error) => Ok(None),
            found => Ok(found?.roles.pop()),
        }
    }

    /// Returns a role whose `policies` include the attached ones, so that they are all the policies that apply to its sessions.
    pub async fn role_in_force(self, name: &str) -> Result<Option<Role>, ClientError> {
        let mut found = match self.query(Subject::Role(name.to_owned())).await {
            Err(error) if is_unsupported(&error) => return Ok(None),
            found => found?,
        };
        let mut role = found.roles.pop();
        role.iter_mut().for_each(|role| role.policies.append(&mut found.policies));
        Ok(role)
    }

    /// A group with its members and policies.
    pub async fn group(self, name: &str) -> Result<Option<Group>, ClientError> {
        match self.query(Subject::Group(name.to_owned())).await {
            Err(error) if error.status() == Some(Status::KeyNotFound) => Ok(None),
            Err(error) if is_unsupported(&error) => {
                Ok(self.groups().await?.into_iter().find(|it| it.name == name))
            }
            found => Ok(found?.groups.pop()),
        }
    }

    /// A named policy with its versions and holders. Older OMs have none.
    pub async fn policy(self, name: &str) -> Result<Option<NamedPolicy>, ClientError> {
        match self.query(Subject::Policy(name.to_owned())).await {
            Err(error) if error.status() == Some(Status::KeyNotFound) || is_unsupported(&error) => {
                Ok(None)
            }
            found => Ok(found?.named_policies.pop()),
        }
    }

    /// A provider, by its issuer without the scheme.
    pub async fn provider(self, name: &str) -> Result<Provider, ClientError> {
        self.query(Subject::Provider(name.to_owned()))
            .await?
            .providers
            .pop()
            .ok_or(ClientError::Malformed("the provider"))
    }

    async fn all<T>(
        self,
        after: fn(String) -> Subject,
        page: fn(Response) -> Vec<T>,
        name: fn(&T) -> &str,
    ) -> Result<Vec<T>, ClientError> {
        let mut all = Vec::new();
        loop {
            let more = page(self.query(after(all.last().map_or("", name).to_owned())).await?);
            if more.is_empty() {
                return Ok(all);
            }
            all.extend(more);
        }
    }

    /// All users, by name.
    pub async fn users(self) -> Result<Vec<User>, ClientError> {
        self.all(Subject::UsersAfter, |it| it.users, |it| &it.name).await
    }

    /// All roles, by their names in lower case.
    pub async fn roles(self) -> Result<Vec<Role>, ClientError> {
        self.all(Subject::RolesAfter, |it| it.roles, |it| &it.name).await
    }

    /// All groups with their members and policies, by name.
    pub async fn groups(self) -> Result<Vec<Group>, ClientError> {
        match self.all(Subject::GroupsAfter, |it| it.groups, |it| &it.name).await {
            Err(error) if is_unsupported(&error) => self.groups_of_older_om().await,
            found => found,
        }
    }

    /// Derives the groups from the listings of an older OM, where a group exists only through its members and inline policies.
    async fn groups_of_older_om(self) -> Result<Vec<Group>, ClientError> {
        let mut groups: BTreeMap<String, Group> = BTreeMap::new();
        for group in self.0.all_s3_identities(true).await? {
            let policies = group.policies.into_iter().map(|(name, value)| Entry { name, value });
            groups.entry(group.name).or_default().policies.extend(policies);
        }
        for user in self.0.all_s3_identities(false).await? {
            for group in user.groups {
                groups.entry(group).or_default().members.push(user.name.clone());
            }
        }
        Ok(groups
            .into_iter()
            .map(|(name, group)| Group { name, path: "/".to_owned(), ..group })
            .collect())
    }

    /// All named policies, the built-in ones too, by name. Older OMs have none.
    pub async fn policies(self) -> Result<Vec<NamedPolicy>, ClientError> {
        match self.all(Subject::PoliciesAfter, |it| it.named_policies, |it| &it.name).await {
            Err(error) if is_unsupported(&error) => Ok(Vec::new()),
            found => found,
        }
    }

    /// Creates a named policy, or gives it a new default version.
    pub async fn put_policy(self, name: &str, document: &str) -> Result<(), ClientError> {
        self.put(Action::CreatePolicy(NamedPolicy::new(name, document))).await
    }

    /// Attaches a named policy to a user, group or role that exists. It may be attached already.
    pub async fn attach(self, policy: &str, holder: Holder) -> Result<(), ClientError> {
        self.change(Action::Attach(Attachment::new(policy, holder))).await
    }

    /// Detaches a named policy that is attached.
    pub async fn detach(self, policy: &str, holder: Holder) -> Result<(), ClientError> {
        self.change(Action::Detach(Attachment::new(policy, holder))).await
    }

    /// Makes a change of a user who may be known only by their Kerberos principal or key file.
    async fn change_user(self, action: Action) -> Result<(), ClientError> {
        self.submit(Change { action: Some(action), creates_user: true, ..Change::default() }).await
    }

    /// Creates a user with the access key of their name. Only if the user `inherits` may the name have had rights before.
    pub async fn add_user(self, name: &str, inherits: bool) -> Result<S3Secret, ClientError> {
        let user = User { name: name.to_owned(), inherits, ..User::default() };
        let change = Change {
            action: Some(Action::CreateUser(user)),
            updates: inherits,
            ..Change::default()
        };
        // Users may fetch their own secret, although only administrators create users.
        let is_for_administrators = |error: &ClientError| matches!(error, ClientError::Om(om) if om.message.starts_with("Only administrators"));
        match self.submit(change).await {
            Err(error) if !is_unsupported(&error) && !is_for_administrators(&error) => Err(error),
            _ => self.0.get_s3_secret(name).await,
        }
    }

    /// Disables or enables a user, with all their keys, sessions and logins.
    pub async fn set_disabled(self, user: &str, is_disabled: bool) -> Result<(), ClientError> {
        let (name, is_disabled) = (user.to_owned(), Some(is_disabled));
        self.change_user(Action::UpdateUser(UserChange {
            name,
            is_disabled,
            ..UserChange::default()
        }))
        .await
    }

    /// Invalidates the key files, delegation tokens and sessions that a user has got so far.
    pub async fn revoke_logins(self, user: &str) -> Result<(), ClientError> {
        let change = UserChange {
            name: user.to_owned(),
            revokes_logins: true,
            ends_sessions: true,
            ..UserChange::default()
        };
        self.change_user(Action::UpdateUser(change)).await
    }

    /// Permanently invalidates a user's temporary credentials. The access keys stay valid.
    pub async fn end_sessions(self, user: &str) -> Result<(), ClientError> {
        let name = user.to_owned();
        self.change(Action::UpdateUser(UserChange {
            name,
            ends_sessions: true,
            ..UserChange::default()
        }))
        .await
    }

    /// Removes a group with its memberships and policies.
    pub async fn remove_group(self, name: &str) -> Result<(), ClientError> {
        // A group that exists only through its members would disappear with the last of them, and its deletion would fail. So it is created explicitly first.
        if let Some(group) = self.group(name).await?.filter(|it| !it.members.is_empty()) {
            self.put(Action::CreateGroup(Group { name: group.name, ..Group::default() })).await?;
            for member in &group.members {
                self.0.set_s3_group_member(name, member, false).await?;
            }
        }
        self.change(Action::DeleteGroup(name.to_owned())).await
    }

    /// All providers, by name.
    pub async fn providers(self) -> Result<Vec<Provider>, ClientError> {
        self.all(Subject::ProvidersAfter, |it| it.providers, |it| identity::provider_name(&it.url))
            .await
    }

    /// Replaces the secret of the key with the user's name. The other keys stay.
    pub async fn renew_secret(self, user: &str) -> Result<S3Secret, ClientError> {
        self.0.set_s3_secret(user, &hex::encode(random()?)).await
    }

    /// Removes a user with their keys, policies and groups, and locks the name out. A short name stands for all of the user's principals.
    pub async fn remove_user(self, user: &str) -> Result<Removal, ClientError> {
        let short = |name: &str| self.0.standing_for(name).user().to_owned();
        let others = self.0.all_s3_identities(false).await?.into_iter().map(|it| it.name);
        let others: Vec<_> =
            others.filter(|name| name != user && short(name) == short(user)).collect();
        if short(user) == user && !others.is_empty() {
            // A Deny under one name must not be lifted while another name still works.
            match self.set_disabled(user, true).await {
                Err(error)
                    if !is_unsupported(&error)
                        && error.status() != Some(Status::AccessIdNotFound) =>
                {
                    return Err(error);
                }
                _ => {}
            }
            for name in &others {
                self.remove_with_policies(name).await?;
            }
            return match self.remove_with_policies(user).await {
                Err(error) if error.status() != Some(Status::AccessIdNotFound) => Err(error),
                _ => Ok(Removal { principals: others, others: Vec::new() }),
            };
        }
        if let Some(successor) = others.first() {
            self.copy_policies(user, successor).await?;
        }
        self.remove_with_policies(user).await?;
        Ok(Removal { principals: Vec::new(), others })
    }

    /// Returns a user's record, which is empty if the OM is too old to have one.
    async fn record(self, user: &str) -> Result<User, ClientError> {
        match self.user(user).await {
            Err(error) if is_unsupported(&error) => Ok(User::default()),
            found => Ok(found?.0),
        }
    }

    async fn copy_policies(self, from: &str, to: &str) -> Result<(), ClientError> {
        let (_, source) = self.0.s3_identity(from, SignFor::Text(String::new())).await?;
        let (_, mut target) = self.0.s3_identity(to, SignFor::Text(String::new())).await?;
        let record = self.record(from).await?;
        for policy in &record.attached_policies {
            self.attach(policy, Holder::user(to)).await?;
        }
        if record.is_disabled {
            self.set_disabled(to, true).await?;
        }
        if record.sessions_ended != 0 {
            self.end_sessions(to).await?;
        }
        for group in &source.groups {
            self.0.set_s3_group_member(group, to, true).await?;
        }
        for (mut name, document) in source.policies {
            while target.policies.get(&name).is_some_and(|other| *other != document) {
                name.push('_');
            }
            self.0.set_s3_user_policy(to, &name, Some(document.clone())).await?;
            target.policies.insert(name, document);
        }
        Ok(())
    }

    async fn remove_with_policies(self, user: &str) -> Result<(), ClientError> {
        match self.change_user(Action::DeleteUser(user.to_owned())).await {
            // The separate requests below work on every OM.
            Err(error) if is_unsupported(&error) => {}
            removed => return removed,
        }
        let (_, found) = self.0.s3_identity(user, SignFor::Text(String::new())).await?;
        for group in &found.groups {
            self.0.set_s3_group_member(group, user, false).await?;
        }
        for policy in found.policies.keys() {
            self.0.set_s3_user_policy(user, policy, None).await?;
        }
        self.0.revoke_s3_secret(user).await
    }
}
