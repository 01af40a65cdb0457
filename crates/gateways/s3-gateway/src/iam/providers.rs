//! IAM's actions on OpenID Connect providers.

use om_proto::identity::{Action, Provider, ProviderChange, provider_name};
use s3_identities::Identities;
use s3_policy::roles::{PROVIDER_ARN, provider_in};
use s3s::S3Result;

use super::xml::{element, failed, invalid, text, time};
use super::{Answer, Call, tags};

fn arn(name: &str) -> String {
    format!("{PROVIDER_ARN}{name}")
}

fn list(name: &str, members: &[String]) -> String {
    element(name, &members.iter().map(|it| text("member", it)).collect::<String>())
}

fn named<'a>(call: &Call<'a>) -> S3Result<&'a str> {
    let given = call.parameters.required("OpenIDConnectProviderArn")?;
    provider_in(given)
        .ok_or_else(|| invalid(format!("OpenIDConnectProviderArn must be {PROVIDER_ARN}HOST/PATH")))
}

pub(super) async fn answer(call: &Call<'_>) -> Answer {
    let parameters = call.parameters;
    let client_ids = || parameters.required("ClientID").map(|id| vec![id.to_owned()]);
    let action = match call.action() {
        "CreateOpenIDConnectProvider" => {
            let (url, client_ids, thumbprints) = (
                parameters.required("Url")?,
                parameters.list("ClientIDList", "")?,
                parameters.list("ThumbprintList", "")?,
            );
            let (arn, provider) = (
                arn(provider_name(url)),
                Provider {
                    url: url.to_owned(),
                    client_ids,
                    thumbprints,
                    tags: parameters.tags()?,
                    ..Provider::default()
                },
            );
            call.change(&call.authorize(&arn, false)?, Action::CreateProvider(provider)).await?;
            return Ok(Some(text("OpenIDConnectProviderArn", &arn)));
        }
        "GetOpenIDConnectProvider" => {
            let name = named(call)?;
            let Provider { client_ids, thumbprints, created, tags, .. } =
                Identities(&call.authorize(&arn(name), false)?)
                    .provider(name)
                    .await
                    .map_err(failed)?;
            let fields = [
                text("Url", name),
                list("ClientIDList", &client_ids),
                list("ThumbprintList", &thumbprints),
                time("CreateDate", created),
                tags::any(&tags),
            ];
            return Ok(Some(fields.concat()));
        }
        "ListOpenIDConnectProviders" => {
            let all = Identities(&call.authorize("*", false)?).providers().await.map_err(failed)?;
            let members: String = all
                .iter()
                .map(|it| element("member", &text("Arn", &arn(provider_name(&it.url)))))
                .collect();
            return Ok(Some(element("OpenIDConnectProviderList", &members)));
        }
        "AddClientIDToOpenIDConnectProvider" => Action::UpdateProvider(ProviderChange {
            name: named(call)?.to_owned(),
            client_ids: client_ids()?,
            ..ProviderChange::default()
        }),
        "RemoveClientIDFromOpenIDConnectProvider" => Action::UpdateProvider(ProviderChange {
            name: named(call)?.to_owned(),
            removed_client_ids: client_ids()?,
            ..ProviderChange::default()
        }),
        "ListOpenIDConnectProviderTags" => {
            let name = named(call)?;
            let provider = Identities(&call.authorize(&arn(name), false)?).provider(name).await;
            return tags::page(parameters, &provider.map_err(failed)?.tags).map(Some);
        }
        "TagOpenIDConnectProvider" => Action::UpdateProvider(ProviderChange {
            name: named(call)?.to_owned(),
            tags: parameters.tags()?,
            ..ProviderChange::default()
        }),
        "UntagOpenIDConnectProvider" => Action::UpdateProvider(ProviderChange {
            name: named(call)?.to_owned(),
            removed_tags: parameters.list("TagKeys", "")?,
            ..ProviderChange::default()
        }),
        "DeleteOpenIDConnectProvider" => Action::DeleteProvider(named(call)?.to_owned()),
        _ => return Ok(None),
    };
    call.change(&call.authorize(&arn(named(call)?), false)?, action)
        .await
        .map(|()| Some(String::new()))
}
