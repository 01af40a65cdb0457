//! The requests of [`om_proto::identity`].

use om_proto::Status;
use om_proto::extended::{self, Extended};
use om_proto::identity::{
    self, AccessKey, Action, Change, Provider, Query, Response, Role, Subject, User,
};
use ozone_client::s3_secret::{S3Secret, SignFor};
use ozone_client::{ClientError, OzoneClient};

/// Whether an error says that the OMs are older, or not finalized.
pub fn is_unsupported(error: &ClientError) -> bool {
    error.status() == Some(Status::NotSupportedOperation)
}

fn random() -> Result<[u8; 32], ClientError> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes)
        .map_err(|error| ClientError::Invalid(format!("failed to get random bytes: {error}")))?;
    Ok(bytes)
}

/// An additional key with a random id and secret, yet to be created.
///
/// # Errors
/// The system has no random bytes.
pub fn new_key(user: &str) -> Result<AccessKey, ClientError> {
    let (id, secret) = (identity::id("AKIA", random()?), hex::encode(&random()?[..20]));
    Ok(AccessKey { id, secret, user: user.to_owned(), ..AccessKey::default() })
}

/// Sends requests as the user of this client. All methods fail with the OM's rejection, or if it does not respond.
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

    /// Makes a change that neither replaces anything nor creates a user on its way.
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

    /// An access key in any state.
    pub async fn key(self, id: &str) -> Result<AccessKey, ClientError> {
        self.query(Subject::Key(id.to_owned()))
            .await?
            .keys
            .pop()
            .ok_or(ClientError::Malformed("the access key"))
    }

    /// A role, in any letter case. Older OMs have none.
    pub async fn role(self, name: &str) -> Result<Option<Role>, ClientError> {
        match self.query(Subject::Role(name.to_owned())).await {
            Err(error) if is_unsupported(&error) => Ok(None),
            found => Ok(found?.roles.pop()),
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

    /// All providers, by name.
    pub async fn providers(self) -> Result<Vec<Provider>, ClientError> {
        self.all(Subject::ProvidersAfter, |it| it.providers, |it| identity::provider_name(&it.url))
            .await
    }

    /// Replaces the secret of the key with the user's name. The other keys stay.
    pub async fn renew_secret(self, user: &str) -> Result<S3Secret, ClientError> {
        self.0.set_s3_secret(user, &hex::encode(random()?)).await
    }

    /// Removes a user with their keys, policies and groups, which a later user of this name must not inherit.
    ///
    /// Returns the other Kerberos names of that user that still exist. The policies and groups bind those too, so the first takes them over.
    pub async fn remove_user(self, user: &str) -> Result<Vec<String>, ClientError> {
        let short = |name: &str| self.0.standing_for(name).user().to_owned();
        let others = self.0.all_s3_identities(false).await?.into_iter().map(|it| it.name);
        let others: Vec<_> =
            others.filter(|name| name != user && short(name) == short(user)).collect();
        if let Some(heir) = others.first() {
            self.copy_policies(user, heir).await?;
        }
        self.remove_with_policies(user).await?;
        Ok(others)
    }

    async fn copy_policies(self, from: &str, to: &str) -> Result<(), ClientError> {
        let (_, source) = self.0.s3_identity(from, SignFor::Text(String::new())).await?;
        let (_, mut target) = self.0.s3_identity(to, SignFor::Text(String::new())).await?;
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
        match self.change(Action::DeleteUser(user.to_owned())).await {
            // The separate requests need fewer rights if the user has no policies, and work on every OM.
            Err(error)
                if is_unsupported(&error) || error.status() == Some(Status::PermissionDenied) => {}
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
