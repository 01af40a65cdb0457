//! The settings of a bucket that S3 has an XML document for. A manifest writes them with the names of the AWS CLI's JSON.

use std::collections::BTreeMap;
use std::pin::Pin;

use om_proto::object_lock::{Configuration, Period};
use quick_xml::Reader;
use quick_xml::escape::{partial_escape, resolve_xml_entity};
use quick_xml::events::Event;
use serde_json::{Map, Value, json};

use super::acl;

/// The properties of a bucket.
pub type Properties = BTreeMap<String, String>;

/// The checks of the S3 API, which the gateway implements. Errors are its messages.
pub trait BucketRules: Sync {
    /// Validates the document of a PUT, or a DELETE if `xml` is `None`, and returns the properties to store. An empty value removes a property.
    ///
    /// # Errors
    /// The document is invalid.
    fn properties(&self, setting: Setting, xml: Option<&str>) -> Result<Properties, String>;

    /// Checks the settings of a bucket against each other.
    ///
    /// # Errors
    /// A setting that changes conflicts with another setting.
    fn check_change(&self, old: &Properties, new: &Properties) -> Result<(), String>;

    /// Checks that the master key of the default encryption exists, without which every write would fail.
    fn check_master_key<'a>(
        &'a self,
        properties: &'a Properties,
    ) -> Pin<Box<dyn Future<Output = Result<(), String>> + Send + 'a>>;
}

/// A setting of a bucket.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Setting {
    Lifecycle,
    ObjectLock,
    Encryption,
    PublicAccessBlock,
    Ownership,
    Cors,
    Tags,
    Acl,
    Website,
    Notifications,
}

/// The XML elements that can repeat, each with the name of its list in JSON.
const LISTS: [(&str, &str); 14] = [
    ("Rule", "Rules"),
    ("CORSRule", "CORSRules"),
    ("AllowedHeader", "AllowedHeaders"),
    ("AllowedMethod", "AllowedMethods"),
    ("AllowedOrigin", "AllowedOrigins"),
    ("ExposeHeader", "ExposeHeaders"),
    ("Transition", "Transitions"),
    ("NoncurrentVersionTransition", "NoncurrentVersionTransitions"),
    ("Tag", "Tags"),
    ("Grant", "Grants"),
    ("RoutingRule", ROUTING_RULE_LIST),
    ("QueueConfiguration", QUEUES),
    ("Event", "Events"),
    ("FilterRule", "FilterRules"),
];
/// The elements that select the objects of a lifecycle rule.
const FILTERS: [&str; 2] = ["Filter", "And"];
pub(super) const BLOCKS: [&str; 4] =
    ["BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"];
pub(super) const OWNER_ENFORCED: &str = "BucketOwnerEnforced";
const BY_DEFAULT: &str = "ApplyServerSideEncryptionByDefault";
const BUCKET_KEY: &str = "BucketKeyEnabled";
const QUEUES: &str = "QueueConfigurations";
const ROUTING_RULES: &str = "RoutingRules";
/// The internal name for the list of routing rules, because in XML `RoutingRules` is the element that encloses the list.
const ROUTING_RULE_LIST: &str = "RoutingRuleList";
const DEPTH_MAX: usize = 16;

impl Setting {
    pub(crate) const ALL: [Self; 10] = [
        Self::Lifecycle,
        Self::ObjectLock,
        Self::Encryption,
        Self::PublicAccessBlock,
        Self::Ownership,
        Self::Cors,
        Self::Tags,
        Self::Acl,
        Self::Website,
        Self::Notifications,
    ];
    /// The settings that `--prune` removes: those that share a bucket with others, as its policy does. The other settings protect the bucket or its data.
    pub(super) const PRUNED: [Self; 3] = [Self::Acl, Self::Website, Self::Notifications];

