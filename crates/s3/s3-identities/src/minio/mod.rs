//! Turns MinIO's exports of its IAM and its bucket metadata into a manifest (`docs/s3/from-minio.md`).
//!
//! Whatever has another meaning in Ozonide is translated. Whatever cannot be translated is reported, and ends up no more permissive than it was.

mod archive;
mod buckets;
mod identities;
mod policy;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde_json::{Map, Value, json};

use crate::manifest::export::{fields, filled};
use crate::manifest::{BucketRules, yaml};

const IAM_FOLDER: &str = "iam-assets";
/// The differences from MinIO that apply to every export.
const GENERAL: [&str; 4] = [
    "ListBuckets: a user needs no permission for it here, and sees the buckets that they may use in any way",
    "missing objects: with only s3:ListBucket, reading one reports here that it is missing, where MinIO denies it",
    "ACLs: MinIO authorizes requests about ACLs and websites with the actions of bucket policies; here they have actions of their own",
    "configuration: the exports lack the root user's secret, OpenID Connect and LDAP settings, KMS keys, notification targets and tiers",
];

/// A manifest, and what it does not carry over.
#[non_exhaustive]
pub struct Conversion {
    /// YAML with the secrets of all users. The differences are comments in it.
    pub manifest: String,
    /// The differences from MinIO. Each begins with its subject, such as `policy uploads: `.
    pub differences: Vec<String>,
}

/// The files of a folder in an export, by name.
type Files = BTreeMap<String, String>;

#[derive(Default)]
struct Differences(Vec<String>);

impl Differences {
    fn add(&mut self, subject: &str, text: impl AsRef<str>) {
        // Each difference becomes a YAML comment, so a line break in a name must not end it.
        let line = format!("{subject}: {}", text.as_ref())
            .replace(|it: char| it.is_control() || it.is_whitespace(), " ");
        if !self.0.contains(&line) {
            self.0.push(line);
        }
    }
}

/// Converts the zip files of `mc admin cluster iam export` and `mc admin cluster bucket export`. `root` is MinIO's root user, which
/// the exports do not identify.
///
/// # Errors
/// A file cannot be read, or is not such an export.
pub fn convert(
    exports: &[PathBuf],
    root: Option<&str>,
    rules: &dyn BucketRules,
) -> Result<Conversion, String> {
    let mut folders: BTreeMap<String, Files> = BTreeMap::new();
    for path in exports {
        let files = archive::read(path).map_err(|error| format!("{}: {error}", path.display()))?;
        if !files.iter().any(|(_, name, _)| {
            ["users.json", "policies.json", "quota.json", "notification.xml"].contains(&&**name)
        }) && !files.is_empty()
        {
            return Err(format!(
                "{}: this is no export of `mc admin cluster iam` or `mc admin cluster bucket`",
                path.display()
            ));
        }
        for (folder, name, text) in files {
            if folders.entry(folder.clone()).or_default().insert(name.clone(), text).is_some() {
                return Err(format!("{}: {folder}/{name} is in the exports twice", path.display()));
            }
        }
    }
    convert_folders(folders, root, rules)
}

fn convert_folders(
    mut folders: BTreeMap<String, Files>,
    root: Option<&str>,
    rules: &dyn BucketRules,
) -> Result<Conversion, String> {
    root.map(crate::manifest::parse::check_user_name).transpose()?;
    let mut differences = Differences::default();
    // A bucket can have the same name as the IAM folder, so the files are told apart by their names.
    let iam = folders.get_mut(IAM_FOLDER).map(|files| {
        files
            .extract_if(.., |name, _| {
                name.ends_with(".json") && !buckets::JSON_FILES.contains(&name.as_str())
            })
            .collect::<Files>()
    });
    folders.retain(|_, files| !files.is_empty());
    let mut sections = Map::from_iter([("cluster".to_owned(), json!({"single-account": true}))]);
    sections.extend(identities::convert(iam.unwrap_or_default(), root, &mut differences)?);
    let mut buckets = Vec::new();
    for (name, files) in &folders {
        buckets.push((name.as_str(), buckets::convert(name, files, rules, &mut differences)?));
    }
    sections.extend(filled(fields(buckets)).map(|it| ("buckets".to_owned(), it)));
    let mut differences = differences.0;
    differences.extend(GENERAL.map(str::to_owned));
    let comments: String = differences.iter().map(|line| format!("# - {line}\n")).collect();
    let manifest = format!(
        "# This file has secrets. It differs from MinIO in these ways:\n{comments}{}",
        yaml::write(&sections.into())
    );
    Ok(Conversion { manifest, differences })
}

/// Parses JSON. The error quotes no part of the text, which may contain secrets.
fn parse_json(name: &str, text: &str) -> Result<Value, String> {
    serde_json::from_str(text).map_err(|error| format!("{name} is not valid JSON: {error}"))
}

/// Returns a string as a list of one, or the strings in a list.
fn texts(value: &Value) -> Vec<&str> {
    value
        .as_array()
        .map_or(std::slice::from_ref(value), Vec::as_slice)
        .iter()
        .filter_map(Value::as_str)
        .collect()
}
