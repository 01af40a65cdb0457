//! IAM's actions on users and their inline policies. AWS lacks `DisableUser`, `EnableUser`, `RevokeUserSessions` and a user's `Status`.

use om_proto::Status;
use om_proto::identity::{self, Action, Change, Subject, User, UserChange};
use ozone_client::s3_secret::{Identity, SignFor};
use ozone_client::{ClientError, OzoneClient};
use s3_identities::{Identities, is_unsupported};
use s3s::S3Result;

use super::xml::{
    self, conflict, denied, document, element, failed, failed_or_limited, invalid, malformed,
    missing, text, time,
};
use super::{Answer, Call, tags};

/// The kinds of credentials that no user can have, by the action that lists them. Terraform's `force_destroy` lists each kind.
const ABSENT_CREDENTIALS: [(&str, &str); 4] = [
    ("ListMFADevices", "MFADevices"),
    ("ListServiceSpecificCredentials", "ServiceSpecificCredentials"),
    ("ListSigningCertificates", "Certificates"),
    ("ListSSHPublicKeys", "SSHPublicKeys"),
];

/// The ARN of a user. An empty path is the root.
pub(super) fn arn(path: &str, name: &str) -> String {
    format!("arn:aws:iam:::user{}{name}", if path.is_empty() { "/" } else { path })
}

pub(super) fn fields(User { name, path, created, is_disabled, tags, .. }: &User) -> String {
    let shown_path = if path.is_empty() { "/" } else { path };
    text("Path", shown_path)
        + &text("UserName", name)
        + &text("UserId", name)
        + &text("Arn", &arn(path, name))
        + &time("CreateDate", *created)
        + &text("Status", if *is_disabled { "Inactive" } else { "Active" })
        + &tags::any(tags)
}

impl Call<'_> {
    /// The user that the request names in `UserName`, or else the caller.
    pub(super) fn user_or_own(&self) -> S3Result<&str> {
        match self.parameters.get("UserName") {
            None if self.credential.role.is_none() => Ok(&self.credential.user),
            _ => self.parameters.required("UserName"),
        }
    }

    /// Authorizes an action on a user, and returns the client for it. With `is_for_all`, users need no Allow to act on themselves.
    pub(super) async fn authorize_user(
        &self,
        name: &str,
        is_for_all: bool,
    ) -> S3Result<OzoneClient> {
        let path = match self.own().user(name).await {
            Ok((user, _)) => user.path,
            Err(error)
                if is_unsupported(&error)
                    || matches!(error.status(), Some(Status::AccessIdNotFound)) =>
            {
                String::new()
            }
            Err(error) => return Err(failed(error)),
        };
        self.authorize(&arn(&path, name), is_for_all && *self.credential.user == *name)
    }
}

pub(super) async fn answer(call: &Call<'_>) -> Answer {
    let parameters = call.parameters;
    Ok(Some(match call.action() {
        "CreateUser" => {
            parameters.reject("PermissionsBoundary", "attach a policy with a Deny instead")?;
            let (name, path) =
                (parameters.required("UserName")?, parameters.get("Path").unwrap_or("/"));
            let user = User {
                name: name.to_owned(),
                path: path.to_owned(),
                tags: parameters.tags()?,
                ..User::default()
            };
            create(call, user).await?;
            element("User", &fields(&call.own().user(name).await.map_err(failed)?.0))
        }
        "GetUser" => {
            let name = call.user_or_own()?;
            element(
                "User",
                &fields(
                    &Identities(&call.authorize_user(name, true).await?)
                        .user(name)
                        .await
                        .map_err(failed)?
                        .0,
                ),
            )
        }
        "ListUsers" => {
            let users = Identities(&call.authorize("*", false)?).users().await.map_err(failed)?;
            parameters.page(
                "Users",
                users
                    .iter()
                    .filter(|it| parameters.selects(&it.path))
                    .map(|it| (it.name.clone(), fields(it))),
            )?
        }
        "DeleteUser" => delete(call).await?,
        "PutUserPolicy" | "DeleteUserPolicy" => set_policy(call).await?,
        "GetUserPolicy" => {
            let (Identity { name: user, policies, .. }, name) =
                (look_up(call).await?, parameters.required("PolicyName")?);
            let found = policies
                .get(name)
                .ok_or_else(|| missing(format!("{user} has no policy {name}")))?;
            text("UserName", &user) + &text("PolicyName", name) + &document("PolicyDocument", found)
        }
        "ListUserPolicies" => {
            let names = look_up(call).await?.policies.into_keys();
            parameters.page("PolicyNames", names.map(|name| (name.clone(), xml::escaped(&name))))?
        }
        "ListUserTags" => {
            let name = parameters.required("UserName")?;
            let client = call.authorize_user(name, false).await?;
            tags::page(parameters, &Identities(&client).user(name).await.map_err(failed)?.0.tags)?
        }
        "ListVirtualMFADevices" => {
            call.authorize("*", false).and(parameters.page("VirtualMFADevices", []))?
        }
        "DeleteLoginProfile" => {
            return Err(missing(format!("{} has no password", look_up(call).await?.name)));
        }
        action => match ABSENT_CREDENTIALS.iter().find(|it| it.0 == action) {
            Some((_, list)) => look_up(call).await.and(parameters.page(list, []))?,
            None => return update(call).await,
        },
    }))
}