    /// Returns the setting's field in a manifest, its bucket property, and its root element in XML.
    const fn names(self) -> [&'static str; 3] {
        match self {
            Self::Lifecycle => ["lifecycle", "s3.lifecycle", "LifecycleConfiguration"],
            Self::ObjectLock => {
                ["object-lock", om_proto::s3::OBJECT_LOCK, "ObjectLockConfiguration"]
            }
            Self::Encryption => {
                ["encryption", om_proto::s3::ENCRYPTION, "ServerSideEncryptionConfiguration"]
            }
            Self::PublicAccessBlock => [
                "block-public-access",
                s3_authz::PUBLIC_ACCESS_BLOCK,
                "PublicAccessBlockConfiguration",
            ],
            Self::Ownership => ["ownership", s3_authz::OWNERSHIP_CONTROLS, "OwnershipControls"],
            Self::Cors => ["cors", "s3.cors", "CORSConfiguration"],
            Self::Tags => ["tags", "s3.tagging", "Tagging"],
            Self::Acl => ["acl", s3_authz::BUCKET_ACL, "AccessControlPolicy"],
            Self::Website => ["website", "s3.website", "WebsiteConfiguration"],
            Self::Notifications => {
                ["notifications", "s3.notifications", "NotificationConfiguration"]
            }
        }
    }

    pub(crate) const fn field(self) -> &'static str {
        self.names()[0]
    }

    /// The bucket property that stores the setting.
    pub const fn property(self) -> &'static str {
        self.names()[1]
    }

    /// Converts a value in a manifest to the XML document of the S3 API. For a canned ACL, the result is only its name.
    pub(crate) fn to_xml(self, value: &Value) -> Result<String, String> {
        let content = match (self, value) {
            (Self::Lifecycle, _) => json!({"Rules": lifecycle_rules(value)}),
            (Self::Cors, _) => json!({"CORSRules": value.get("CORSRules").unwrap_or(value)}),
            (Self::ObjectLock, _) if value == "true" => json!({"ObjectLockEnabled": "Enabled"}),
            (Self::ObjectLock, _) => {
                json!({"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": value}})
            }
            (Self::Encryption, Value::Object(fields)) => {
                let mut fields = fields.clone();
                let bucket_key = fields.shift_remove(BUCKET_KEY);
                let mut rule = Map::from_iter([(BY_DEFAULT.to_owned(), fields.into())]);
                rule.extend(bucket_key.map(|it| (BUCKET_KEY.to_owned(), it)));
                json!({"Rule": rule})
            }
            (Self::Encryption, _) => json!({"Rule": {BY_DEFAULT: {"SSEAlgorithm": value}}}),
            (Self::PublicAccessBlock, _) if value == "true" => {
                BLOCKS.into_iter().map(|name| (name, "true")).collect()
            }
            (Self::PublicAccessBlock, _) => value.clone(),
            (Self::Ownership, _) => json!({"Rule": {"ObjectOwnership": value}}),
            (Self::Tags, _) => {
                let tags = value.as_object().ok_or("expected entries of the form `name: value`")?;
                let tags: Value =
                    tags.iter().map(|(key, value)| json!({"Key": key, "Value": value})).collect();
                json!({"TagSet": {"Tags": tags}})
            }
            (Self::Acl, _) => return acl::to_xml(value),
            (Self::Website, _) => {
                let mut site = value.clone();
                if let Some(rules) = site.get_mut(ROUTING_RULES) {
                    *rules = json!({ROUTING_RULE_LIST: rules.take()});
                }
                site
            }
            (Self::Notifications, _) => {
                let mut content =
                    if value.is_array() { json!({QUEUES: value}) } else { value.clone() };
                rename_in_queues(&mut content, ["QueueArn", "Queue"], ["Key", "S3Key"]);
                content
            }
        };
        let mut xml = String::new();
        write_element(self.names()[2], &content, &mut xml).map(|()| xml)
    }

    /// Converts an XML document of the S3 API to its value in a manifest.
    pub(crate) fn value_of(self, xml: &str) -> Result<Value, String> {
        if self == Self::Acl && !xml.starts_with('<') {
            return Ok(xml.into());
        }
        let content = read_xml(xml)?;
        let rule = &content["Rules"][0];
        Ok(match self {
            Self::Lifecycle => content["Rules"].clone(),
            Self::Cors => content["CORSRules"].clone(),
            Self::ObjectLock => rule.get("DefaultRetention").cloned().unwrap_or("true".into()),
            Self::Encryption => {
                let mut fields = rule[BY_DEFAULT].as_object().cloned().unwrap_or_default();
                fields.extend(rule.get(BUCKET_KEY).map(|it| (BUCKET_KEY.to_owned(), it.clone())));
                let only = fields.get("SSEAlgorithm").filter(|_| fields.len() == 1).cloned();
                only.unwrap_or(fields.into())
            }
            Self::PublicAccessBlock if BLOCKS.iter().all(|name| content[name] == "true") => {
                "true".into()
            }
            Self::PublicAccessBlock => content.as_object().cloned().unwrap_or_default().into(),
            Self::Ownership => rule["ObjectOwnership"].clone(),
            Self::Tags => {
                let tags = content["TagSet"]["Tags"].as_array().into_iter().flatten();
                let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
                tags.map(|tag| (text(&tag["Key"]), text(&tag["Value"]))).collect()
            }
            Self::Acl => acl::value_of(&content),
            Self::Website => {
                let mut site = content.as_object().cloned().unwrap_or_default();
                let rules = site.shift_remove(ROUTING_RULES);
                let rules = rules.and_then(|it| it.get(ROUTING_RULE_LIST).cloned());
                site.extend(rules.map(|it| (ROUTING_RULES.to_owned(), it)));
                site.into()
            }
            Self::Notifications => {
                let mut renamed = content.clone();
                rename_in_queues(&mut renamed, ["Queue", "QueueArn"], ["S3Key", "Key"]);
                renamed.get(QUEUES).cloned().unwrap_or_default()
            }
        })
    }

    /// Returns this setting of a bucket as its value in a manifest.
    pub(super) fn stored_in(self, properties: &Properties) -> Option<Value> {
        let text = properties.get(self.property())?;
        if self != Self::ObjectLock {
            return self.value_of(text).ok().filter(|it| self != Self::Acl || *it != acl::PRIVATE);
        }
        let Some((mode, period)) = Configuration::parse(text)?.default_retention else {
            return Some("true".into());
        };
        match period {
            Period::Days(days) => Some(json!({"Mode": mode.as_str(), "Days": days.to_string()})),
            Period::Years(years) => {
                Some(json!({"Mode": mode.as_str(), "Years": years.to_string()}))
            }
            _ => None,
        }
    }
}

