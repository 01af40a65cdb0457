//! IAM's actions on access keys. `CreateAccessKey` also takes `Expiration`, `Policy` and `Description`, which AWS lacks.

use om_proto::identity::{AccessKey, Action, KeyChange};
use s3_identities::{Identities, new_key, times};

use super::xml::{document, element, failed, invalid, malformed, text, time};
use super::{Answer, Call};

fn fields(key: &AccessKey) -> String {
    let status = if key.is_disabled { "Inactive" } else { "Active" };
    let own = [
        key.expires.map(|it| time("Expiration", it)),
        key.policy.as_ref().map(|it| document("Policy", it)),
        Some(&key.description).filter(|it| !it.is_empty()).map(|it| text("Description", it)),
    ];
    let usual = [
        text("UserName", &key.user),
        text("AccessKeyId", &key.id),
        text("Status", status),
        time("CreateDate", key.created),
    ];
    usual.into_iter().chain(own.into_iter().flatten()).collect()
}

pub(super) async fn answer(call: &Call<'_>) -> Answer {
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
