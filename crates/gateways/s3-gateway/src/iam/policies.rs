//! IAM's actions on named policies, which IAM calls managed policies, and on their versions.

use om_proto::identity::{Action, NamedPolicy, PolicyChange, PolicyVersion};
use ozone_client::OzoneClient;
use s3_identities::Identities;
use s3_policy::{validate_role_policy, validate_user_policy};
use s3s::S3Result;

use super::xml::{conflict, document, element, failed, invalid, malformed, missing, text, time};
use super::{Answer, Call, tags};
use crate::http::errors::excerpt;

/// The ARN of a policy that is not built in.
fn resource(path: &str, name: &str) -> String {
    format!("arn:aws:iam:::policy{path}{name}")
}

/// The name in `PolicyArn`. As for a role, the account and the path are ignored.
pub(super) fn named<'a>(call: &Call<'a>) -> S3Result<&'a str> {
    let arn = call.parameters.required("PolicyArn")?;
    let path =
        arn.strip_prefix("arn:").and_then(|it| it.splitn(5, ':').nth(4)?.strip_prefix("policy/"));
    let name = path.and_then(|path| path.rsplit('/').next()).filter(|name| !name.is_empty());
    name.ok_or_else(|| {
        invalid(format!("PolicyArn must be {}, got {}", resource("/", "NAME"), excerpt(arn)))
    })
}

fn version_number(call: &Call<'_>) -> S3Result<u32> {
    let id = call.parameters.required("VersionId")?;
    let number = id.strip_prefix('v').and_then(|number| number.parse().ok());
    number.ok_or_else(|| invalid(format!("VersionId must be v and a number, got {}", excerpt(id))))
}

/// Returns `PolicyDocument` in its stored form. It may be valid for users or for roles; the OM checks whether it fits a holder.
fn stated_document(call: &Call<'_>) -> S3Result<String> {
    let text = call.parameters.required("PolicyDocument")?;
    validate_user_policy(text).or_else(|_| validate_role_policy(text)).map_err(malformed)
}

fn fields(policy: &NamedPolicy) -> String {
    let updated = policy.versions.last().map_or(policy.created, |version| version.created);
    let description = Some(&policy.description).filter(|it| !it.is_empty());
    [
        text("PolicyName", &policy.name),
        text("PolicyId", &policy.id),
        text("Arn", &policy.arn()),
        text("Path", &policy.path),
        text("DefaultVersionId", &format!("v{}", policy.default_version)),
        text("AttachmentCount", &policy.holders.len().to_string()),
        text("PermissionsBoundaryUsageCount", "0"),
        text("IsAttachable", "true"),
        description.map(|it| text("Description", it)).unwrap_or_default(),
        time("CreateDate", policy.created),
        time("UpdateDate", updated),
        tags::any(&policy.tags),
    ]
    .concat()
}

fn version_fields(policy: &NamedPolicy, version: &PolicyVersion) -> String {
    text("VersionId", &format!("v{}", version.number))
        + &text("IsDefaultVersion", &(version.number == policy.default_version).to_string())
        + &time("CreateDate", version.created)
}

async fn existing(identities: Identities<'_>, name: &str) -> S3Result<NamedPolicy> {
    let found = identities.policy(name).await.map_err(failed)?;
    found.ok_or_else(|| missing(format!("policy {} does not exist", excerpt(name))))
}

/// The policy that the request names, as the caller may read it, and the client with which to change it.
async fn authorized(call: &Call<'_>) -> S3Result<(NamedPolicy, OzoneClient)> {
    let name = named(call)?;
    let found = call.own().policy(name).await.map_err(failed)?;
    let client =
        call.authorize(&found.map_or_else(|| resource("/", name), |it| it.arn()), false)?;
    Ok((existing(Identities(&client), name).await?, client))
}

pub(super) async fn answer(call: &Call<'_>) -> Answer {
    let parameters = call.parameters;
    Ok(Some(match call.action() {
        "CreatePolicy" => create(call).await?,
        "GetPolicy" => element("Policy", &fields(&authorized(call).await?.0)),
        "ListPolicies" => list(call).await?,
        "ListEntitiesForPolicy" => list_holders(call).await?,
        "ListPolicyTags" => tags::page(parameters, &authorized(call).await?.0.tags)?,
        "DeletePolicy" => {
            let (policy, client) = authorized(call).await?;
            if let Some(holder) = policy.holders.first() {
                return Err(conflict(format!(
                    "policy {} is still attached to {holder}",
                    policy.name
                )));
            }
            call.change(&client, Action::DeletePolicy(policy.name)).await.map(|()| String::new())?
        }
        "CreatePolicyVersion" => create_version(call).await?,
        "GetPolicyVersion" => {
            let ((policy, _), number) = (authorized(call).await?, version_number(call)?);
            let absent = || missing(format!("policy {} has no version v{number}", policy.name));
            let version = policy.version(number).ok_or_else(absent)?;
            element(
                "PolicyVersion",
                &(document("Document", &version.document) + &version_fields(&policy, version)),
            )
        }
        "ListPolicyVersions" => {
            let (policy, _) = authorized(call).await?;
            // AWS lists the newest first.
            let place = |version: &PolicyVersion| format!("{:010}", u32::MAX - version.number);
            parameters.page(
                "Versions",
                policy.versions.iter().map(|it| (place(it), version_fields(&policy, it))),
            )?
        }
        _ => return update(call).await,
    }))
}

