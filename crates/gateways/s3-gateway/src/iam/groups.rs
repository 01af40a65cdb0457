//! IAM's actions on groups, their members and their inline policies.

use std::collections::BTreeMap;

use om_proto::identity::{Action, Group, User};
use ozone_client::OzoneClient;
use s3_identities::Identities;
use s3s::S3Result;

use super::xml::{
    conflict, document, element, escaped, failed, failed_or_limited, missing, text, time,
};
use super::{Answer, Call, users};

fn arn(path: &str, name: &str) -> String {
    format!("arn:aws:iam:::group{path}{name}")
}

fn fields(Group { name, path, created, .. }: &Group) -> String {
    text("Path", path)
        + &text("GroupName", name)
        + &text("GroupId", name)
        + &text("Arn", &arn(path, name))
        + &time("CreateDate", *created)
}

/// The group that the request names, as the caller may read it, and the client with which to change it.
pub(super) async fn authorized(call: &Call<'_>) -> S3Result<(Group, OzoneClient)> {
    let name = call.parameters.required("GroupName")?;
    let found = call.own().group(name).await.map_err(failed)?;
    let client = call.authorize(&arn(found.as_ref().map_or("/", |it| &it.path), name), false)?;
    let group = Identities(&client).group(name).await.map_err(failed)?;
    Ok((group.ok_or_else(|| missing(format!("group {name} does not exist")))?, client))
}

pub(super) async fn answer(call: &Call<'_>) -> Answer {
    let parameters = call.parameters;
    Ok(Some(match call.action() {
        "CreateGroup" => create(call).await?,
        "GetGroup" => get(call).await?,
        "ListGroups" => {
            let all = Identities(&call.authorize("*", false)?).groups().await.map_err(failed)?;
            let shown = all.iter().filter(|it| parameters.selects(&it.path));
            parameters.page("Groups", shown.map(|it| (it.name.clone(), fields(it))))?
        }
        "ListGroupsForUser" => {
            let mut own = Vec::new();
            for name in users::look_up(call).await?.groups {
                own.extend(
                    call.own().group(&name).await.map_err(failed)?.map(|it| (name, fields(&it))),
                );
            }
            parameters.page("Groups", own)?
        }
        "DeleteGroup" => {
            let (group, client) = authorized(call).await?;
            if !(group.members.is_empty()
                && group.policies.is_empty()
                && group.attached_policies.is_empty())
            {
                return Err(conflict(format!(
                    "group {} still has members or policies",
                    group.name
                )));
            }
            call.change(&client, Action::DeleteGroup(group.name)).await.map(|()| String::new())?
        }
        "AddUserToGroup" | "RemoveUserFromGroup" => {
            let ((group, client), user) =
                (authorized(call).await?, parameters.required("UserName")?);
            let request =
                client.set_s3_group_member(&group.name, user, call.action() == "AddUserToGroup");
            call.perform(request).await?.map(|()| String::new()).map_err(failed_or_limited)?
        }
        "PutGroupPolicy" | "DeleteGroupPolicy" => {
            let (group, client) = authorized(call).await?;
            let (name, document) = users::inline_policy(call)?;
            let request = client.set_s3_group_policy(&group.name, name, document);
            call.perform(request).await?.map(|()| String::new()).map_err(failed_or_limited)?
        }
        "GetGroupPolicy" => {
            let ((group, _), name) = (authorized(call).await?, parameters.required("PolicyName")?);
            let found = group.policies.iter().find(|it| it.name == name);
            let found = found
                .ok_or_else(|| missing(format!("group {} has no policy {name}", group.name)))?;
            text("GroupName", &group.name)
                + &text("PolicyName", name)
                + &document("PolicyDocument", &found.value)
        }
        "ListGroupPolicies" => {
            let policies = authorized(call).await?.0.policies;
            parameters.page(
                "PolicyNames",
                policies.iter().map(|it| (it.name.clone(), escaped(&it.name))),
            )?
        }
        _ => return Ok(None),
    }))
}

async fn create(call: &Call<'_>) -> S3Result<String> {
    let (name, path) =
        (call.parameters.required("GroupName")?, call.parameters.get("Path").unwrap_or("/"));
    let group = Group { name: name.to_owned(), path: path.to_owned(), ..Group::default() };
    call.change(&call.authorize(&arn(path, name), false)?, Action::CreateGroup(group)).await?;
    let created = call.own().group(name).await.map_err(failed)?;
    let created = created.ok_or_else(|| missing(format!("group {name} was deleted meanwhile")))?;
    Ok(element("Group", &fields(&created)))
}

async fn get(call: &Call<'_>) -> S3Result<String> {
    let (group, _) = authorized(call).await?;
    let all = call.own().users().await.map_err(failed)?;
    let mut all: BTreeMap<_, _> = all.into_iter().map(|user| (user.name.clone(), user)).collect();
    // A member whose secret was revoked is not listed as a user, but stays in the group.
    let members = group.members.iter().map(|name| {
        let user =
            all.remove(name).unwrap_or_else(|| User { name: name.clone(), ..User::default() });
        (name.clone(), users::fields(&user))
    });
    Ok(element("Group", &fields(&group)) + &call.parameters.page("Users", members)?)
}