/// Returns the lifecycle rules, each with an `ID`. The gateway would generate a missing one at random, so that every run would find a difference.
fn lifecycle_rules(value: &Value) -> Vec<Value> {
    let rules = value.get("Rules").unwrap_or(value);
    let mut rules = rules.as_array().cloned().unwrap_or_else(|| vec![rules.clone()]);
    for (index, rule) in rules.iter_mut().filter_map(Value::as_object_mut).enumerate() {
        if rule.get("ID").is_none_or(|id| id == "") {
            rule.insert("ID".to_owned(), format!("rule-{}", index + 1).into());
        }
    }
    rules
}

/// Renames the two fields of a queue configuration whose names differ between XML and the JSON of the AWS CLI. Each pair has the old and the new name.
fn rename_in_queues(content: &mut Value, queue: [&str; 2], filter: [&str; 2]) {
    let rename = |value: &mut Value, [old, new]: [&str; 2]| {
        if let Some(fields) = value.as_object_mut()
            && let Some(moved) = fields.shift_remove(old)
        {
            fields.insert(new.to_owned(), moved);
        }
    };
    for rule in content.get_mut(QUEUES).and_then(Value::as_array_mut).into_iter().flatten() {
        rename(rule, queue);
        if let Some(value) = rule.get_mut("Filter") {
            rename(value, filter);
        }
    }
}

/// Writes a value as XML. A value of the wrong type is an error, because an element that is missing or empty widens a rule.
pub(super) fn write_element(name: &str, value: &Value, xml: &mut String) -> Result<(), String> {
    if !name.starts_with(char::is_alphabetic)
        || !name.bytes().all(|byte| byte.is_ascii_alphanumeric())
    {
        return Err(format!("unknown field {name:?}"));
    }
    let list = LISTS.iter().find(|(element, list)| [*element, *list].contains(&name));
    match (value, list) {
        (Value::Array(items), Some((element, _))) => {
            items.iter().try_for_each(|item| write_single(element, item, xml))
        }
        _ => write_single(list.map_or(name, |(element, _)| element), value, xml),
    }
}

