//! Converts the exported metadata of a MinIO bucket to its fields in a manifest.

use s3_policy::PolicyKind;
use serde_json::{Map, Value, json};

use super::{Differences, Files, parse_json, policy};
use crate::manifest::export::{filled, size};
use crate::manifest::parse::check_bucket_name;
use crate::manifest::settings::read_xml;
use crate::manifest::{BucketRules, Setting};

pub(super) const JSON_FILES: [&str; 3] = ["policy.json", "quota.json", "bucket-targets.json"];
/// The factor for quotas. An Ozone quota counts all replicas, whereas MinIO's counts only the sizes of the objects.
const REPLICAS: i64 = 3;

struct Converter<'a> {
    subject: String,
    rules: &'a dyn BucketRules,
    differences: &'a mut Differences,
    fields: Map<String, Value>,
}

/// Returns the bucket's fields in the manifest, unless it cannot be moved.
pub(super) fn convert(
    name: &str,
    files: &Files,
    rules: &dyn BucketRules,
    differences: &mut Differences,
) -> Result<Option<Value>, String> {
    let mut converter =
        Converter { subject: format!("bucket {name}"), rules, differences, fields: Map::new() };
    if let Err(error) = check_bucket_name(name) {
        converter.report(format!("it is not moved, because {error}"));
        return Ok(None);
    }
    for (file, text) in files {
        converter.file(name, file, text).map_err(|error| format!("{name}/{file}: {error}"))?;
    }
    Ok(Some(converter.fields.into()))
}

impl Converter<'_> {
    fn report(&mut self, text: impl AsRef<str>) {
        self.differences.add(&self.subject, text);
    }

    fn set(&mut self, field: &str, value: Option<Value>) {
        self.fields.extend(value.map(|value| (field.to_owned(), value)));
    }

    fn file(&mut self, bucket: &str, file: &str, text: &str) -> Result<(), String> {
        match file {
            "policy.json" => {
                let subject = format!("policy of bucket {bucket}");
                let policy = policy::translate(
                    &parse_json("it", text)?,
                    &subject,
                    PolicyKind::Bucket(bucket),
                    self.differences,
                );
                self.set("policy", policy);
            }
            "quota.json" => {
                let quota = parse_json("it", text)?;
                if let Some(bytes) = ["size", "quota"]
                    .into_iter()
                    .filter_map(|it| quota[it].as_i64())
                    .find(|it| *it > 0)
                {
                    self.report(format!("its quota is multiplied by {REPLICAS}, because a quota counts replicas here"));
                    self.set("quota", Some(size(bytes.saturating_mul(REPLICAS))));
                }
            }
            "versioning.xml" => {
                let versioning = read_xml(text)?;
                if versioning.get("ExcludedPrefixes").is_some()
                    || versioning["ExcludeFolders"] == "true"
                {
                    self.report("no prefix or folder is excluded from versioning here");
                }
                // `ozone import` sets a suspended state itself, once it has copied the versions.
                self.set("versioning", (versioning["Status"] == "Enabled").then_some(true.into()));
            }
            "lifecycle.xml" => {
                let rules =
                    Setting::Lifecycle.value_of(text)?.as_array().cloned().unwrap_or_default();
                let rules: Vec<_> =
                    rules.into_iter().filter_map(|rule| self.lifecycle_rule(rule)).collect();
                if !rules.is_empty() {
                    self.report("its lifecycle rules count the age of an object from its import");
                }
                self.set(Setting::Lifecycle.field(), filled(rules));
            }
            "object-lock.xml" => {
                self.setting(Setting::ObjectLock, Setting::ObjectLock.value_of(text)?)
            }
            "tagging.xml" => self.setting(Setting::Tags, Setting::Tags.value_of(text)?),
            "bucket-encryption.xml" => {
                let mut value = Setting::Encryption.value_of(text)?;
                if let Some(Value::String(key)) = value.get_mut("KMSMasterKeyID") {
                    *key = key.trim_start_matches("arn:aws:kms:").to_owned();
                }
                self.report("its default encryption needs a master key here");
                self.setting(Setting::Encryption, value);
            }
            "notification.xml" if read_xml(text)?.is_object() => {
                self.report("its notifications are not moved")
            }
            "replication.xml" => self.report("its replication is not moved"),
            // Nothing is lost with these: the notification file is empty, and the targets only serve replication, which is reported above.
            "notification.xml" | "bucket-targets.json" => {}
            _ => self.report(format!("its {file} is unknown, and not moved")),
        }
        Ok(())
    }

    fn check(&self, setting: Setting, value: &Value) -> Result<(), String> {
        self.rules.properties(setting, Some(&setting.to_xml(value)?)).map(drop)
    }

    fn setting(&mut self, setting: Setting, value: Value) {
        match self.check(setting, &value) {
            Ok(()) => {
                if setting == Setting::ObjectLock && value.is_object() {
                    self.report("for imported versions without a retention of their own, its default retention starts again");
                }
                self.set(setting.field(), filled(value));
            }
            Err(error) => {
                self.report(format!("its setting {} is left out, because {error}", setting.field()))
            }
        }
    }

    /// Converts a lifecycle rule. Unsupported actions are dropped, but never a part of the filter, because the rule would then delete more data.
    fn lifecycle_rule(&mut self, mut rule: Value) -> Option<Value> {
        let id = rule["ID"].as_str().unwrap_or_default().to_owned();
        let elements = rule.as_object_mut()?;
        let mut lost = Vec::new();
        for name in [
            "Transitions",
            "NoncurrentVersionTransitions",
            "DelMarkerExpiration",
            "AllVersionsExpiration",
        ] {
            lost.extend(elements.shift_remove(name).map(|_| name));
        }
        if let Some(Value::Object(expiration)) = elements.get_mut("Expiration") {
            const ALL: &str = "ExpiredObjectAllVersions";
            lost.extend(expiration.shift_remove(ALL).filter(|it| it == "true").map(|_| ALL));
        }
        if let Some(Value::Object(noncurrent)) = elements.get_mut("NoncurrentVersionExpiration")
            && !noncurrent.contains_key("NoncurrentDays")
        {
            noncurrent.insert("NoncurrentDays".to_owned(), json!("1"));
            self.report(format!("its lifecycle rule {id} keeps surplus versions for a day"));
        }
        if !lost.is_empty() {
            self.report(format!("its lifecycle rule {id} loses {}", lost.join(" and ")));
        }
        if let Err(error) = self.check(Setting::Lifecycle, &rule) {
            self.report(format!("its lifecycle rule {id} is left out, because {error}"));
            return None;
        }
        Some(rule)
    }
}
