//! IAM's actions on users and their policies.

use http::StatusCode;
use om_proto::Status;
use om_proto::identity::{self, Action, User};
use ozone_client::OzoneClient;
use ozone_client::s3_secret::{Identity, SignFor};
use s3_identities::{Identities, is_unsupported};
use s3s::S3Result;

use super::xml::{
    self, conflict, document, element, failed, invalid, malformed, missing, text, time,
};
use super::{Answer, Call};

/// An empty path is the root.
pub(super) fn arn(path: &str, name: &str) -> String {
    format!("arn:aws:iam:::user{}{name}", if path.is_empty() { "/" } else { path })
}

fn fields(User { name, path, created, .. }: &User) -> String {
    let shown_path = if path.is_empty() { "/" } else { path };
    text("Path", shown_path)
        + &text("UserName", name)
        + &text("UserId", name)
        + &text("Arn", &arn(path, name))
        + &time("CreateDate", *created)
}

impl Call<'_> {
    /// `UserName`, or else the caller.
    pub(super) fn user_or_own(&self) -> S3Result<&str> {
        match self.parameters.get("UserName") {
            None if self.credential.role.is_none() => Ok(&self.credential.user),
            _ => self.parameters.required("UserName"),
        }
    }

    /// The client with which to act on a user. With `is_for_all`, users need no Allow for themselves.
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
            parameters.reject("PermissionsBoundary", "there are no managed policies")?;
            let (name, path) =
                (parameters.required("UserName")?, parameters.get("Path").unwrap_or("/"));
            let user = User { name: name.to_owned(), path: path.to_owned(), ..User::default() };
            call.change(&call.authorize(&arn(path, name), false)?, Action::CreateUser(user))
                .await?;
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
            let prefix = parameters.get("PathPrefix").filter(|it| *it != "/").unwrap_or_default();
            parameters.page(
                "Users",
                users
                    .iter()
                    .filter(|it| it.path.starts_with(prefix))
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
        "ListGroupsForUser" => {
            let group = |name: String| {
                let arn = format!("arn:aws:iam:::group/{name}");
                let xml = text("Path", "/")
                    + &text("GroupName", &name)
                    + &text("GroupId", &name)
                    + &text("Arn", &arn)
                    + &time("CreateDate", 0);
                (name, xml)
            };
            parameters.page("Groups", look_up(call).await?.groups.into_iter().map(group))?
        }
        "ListAttachedUserPolicies" => {
            look_up(call).await.and_then(|_| parameters.page("AttachedPolicies", []))?
        }
        _ => return Ok(None),
    }))
}

async fn identity_of(client: &OzoneClient, name: &str) -> S3Result<Identity> {
    let found = client.s3_identity(name, SignFor::Text(String::new())).await;
    found.map(|(_, user)| user).map_err(|error| match error.status() {
        Some(Status::AccessIdNotFound) => missing(format!("user {name} does not exist")),
        _ => failed(error),
    })
}

async fn look_up(call: &Call<'_>) -> S3Result<Identity> {
    let name = call.parameters.required("UserName")?;
    identity_of(&call.authorize_user(name, false).await?, name).await
}

async fn delete(call: &Call<'_>) -> S3Result<String> {
    let name = call.parameters.required("UserName")?;
    let client = call.authorize_user(name, false).await?;
    let (found, (_, keys)) =
        (identity_of(&client, name).await?, Identities(&client).user(name).await.map_err(failed)?);
    if !(keys.is_empty() && found.policies.is_empty() && found.groups.is_empty()) {
        return Err(conflict(format!("{name} still has access keys, policies or groups")));
    }
    call.change(&client, Action::DeleteUser(name.to_owned())).await.map(|()| String::new())
}

async fn set_policy(call: &Call<'_>) -> S3Result<String> {
    let (user, name) =
        (call.parameters.required("UserName")?, call.parameters.required("PolicyName")?);
    let client = call.authorize_user(user, false).await?;
    call.check_unrestricted()?;
    let document = match call.action() {
        "PutUserPolicy" => {
            identity::check_policy_name(name).map_err(invalid)?;
            Some(
                s3_policy::validate_user_policy(call.parameters.required("PolicyDocument")?)
                    .map_err(malformed)?,
            )
        }
        _ => None,
    };
    let set = client.set_s3_user_policy(user, name, document).await;
    call.keys.forget();
    set.map(|()| String::new()).map_err(|error| match error.status() {
        Some(Status::InvalidRequest) => {
            xml::error("LimitExceeded", StatusCode::CONFLICT, error.to_string())
        }
        _ => failed(error),
    })
}