fn write_single(name: &str, value: &Value, xml: &mut String) -> Result<(), String> {
    let is_filter = FILTERS.contains(&name);
    *xml += &format!("<{name}>");
    match value {
        Value::Array(_) => return Err(format!("{name} must be a single value, got a list")),
        Value::Object(fields) if fields.is_empty() && !may_be_empty(name) => {
            return Err(format!("{name} has no value"));
        }
        Value::Object(fields) => {
            let is_empty_list = |it: &Value| it.as_array().is_some_and(Vec::is_empty);
            if let Some((field, _)) = fields.iter().find(|(_, it)| is_filter && is_empty_list(it)) {
                return Err(format!("{field} of a filter must not be an empty list"));
            }
            let before = xml.len();
            fields.iter().try_for_each(|(name, it)| write_element(name, it, xml))?;
            if name == "Prefix" || xml.len() == before && !may_be_empty(name) {
                return Err(format!("{name} has no value"));
            }
        }
        Value::String(text) if is_filter => {
            return Err(format!("{name} must have fields such as Prefix, got {text:?}"));
        }
        // The AWS CLI also accepts a date without a time.
        Value::String(day) if name == "Date" && day.len() == "2030-01-31".len() => {
            *xml += &format!("{}T00:00:00Z", partial_escape(day));
        }
        Value::String(text) => *xml += &partial_escape(text),
        _ => return Err(format!("{name} has no value")),
    }
    *xml += &format!("</{name}>");
    Ok(())
}

/// Whether S3 gives this element a meaning without any content.
fn may_be_empty(name: &str) -> bool {
    ["Filter", "S3Key", "Condition"].contains(&name)
        || Setting::ALL.iter().any(|it| it.names()[2] == name)
}

/// Parses an XML document, and returns the content of its root element as JSON.
pub(crate) fn read_xml(xml: &str) -> Result<Value, String> {
    let invalid = |error: &dyn std::fmt::Display| format!("invalid XML: {error}");
    let mut reader = Reader::from_str(xml);
    reader.config_mut().expand_empty_elements = true;
    let mut open: Vec<(String, String, Map<String, Value>)> = Vec::new();
    loop {
        let text = match reader.read_event().map_err(|error| invalid(&error))? {
            Event::Start(start) if open.len() < DEPTH_MAX => {
                let name = String::from_utf8_lossy(start.local_name().into_inner()).into_owned();
                open.push((name, String::new(), Map::new()));
                continue;
            }
            Event::Start(_) | Event::Eof => return Err(invalid(&"it is too deep or incomplete")),
            Event::End(_) => {
                let (name, text, children) = open.pop().unwrap_or_default();
                let value = if children.is_empty() && name != "Filter" {
                    text.into()
                } else {
                    children.into()
                };
                let Some((parent, _, siblings)) = open.last_mut() else { return Ok(value) };
                match LISTS.iter().find(|(element, _)| *element == name && parent != "Filter") {
                    Some((_, list)) => {
                        if let Value::Array(items) = siblings.entry(*list).or_insert(json!([])) {
                            items.push(value);
                        }
                    }
                    None => drop(siblings.insert(name, value)),
                }
                continue;
            }
            Event::Text(text) => text.decode().map_err(|error| invalid(&error))?.into_owned(),
            Event::CData(text) => text.decode().map_err(|error| invalid(&error))?.into_owned(),
            Event::GeneralRef(reference) => {
                let letter = reference.resolve_char_ref().map_err(|error| invalid(&error))?;
                let name = reference.decode().map_err(|error| invalid(&error))?;
                let text = letter
                    .map(String::from)
                    .or_else(|| resolve_xml_entity(&name).map(str::to_owned));
                text.ok_or_else(|| invalid(&format!("unknown entity {name}")))?
            }
            _ => continue,
        };
        if let Some((_, whole, _)) = open.last_mut() {
            *whole += &text;
        }
    }
}
