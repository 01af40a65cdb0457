//! IAM's actions on access keys. `CreateAccessKey` also takes `Expiration`, `Policy` and `Description`, which AWS lacks.

use om_proto::Status;
use om_proto::identity::{AccessKey, Action, KeyChange};
use s3_identities::{Identities, new_key, times};
use s3s::S3Result;

use super::xml::{document, element, failed, invalid, malformed, missing, text, time};
use super::{Answer, Call};

fn fields(key: &AccessKey) -> String {
    let status = if key.is_disabled { "Inactive" } else { "Active" };
    let extensions = [
        key.expires.map(|it| time("Expiration", it)),
        key.policy.as_ref().map(|it| document("Policy", it)),
        Some(&key.description).filter(|it| !it.is_empty()).map(|it| text("Description", it)),
    ];
    let standard = [
        text("UserName", &key.user),
        text("AccessKeyId", &key.id),
        text("Status", status),
        time("CreateDate", key.created),
    ];
    standard.into_iter().chain(extensions.into_iter().flatten()).collect()
}

/// Serves `GetAccessKeyLastUsed`. Only the time is recorded, so the service and the region are `N/A`, as at AWS for an unused key.
async fn last_used(call: &Call<'_>) -> S3Result<String> {
    let id = call.parameters.required("AccessKeyId")?;
    let user = match call.own().key(id).await {
        Err(error) if error.status() == Some(Status::AccessIdNotFound) => id.to_owned(),
        found => found.map_err(failed)?.user,
    };
    let client = call.authorize_user(&user, true).await?;
    let (_, keys) = Identities(&client).user(&user).await.map_err(failed)?;
    let key = keys.iter().find(|key| key.id == id);
    let key = key.ok_or_else(|| missing(format!("the access key {id} does not exist")))?;
    let date = key.last_used.map(|it| time("LastUsedDate", it)).unwrap_or_default();
    let used = date + &text("ServiceName", "N/A") + &text("Region", "N/A");
    Ok(text("UserName", &user) + &element("AccessKeyLastUsed", &used))
}

pub(super) async fn answer(call: &Call<'_>) -> Answer {
    if call.action() == "GetAccessKeyLastUsed" {
        return last_used(call).await.map(Some);
    }
    if !["CreateAccessKey", "ListAccessKeys", "UpdateAccessKey", "DeleteAccessKey"]
        .contains(&call.action())
    {
        return Ok(None);
    }
    let (parameters, user) = (call.parameters, call.user_or_own()?);
    let client = call.authorize_user(user, true).await?;
    let change = |is_disabled| {
        parameters.required("AccessKeyId").map(|id| KeyChange {
            user: user.to_owned(),
            id: id.to_owned(),
            is_disabled,
        })
    };
    let action = match call.action() {
        "CreateAccessKey" => {
            let key = AccessKey {
                created: times::now(),
                expires: parameters
                    .raw("Expiration")
                    .map(times::expiry)
                    .transpose()
                    .map_err(invalid)?,
                policy: parameters
                    .raw("Policy")
                    .map(s3_policy::validate_user_policy)
                    .transpose()
                    .map_err(malformed)?,
                description: parameters.get("Description").unwrap_or_default().to_owned(),
                ..new_key(user).map_err(failed)?
            };
            call.change(&client, Action::CreateKey(key.clone())).await?;
            return Ok(Some(element(
                "AccessKey",
                &(fields(&key) + &text("SecretAccessKey", &key.secret)),
            )));
        }
        "ListAccessKeys" => {
            let (_, keys) = Identities(&client).user(user).await.map_err(failed)?;
            return parameters
                .page("AccessKeyMetadata", keys.iter().map(|key| (key.id.clone(), fields(key))))
                .map(Some);
        }
        "UpdateAccessKey" => match parameters.required("Status")? {
            "Active" => Action::UpdateKey(change(false)?),
            "Inactive" => Action::UpdateKey(change(true)?),
            _ => return Err(invalid("Status must be Active or Inactive")),
        },
        _ => Action::DeleteKey(change(false)?),
    };
    call.change(&client, action).await.map(|()| Some(String::new()))
}
