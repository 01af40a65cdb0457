//! IAM's actions that attach named policies to a user, group or role, detach them and list them.

use om_proto::identity::{Action, Attachment, Holder};
use ozone_client::OzoneClient;
use s3_identities::Identities;
use s3s::S3Result;

use super::xml::{failed, text};
use super::{Call, groups, policies, roles};

pub(super) fn serves(action: &str) -> bool {
    let changed = ["Attach", "Detach"]
        .iter()
        .find_map(|verb| action.strip_prefix(verb)?.strip_suffix("Policy"));
    let listed = action.strip_prefix("ListAttached").and_then(|it| it.strip_suffix("Policies"));
    matches!(changed.or(listed), Some("User" | "Group" | "Role"))
}

/// The holder that the request names, its attached policies, and the client with which to change them.
async fn authorized(call: &Call<'_>) -> S3Result<(Holder, Vec<String>, OzoneClient)> {
    if call.action().contains("Group") {
        let (group, client) = groups::authorized(call).await?;
        return Ok((Holder::group(group.name), group.attached_policies, client));
    }
    if call.action().contains("Role") {
        let (role, client) = roles::authorized(call).await?;
        return Ok((Holder::role(role.name), role.attached_policies, client));
    }
    let name = call.parameters.required("UserName")?;
    let client = call.authorize_user(name, false).await?;
    let (user, _) = Identities(&client).user(name).await.map_err(failed)?;
    Ok((Holder::user(name), user.attached_policies, client))
}

pub(super) async fn answer(call: &Call<'_>) -> S3Result<String> {
    let (holder, attached, client) = authorized(call).await?;
    if call.action().starts_with("List") {
        let mut shown = Vec::new();
        for name in attached {
            let policy = call.own().policy(&name).await.map_err(failed)?;
            shown.extend(policy.filter(|it| call.parameters.selects(&it.path)).map(|policy| {
                (name, text("PolicyName", &policy.name) + &text("PolicyArn", &policy.arn()))
            }));
        }
        return call.parameters.page("AttachedPolicies", shown);
    }
    let action = if call.action().starts_with("Attach") { Action::Attach } else { Action::Detach };
    call.change(&client, action(Attachment::new(policies::named(call)?, holder))).await?;
    Ok(String::new())
}
