//! Writes the current state as a manifest. The result has no secrets, because the OM never returns them.

use std::collections::BTreeMap;

use chrono::{DateTime, SecondsFormat};
use om_proto::BucketLayoutProto;
use om_proto::identity::{Provider, ROLE_SESSION_SECONDS, check_user_name};
use om_proto::s3::{VERSIONING, VERSIONS_ON};
use ozone_client::OzoneClient;
use ozone_config::Configuration;
use serde_json::{Map, Value};

use super::compare::FENCE;
use super::state::{Bucket, Key, Rights, Role, State, User};
use super::{Manifest, ManifestError, Place, Setting, plan, yaml};

/// The gateway derives this property from the setting `lifecycle`.
const LIFECYCLE_RULES: &str = "s3.lifecycle.rules";

/// The state of a cluster as a file.
#[non_exhaustive]
pub struct Export {
    /// The text of the manifest.
    pub manifest: String,
    /// What the cluster has, and the manifest cannot state.
    pub omissions: Vec<String>,
}

/// Reads the cluster, and returns a manifest whose application would change nothing, even with `--prune`.
///
/// # Errors
/// The client's user is not an administrator, or the OMs do not respond.
pub async fn export(client: &OzoneClient, conf: &Configuration) -> Result<Export, ManifestError> {
    let whole = Place("ozone admin export".to_owned());
    let volume = plan::volume(conf).map_err(|error| whole.mistake(error))?;
    let layout = plan::layout(conf).map_err(|error| whole.mistake(error))?;
    let state = Box::pin(State::read(client, conf, &volume, &Manifest::default(), true)).await;
    let state = state.map_err(|error| ManifestError::Lookup(whole, error.into()))?;
    let mut omissions =
        vec![format!("secrets, objects, snapshots, Ozone's ACLs, and volumes other than {volume}")];
    for (name, bucket) in &state.buckets {
        let omitted = omitted_from(bucket, &volume, layout);
        if !omitted.is_empty() {
            omissions.push(format!("of bucket {name}, {}", omitted.join(", ")));
        }
    }
    Ok(Export { manifest: yaml::write(&state.to_json()), omissions })
}

/// What a bucket would lack if a manifest created it in this volume and with this layout.
fn omitted_from(bucket: &Bucket, volume: &str, layout: BucketLayoutProto) -> Vec<String> {
    let owner = bucket.owner.iter().filter(|it| check_user_name(it).is_err());
    let mut omitted: Vec<_> = owner.map(|it| format!("the owner {it}")).collect();
    if let Some((source, name)) = &bucket.source {
        omitted.extend((source != volume).then(|| format!("the source /{source}/{name}")));
        return omitted;
    }
    omitted.extend(
        (bucket.layout != layout).then(|| format!("the layout {}", bucket.layout.as_str_name())),
    );
    let others = [
        (bucket.quota_names > 0, "the namespace quota"),
        (bucket.has_replication, "the default replication"),
        (bucket.has_kms_key, "the KMS key"),
    ];
    omitted.extend(others.into_iter().filter(|it| it.0).map(|it| it.1.to_owned()));
    for (property, text) in &bucket.properties {
        let is_exported = match Setting::ALL.into_iter().find(|it| it.property() == property) {
            Some(Setting::Acl) => Setting::Acl.value_of(text).is_ok(),
            Some(setting) => setting.stored_in(&bucket.properties).is_some(),
            None => [VERSIONING, s3_authz::POLICY, LIFECYCLE_RULES].contains(&property.as_str()),
        };
        omitted.extend((!is_exported).then(|| format!("the property {property}")));
    }
    omitted
}

/// A mapping of the fields that have a value.
pub(crate) fn fields<'a>(all: impl IntoIterator<Item = (&'a str, Option<Value>)>) -> Value {
    all.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
}

/// Returns the value, or `None` if it is an empty list, mapping or string.
pub(crate) fn filled(value: impl Into<Value>) -> Option<Value> {
    let value = value.into();
    let is_empty = value == ""
        || value.as_array().is_some_and(Vec::is_empty)
        || value.as_object().is_some_and(Map::is_empty);
    (!is_empty).then_some(value)
}

/// A size with the largest unit that leaves a whole number.
pub(crate) fn size(bytes: i64) -> Value {
    let units = [("TB", 40), ("GB", 30), ("MB", 20), ("KB", 10)];
    let (unit, shift) =
        units.into_iter().find(|(_, shift)| bytes % (1 << shift) == 0).unwrap_or(("B", 0));
    format!("{}{unit}", bytes >> shift).into()
}