async fn create(call: &Call<'_>) -> S3Result<String> {
    let parameters = call.parameters;
    let (name, path) = (parameters.required("PolicyName")?, parameters.get("Path").unwrap_or("/"));
    let client = call.authorize(&resource(path, name), false)?;
    let policy = NamedPolicy {
        path: path.to_owned(),
        description: parameters.get("Description").unwrap_or_default().to_owned(),
        tags: parameters.tags()?,
        ..NamedPolicy::new(name, stated_document(call)?)
    };
    call.change(&client, Action::CreatePolicy(policy)).await?;
    Ok(element("Policy", &fields(&existing(call.own(), name).await?)))
}

async fn list(call: &Call<'_>) -> S3Result<String> {
    let parameters = call.parameters;
    let mut all = Identities(&call.authorize("*", false)?).policies().await.map_err(failed)?;
    match parameters.get("Scope").unwrap_or("All") {
        "All" => {}
        "AWS" => all.retain(|policy| policy.is_built_in),
        "Local" => all.retain(|policy| !policy.is_built_in),
        _ => return Err(invalid("Scope must be All, AWS or Local")),
    }
    if parameters.flag("OnlyAttached")? {
        all.retain(|policy| !policy.holders.is_empty());
    }
    all.retain(|policy| parameters.selects(&policy.path) && !asks_for_boundaries(call));
    parameters.page("Policies", all.iter().map(|it| (it.name.clone(), fields(it))))
}

/// Whether the request asks only for permissions boundaries. No policy is used as one, so the result is then empty.
fn asks_for_boundaries(call: &Call<'_>) -> bool {
    call.parameters.get("PolicyUsageFilter") == Some("PermissionsBoundary")
}

async fn list_holders(call: &Call<'_>) -> S3Result<String> {
    call.parameters.reject("PathPrefix", "list all holders instead")?;
    let (policy, filter) = (authorized(call).await?.0, call.parameters.get("EntityFilter"));
    let holders = policy.holders.iter().filter(|holder| {
        !asks_for_boundaries(call)
            && filter.is_none_or(|kind| kind.eq_ignore_ascii_case(holder.parts().0))
    });
    let (shown, end) =
        call.parameters.select_page(holders.map(|it| (it.to_string(), it.parts())))?;
    let list = |kind: &str| {
        let alike = shown.iter().filter(|it| it.0.eq_ignore_ascii_case(kind));
        let members = alike.map(|it| element("member", &text(&format!("{kind}Name"), it.1)));
        element(&format!("Policy{kind}s"), &members.collect::<String>())
    };
    Ok(["Group", "User", "Role"].map(list).concat() + &end)
}

async fn create_version(call: &Call<'_>) -> S3Result<String> {
    let (policy, client) = authorized(call).await?;
    let stored = stated_document(call)?;
    let change = PolicyChange {
        name: policy.name.clone(),
        new_version: Some(PolicyVersion::new(&stored)),
        is_new_default: call.parameters.flag("SetAsDefault")?,
        ..PolicyChange::default()
    };
    call.change(&client, Action::UpdatePolicy(change)).await?;
    let changed = existing(call.own(), &policy.name).await?;
    let version = changed.versions.iter().rfind(|version| version.document == stored);
    let version = version.ok_or_else(|| missing("the new version was deleted meanwhile"))?;
    Ok(element("PolicyVersion", &version_fields(&changed, version)))
}

async fn update(call: &Call<'_>) -> Answer {
    let (parameters, mut change) = (call.parameters, PolicyChange::default());
    match call.action() {
        "SetDefaultPolicyVersion" => change.default_version = Some(version_number(call)?),
        "DeletePolicyVersion" => change.removed_version = Some(version_number(call)?),
        "TagPolicy" => change.tags = parameters.tags()?,
        "UntagPolicy" => change.removed_tags = parameters.list("TagKeys", "")?,
        _ => return Ok(None),
    }
    let (policy, client) = authorized(call).await?;
    if change.removed_version == Some(policy.default_version) {
        return Err(conflict(format!(
            "the default version of policy {} cannot be deleted",
            policy.name
        )));
    }
    call.change(&client, Action::UpdatePolicy(PolicyChange { name: policy.name, ..change }))
        .await?;
    Ok(Some(String::new()))
}