/// Creates a user. A new user gets the rights that its name already has, whatever path a policy has limited the caller to. So a caller who
/// is not an administrator must choose a name without any rights.
async fn create(call: &Call<'_>, user: User) -> S3Result<()> {
    let client = call.authorize(&arn(&user.path, &user.name), false)?;
    let is_delegate = !is_administrator(call, &call.credential.user).await?;
    if is_delegate && is_administrator(call, &user.name).await? {
        return Err(denied(format!(
            "{} is the name of an administrator, so only administrators may create this user",
            user.name
        )));
    }
    let action = Some(Action::CreateUser(user));
    let change = Change { action, creates_user: is_delegate, ..Change::default() };
    match call.perform(Identities(&client).submit(change)).await? {
        Err(ClientError::Om(om)) if om.status == Status::PermissionDenied => {
            Err(denied(om.message.clone()))
        }
        created => created.map_err(failed),
    }
}

/// Whether a user of this name administers the cluster or S3. This tries to read a role, which the OM allows only to administrators.
async fn is_administrator(call: &Call<'_>, name: &str) -> S3Result<bool> {
    let client = call.service.own_client().for_access_id(name).for_job();
    match Identities(&client).query(Subject::Role(String::new())).await {
        Ok(_) => Ok(true),
        Err(error) if error.status() == Some(Status::PermissionDenied) => Ok(false),
        Err(error) => Err(failed(error)),
    }
}

async fn update(call: &Call<'_>) -> Answer {
    let (parameters, mut change) = (call.parameters, UserChange::default());
    match call.action() {
        "DisableUser" => change.is_disabled = Some(true),
        "EnableUser" => change.is_disabled = Some(false),
        "RevokeUserSessions" => change.ends_sessions = true,
        "TagUser" => change.tags = parameters.tags()?,
        "UntagUser" => change.removed_tags = parameters.list("TagKeys", "")?,
        _ => return Ok(None),
    }
    let name = parameters.required("UserName")?;
    let client = call.authorize_user(name, false).await?;
    // The gateway makes this check itself, because after an Allow the OM sees only the gateway as the caller.
    if change.is_disabled == Some(true) && call.service.short_name(name) == call.user {
        return Err(invalid("administrators cannot disable themselves"));
    }
    call.change(&client, Action::UpdateUser(UserChange { name: name.to_owned(), ..change }))
        .await?;
    Ok(Some(String::new()))
}

async fn identity_of(client: &OzoneClient, name: &str) -> S3Result<Identity> {
    let found = client.s3_identity(name, SignFor::Text(String::new())).await;
    found.map(|(_, user)| user).map_err(|error| match error.status() {
        Some(Status::AccessIdNotFound) => missing(format!("user {name} does not exist")),
        _ => failed(error),
    })
}

pub(super) async fn look_up(call: &Call<'_>) -> S3Result<Identity> {
    let name = call.parameters.required("UserName")?;
    identity_of(&call.authorize_user(name, false).await?, name).await
}

async fn delete(call: &Call<'_>) -> S3Result<String> {
    let name = call.parameters.required("UserName")?;
    let client = call.authorize_user(name, false).await?;
    let (found, (user, keys)) =
        (identity_of(&client, name).await?, Identities(&client).user(name).await.map_err(failed)?);
    let has_policies = !(found.policies.is_empty() && user.attached_policies.is_empty());
    if has_policies || !(keys.is_empty() && found.groups.is_empty()) {
        return Err(conflict(format!("{name} still has access keys, policies or groups")));
    }
    call.change(&client, Action::DeleteUser(name.to_owned())).await.map(|()| String::new())
}

/// Returns the name of the inline policy of a user or group that a request sets or deletes, and its document if it is set.
pub(super) fn inline_policy<'a>(call: &Call<'a>) -> S3Result<(&'a str, Option<String>)> {
    let name = call.parameters.required("PolicyName")?;
    if call.action().starts_with("Delete") {
        return Ok((name, None));
    }
    identity::check_policy_name(name).map_err(invalid)?;
    let stored = s3_policy::validate_user_policy(call.parameters.required("PolicyDocument")?);
    Ok((name, Some(stored.map_err(malformed)?)))
}

async fn set_policy(call: &Call<'_>) -> S3Result<String> {
    let user = call.parameters.required("UserName")?;
    let client = call.authorize_user(user, false).await?;
    let (name, document) = inline_policy(call)?;
    let request = client.set_s3_user_policy(user, name, document);
    call.perform(request).await?.map(|()| String::new()).map_err(failed_or_limited)
}