fn section<T>(
    all: &BTreeMap<String, T>,
    write: impl Fn(&str, &T) -> Option<Value>,
) -> Option<Value> {
    filled(fields(all.iter().map(|(name, it)| (name.as_str(), write(name, it)))))
}

fn document(stored: &str) -> Value {
    let text = s3_policy::document(stored);
    serde_json::from_str(text).ok().filter(Value::is_object).unwrap_or(text.into())
}

fn flag(is_on: bool) -> Option<Value> {
    is_on.then_some(true.into())
}

fn path(path: &str) -> Option<Value> {
    filled(path).filter(|path| path != "/")
}

fn rights(rights: &Rights) -> [(&'static str, Option<Value>); 2] {
    [
        ("attach", filled(Vec::from_iter(rights.attached.iter().cloned()))),
        ("policies", section(&rights.inline, |name, text| (name != FENCE).then(|| document(text)))),
    ]
}

fn key(key: &Key) -> Value {
    let time = |ms: u64| {
        Some(
            DateTime::from_timestamp_millis(ms.cast_signed())?
                .to_rfc3339_opts(SecondsFormat::AutoSi, true)
                .into(),
        )
    };
    fields([
        ("description", filled(&*key.description)),
        ("disabled", flag(key.is_disabled)),
        ("expires", key.expires.and_then(time)),
        ("policy", key.policy.as_deref().map(document)),
    ])
}

fn user(name: &str, user: &User) -> Option<Value> {
    let own = [
        ("path", path(&user.path)),
        ("disabled", flag(user.is_disabled)),
        ("groups", filled(Vec::from_iter(user.groups.iter().cloned()))),
        ("keys", section(&user.keys, |id, it| (id != name || it.is_disabled).then(|| key(it)))),
    ];
    (!user.is_revoked).then(|| fields(own.into_iter().chain(rights(&user.rights))))
}

fn provider(provider: &Provider) -> Value {
    fields([
        ("audiences", filled(provider.client_ids.clone())),
        ("allow-http", flag(provider.allows_http)),
        ("policy-claim", provider.policy_claim.clone().map(Value::from)),
        ("role", provider.role.clone().map(Value::from)),
        ("jwks", provider.keys.as_deref().map(|it| it.trim().into())),
        ("ca", provider.certificates.as_deref().map(|it| it.trim().into())),
    ])
}

fn role(role: &Role) -> Value {
    let seconds = Some(role.session_seconds_max).filter(|it| it != ROLE_SESSION_SECONDS.start());
    let own = [
        ("path", path(&role.path)),
        ("description", filled(&*role.description)),
        ("session-duration", seconds.map(|it| format!("{it}s").into())),
        ("tags", section(&role.tags, |_, value| Some(value.as_str().into()))),
        ("trust", Some(document(&role.trust))),
    ];
    fields(own.into_iter().chain(rights(&role.rights)))
}

fn bucket(bucket: &Bucket, account_owner: Option<&String>) -> Value {
    let is_stated = |name: &&String| check_user_name(name).is_ok() && Some(*name) != account_owner;
    let owner = ("owner", bucket.owner.as_ref().filter(is_stated).map(|it| it.as_str().into()));
    if let Some((volume, name)) = &bucket.source {
        return fields([("link", Some(format!("/{volume}/{name}").into())), owner]);
    }
    let properties = &bucket.properties;
    let own = [
        owner,
        ("versioning", properties.get(VERSIONING).map(|it| (it == VERSIONS_ON).into())),
        ("quota", bucket.quota_bytes.map(size)),
        ("policy", properties.get(s3_authz::POLICY).map(|it| document(it))),
    ];
    let settings = Setting::ALL.map(|it| (it.field(), it.stored_in(properties)));
    fields(own.into_iter().chain(settings))
}

impl State {
    pub(super) fn to_json(&self) -> Value {
        let guards = fields([
            ("access-control", self.guards.stored_access_control.map(Value::from)),
            ("single-account", flag(self.guards.single_account)),
        ]);
        let providers =
            fields(self.providers.values().map(|it| (it.url.as_str(), Some(provider(it)))));
        fields([
            ("cluster", filled(guards)),
            (
                "policies",
                section(&self.policies, |name, text| {
                    (!self.built_in.contains(name)).then(|| document(text))
                }),
            ),
            ("users", section(&self.users, user)),
            ("groups", section(&self.groups, |_, it| Some(fields(rights(it))))),
            ("providers", filled(providers)),
            ("roles", section(&self.roles, |_, it| Some(role(it)))),
            ("buckets", section(&self.buckets, |_, it| Some(bucket(it, self.account_owner())))),
        ])
    }
}
