//! The JSON that Ranger Admin sends, and that a plugin keeps in its cache directory.

use std::collections::BTreeMap;
use std::ops::Deref;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

/// A document is truncated, is no JSON, or is another kind of document.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct ParseError(pub(crate) String);

pub(crate) fn parse<T: DeserializeOwned>(json: &[u8]) -> Result<T, ParseError> {
    let json = json.strip_prefix("\u{feff}".as_bytes()).unwrap_or(json);
    serde_json::from_slice(json).map_err(|error| {
        let what = if error.is_eof() { "the JSON is truncated" } else { "malformed JSON" };
        ParseError(format!("{what}: {error}"))
    })
}

/// A field that Ranger omits, or sets to `null`, if it is empty.
#[derive(Default, Debug)]
pub(crate) struct OrEmpty<T>(pub T);

impl<'de, T: Deserialize<'de> + Default> Deserialize<'de> for OrEmpty<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Option::deserialize(from).map(|value| Self(value.unwrap_or_default()))
    }
}

impl<T> Deref for OrEmpty<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

pub(crate) type List<T> = OrEmpty<Vec<T>>;
pub(crate) type Map<T> = OrEmpty<BTreeMap<String, T>>;
pub(crate) type Text = OrEmpty<String>;
/// A list of names, in which Ranger skips `null`.
pub(crate) type Names = List<Option<String>>;

/// The text of an option, which is a string in downloads and may have another type in files.
pub(crate) fn option(options: &Map<Value>, name: &str) -> Option<String> {
    match options.get(name)? {
        Value::Null => None,
        Value::String(text) => Some(text.clone()),
        other => Some(other.to_string()),
    }
}

/// The policies of a service. Those of its tag service have the same form.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ServicePolicies {
    pub service_name: Text,
    pub policy_version: Option<i64>,
    pub policies: Option<Vec<Policy>>,
    pub policy_deltas: List<serde::de::IgnoredAny>,
    pub service_def: Option<ServiceDef>,
    pub audit_mode: Text,
    pub service_config: Map<Value>,
    pub tag_policies: Option<Box<ServicePolicies>>,
    pub security_zones: Map<Zone>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Zone {
    pub resources: List<BTreeMap<String, Names>>,
    pub policies: List<Policy>,
    pub contains_associated_tag_service: OrEmpty<bool>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ServiceDef {
    pub id: Option<i64>,
    pub name: Text,
    pub options: Map<Value>,
    pub resources: List<ResourceDef>,
    pub access_types: List<AccessTypeDef>,
    pub marker_access_types: List<AccessTypeDef>,
    pub policy_conditions: List<ConditionDef>,
    pub context_enrichers: List<EnricherDef>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ResourceDef {
    pub name: Text,
    pub matcher: Text,
    pub matcher_options: Map<Value>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct AccessTypeDef {
    pub name: Text,
    pub implied_grants: List<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ConditionDef {
    pub name: Text,
    pub evaluator: Text,
    pub evaluator_options: Map<Value>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct EnricherDef {
    pub enricher_options: Map<Value>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Policy {
    pub id: Option<i64>,
    pub version: Option<i64>,
    pub name: Text,
    pub service_type: Text,
    pub zone_name: Text,
    pub is_enabled: Option<bool>,
    pub is_audit_enabled: Option<bool>,
    pub is_deny_all_else: OrEmpty<bool>,
    pub policy_type: OrEmpty<i32>,
    pub policy_priority: OrEmpty<i32>,
    pub resources: Map<Values>,
    pub additional_resources: List<Map<Values>>,
    pub conditions: List<Condition>,
    pub validity_schedules: List<Schedule>,
    pub policy_items: List<Item>,
    pub deny_policy_items: List<Item>,
    pub allow_exceptions: List<Item>,
    pub deny_exceptions: List<Item>,
}

/// What a policy names on one level.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Values {
    pub values: Names,
    pub is_excludes: OrEmpty<bool>,
    pub is_recursive: OrEmpty<bool>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Item {
    pub accesses: List<ItemAccess>,
    pub users: Names,
    pub groups: Names,
    pub roles: Names,
    pub conditions: List<Condition>,
    pub delegate_admin: OrEmpty<bool>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ItemAccess {
    #[serde(rename = "type")]
    pub name: Text,
    pub is_allowed: Option<bool>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Condition {
    #[serde(rename = "type")]
    pub name: Text,
    pub values: List<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Schedule {
    pub start_time: Text,
    pub end_time: Text,
    pub time_zone: Text,
    pub recurrences: List<serde::de::IgnoredAny>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct AuditFilter {
    pub access_result: Option<String>,
    pub resources: Map<Values>,
    pub access_types: List<String>,
    pub actions: List<String>,
    pub users: Names,
    pub groups: Names,
    pub roles: Names,
    pub is_audited: Option<bool>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ServiceRoles {
    pub role_version: Option<i64>,
    pub ranger_roles: Option<Vec<Role>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Role {
    pub name: Text,
    pub users: List<Member>,
    pub groups: List<Member>,
    pub roles: List<Member>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Member {
    pub name: Text,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ServiceTags {
    pub service_name: Text,
    pub tag_version: Option<i64>,
    pub is_delta: OrEmpty<bool>,
    pub tags: OrEmpty<BTreeMap<i64, Tag>>,
    pub service_resources: List<TaggedResource>,
    pub resource_to_tag_ids: OrEmpty<BTreeMap<i64, List<i64>>>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Tag {
    #[serde(rename = "type")]
    pub name: Text,
    pub attributes: Map<Value>,
    pub options: Map<Value>,
    pub validity_periods: List<Schedule>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct TaggedResource {
    pub id: Option<i64>,
    pub resource_elements: Map<Values>,
}
