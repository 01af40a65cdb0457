//! Validates bucket settings with the code of the S3 operations, for `ozone admin apply`, which stores them without a gateway.

use std::pin::Pin;

use ozone_config::Configuration;
use s3_identities::manifest::{BucketRules, Properties, Setting};
use s3_policy::Policy;
use s3s::dto::{
    AccessControlPolicy, CORSConfiguration, ObjectLockConfiguration, OwnershipControls,
    PublicAccessBlockConfiguration, ServerSideEncryptionConfiguration, Tagging,
    WebsiteConfiguration,
};
use s3s::xml::{Deserialize, Deserializer};
use s3s::{S3Error, S3ErrorCode, S3Result};

use crate::api::configuration::{self, BUCKET_TAGS_MAX, to_text};
use crate::api::{lifecycle, lock, tags};
use crate::authz::admission::{ACL, BucketAccess, POLICY};
use crate::authz::grants::{self, Headers};
use crate::http::xml_schema::{self as schema, Shape};
use crate::http::{cors, websites, xml};
use crate::notify;
use crate::sse::encryption;
use crate::sse::master_keys::KeyProvider;

/// The rules of a gateway that has this configuration.
pub struct GatewayRules<'a>(pub &'a Configuration);

fn message(error: S3Error) -> String {
    error.message().unwrap_or(error.code().as_str()).to_owned()
}

fn parse<T: for<'xml> Deserialize<'xml>>(document: &str, shape: Shape) -> S3Result<T> {
    let canonical = xml::canonical(document.as_bytes(), shape)?;
    T::deserialize(&mut Deserializer::new(&canonical)).map_err(|error| {
        S3Error::with_message(
            S3ErrorCode::MalformedXML,
            format!("a field is missing, repeated or malformed: {error}"),
        )
    })
}

fn stored(
    setting: Setting,
    document: &str,
    conf: &Configuration,
) -> S3Result<Vec<(&'static str, String)>> {
    let text = match setting {
        Setting::Lifecycle => {
            return Ok(lifecycle::properties(parse(document, schema::LIFECYCLE)?)?.into());
        }
        Setting::ObjectLock => {
            lock::to_text(&parse::<ObjectLockConfiguration>(document, schema::OBJECT_LOCK)?)?
        }
        Setting::Encryption => {
            let configuration: ServerSideEncryptionConfiguration =
                parse(document, schema::ENCRYPTION)?;
            encryption::default_master_key(&configuration)?;
            to_text(&configuration)?
        }
        Setting::PublicAccessBlock => to_text(&parse::<PublicAccessBlockConfiguration>(
            document,
            schema::PUBLIC_ACCESS_BLOCK,
        )?)?,
        Setting::Ownership => {
            to_text(&parse::<OwnershipControls>(document, schema::OWNERSHIP_CONTROLS)?)?
        }
        Setting::Cors => {
            let configuration: CORSConfiguration = parse(document, schema::CORS)?;
            cors::check(&configuration)?;
            to_text(&configuration)?
        }
        Setting::Tags => {
            let tagging: Tagging = parse(document, schema::TAGGING)?;
            tags::checked(tagging.tag_set.clone(), BUCKET_TAGS_MAX)?;
            to_text(&tagging)?
        }
        Setting::Acl => {
            let canned = Some(document).filter(|it| !it.starts_with('<'));
            let policy: Option<AccessControlPolicy> = match canned {
                Some(_) => None,
                None => Some(parse(document, schema::ACCESS_CONTROL_POLICY)?),
            };
            grants::to_keep(canned, &Headers::default(), policy.as_ref())?.unwrap_or_default()
        }
        Setting::Website => {
            let site: WebsiteConfiguration = parse(document, schema::WEBSITE)?;
            websites::check(&site)?;
            to_text(&site)?
        }
        Setting::Notifications => {
            notify::configuration::of_manifest(&parse(document, schema::NOTIFICATION)?, conf)?
        }
    };
    Ok(vec![(setting.property(), text)])
}

impl BucketRules for GatewayRules<'_> {
    fn properties(&self, setting: Setting, xml: Option<&str>) -> Result<Properties, String> {
        let properties = match (xml, setting) {
            (Some(document), _) => stored(setting, document, self.0).map_err(message)?,
            (None, Setting::ObjectLock) => {
                return Err("Object Lock cannot be disabled once it has been enabled".to_owned());
            }
            (None, Setting::Lifecycle) => {
                lifecycle::PROPERTIES.map(|name| (name, String::new())).into()
            }
            (None, _) => vec![(setting.property(), String::new())],
        };
        Ok(properties.into_iter().map(|(name, text)| (name.to_owned(), text)).collect())
    }

    fn check_change(&self, old: &Properties, new: &Properties) -> Result<(), String> {
        let gets = |name: &str| new.get(name).filter(|it| old.get(name) != Some(it));
        if let Some(policy) = gets(POLICY) {
            let policy = Policy::read(policy, false)?;
            BucketAccess::of(new)
                .and_then(|access| access.check_policy(&policy))
                .map_err(message)?;
        }
        if let Some(acl) = gets(ACL) {
            BucketAccess::of(new).and_then(|access| access.check_acl(acl)).map_err(message)?;
        }
        if gets(configuration::OWNERSHIP).is_some() {
            BucketAccess::of(new).and_then(|access| access.check_new()).map_err(message)?;
        }
        Ok(())
    }

    fn check_master_key<'a>(
        &'a self,
        properties: &'a Properties,
    ) -> Pin<Box<dyn Future<Output = Result<(), String>> + Send + 'a>> {
        Box::pin(async move {
            let found: Option<ServerSideEncryptionConfiguration> =
                configuration::read(properties, Setting::Encryption.property()).map_err(message)?;
            let Some(found) = found else { return Ok(()) };
            let master = encryption::default_master_key(&found).map_err(message)?;
            let provider = KeyProvider::load(self.0).map_err(|error| format!("{error:#}"))?;
            provider.make(master.as_deref(), &[0; 16]).await.map(drop).map_err(message)
        })
    }
}
