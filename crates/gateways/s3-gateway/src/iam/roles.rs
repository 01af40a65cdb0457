//! IAM's actions on roles and their policies.

use om_proto::identity::{Action, Entry, Role, RoleChange};
use ozone_client::OzoneClient;
use s3_identities::Identities;
use s3_policy::{roles, validate_role_policy, validate_trust_policy};
use s3s::S3Result;

use super::xml::{conflict, document, element, escaped, failed, malformed, missing, text, time};
use super::{Answer, Call, tags};

fn fields(role: &Role) -> String {
    [
        text("Path", &role.path),
        text("RoleName", &role.name),
        text("RoleId", &role.id),
        text("Arn", &roles::arn(&role.path, &role.name)),
        time("CreateDate", role.created),
        document("AssumeRolePolicyDocument", &role.trust_policy),
        text("Description", &role.description),
        text("MaxSessionDuration", &role.session_seconds_max.to_string()),
        tags::all(&role.tags),
    ]
    .concat()
}

/// The role that the request names, as the caller may read it, and the client with which to change it.
pub(super) async fn authorized(call: &Call<'_>) -> S3Result<(Role, OzoneClient)> {
    let name = call.parameters.required("RoleName")?;
    let found = call.own().role(name).await.map_err(failed)?;
    let client = call.authorize(
        &found.map_or_else(|| roles::arn("/", name), |it| roles::arn(&it.path, &it.name)),
        false,
    )?;
    let role = Identities(&client).role(name).await.map_err(failed)?;
    Ok((role.ok_or_else(|| missing(format!("role {name} does not exist")))?, client))
}

pub(super) async fn answer(call: &Call<'_>) -> Answer {
    let parameters = call.parameters;
    Ok(Some(match call.action() {
        "CreateRole" => create(call).await?,
        "GetRole" => element("Role", &fields(&authorized(call).await?.0)),
        "ListRoles" => {
            let all = Identities(&call.authorize("*", false)?).roles().await.map_err(failed)?;
            let shown = all.iter().filter(|it| parameters.selects(&it.path));
            parameters.page("Roles", shown.map(|it| (it.name.to_ascii_lowercase(), fields(it))))?
        }
        "DeleteRole" => {
            let (role, client) = authorized(call).await?;
            if !(role.policies.is_empty() && role.attached_policies.is_empty()) {
                return Err(conflict(format!("role {} still has policies", role.name)));
            }
            call.change(&client, Action::DeleteRole(role.name)).await.map(|()| String::new())?
        }
        "GetRolePolicy" => {
            let ((role, _), name) = (authorized(call).await?, parameters.required("PolicyName")?);
            let found = role.policies.iter().find(|it| it.name == name);
            let found =
                found.ok_or_else(|| missing(format!("role {} has no policy {name}", role.name)))?;
            text("RoleName", &role.name)
                + &text("PolicyName", name)
                + &document("PolicyDocument", &found.value)
        }
        "ListRolePolicies" => parameters.page(
            "PolicyNames",
            authorized(call)
                .await?
                .0
                .policies
                .iter()
                .map(|it| (it.name.clone(), escaped(&it.name))),
        )?,
        "ListRoleTags" => tags::page(parameters, &authorized(call).await?.0.tags)?,
        "UpdateRoleDescription" => {
            let (role, client) = authorized(call).await?;
            let description = parameters.raw("Description").unwrap_or_default().to_owned();
            let change = RoleChange {
                name: role.name.clone(),
                description: Some(description.clone()),
                ..RoleChange::default()
            };
            call.change(&client, Action::UpdateRole(change)).await?;
            element("Role", &fields(&Role { description, ..role }))
        }
        // There are no instance profiles, but Terraform lists them.
        "ListInstanceProfilesForRole" => {
            authorized(call).await.and_then(|_| parameters.page("InstanceProfiles", []))?
        }
        _ => return update(call).await,
    }))
}

async fn create(call: &Call<'_>) -> S3Result<String> {
    let parameters = call.parameters;
    parameters.reject("PermissionsBoundary", "attach a policy with a Deny instead")?;
    let (name, path) = (parameters.required("RoleName")?, parameters.get("Path").unwrap_or("/"));
    let client = call.authorize(&roles::arn(path, name), false)?;
    let role = Role {
        name: name.to_owned(),
        path: path.to_owned(),
        trust_policy: validate_trust_policy(parameters.required("AssumeRolePolicyDocument")?)
            .map_err(malformed)?,
        session_seconds_max: parameters.number("MaxSessionDuration")?.unwrap_or_default(),
        description: parameters.get("Description").unwrap_or_default().to_owned(),
        tags: parameters.tags()?,
        ..Role::default()
    };
    call.change(&client, Action::CreateRole(role)).await?;
    let created = call.own().role(name).await.map_err(failed)?;
    Ok(element(
        "Role",
        &fields(&created.ok_or_else(|| missing(format!("role {name} was deleted meanwhile")))?),
    ))
}

async fn update(call: &Call<'_>) -> Answer {
    let (parameters, mut change) = (call.parameters, RoleChange::default());
    match call.action() {
        "UpdateRole" => {
            change.description = parameters.raw("Description").map(str::to_owned);
            change.session_seconds_max = parameters.number("MaxSessionDuration")?;
        }
        "UpdateAssumeRolePolicy" => {
            change.trust_policy = Some(
                validate_trust_policy(parameters.required("PolicyDocument")?).map_err(malformed)?,
            )
        }
        "PutRolePolicy" => {
            let stored =
                validate_role_policy(parameters.required("PolicyDocument")?).map_err(malformed)?;
            change.policies.push(Entry::new(parameters.required("PolicyName")?, stored));
        }
        "DeleteRolePolicy" => {
            change.removed_policies.push(parameters.required("PolicyName")?.to_owned())
        }
        "TagRole" => change.tags = parameters.tags()?,
        "UntagRole" => change.removed_tags = parameters.list("TagKeys", "")?,
        _ => return Ok(None),
    }
    let (role, client) = authorized(call).await?;
    call.change(&client, Action::UpdateRole(RoleChange { name: role.name, ..change }))
        .await
        .map(|()| Some(String::new()))
}
