//! Rewrites a MinIO policy so that Ozonide makes the same decisions with it. MinIO's release of January 2025 is the reference.
//!
//! MinIO authorizes some requests with other actions than AWS, matches a request for a bucket against `BUCKET/`, and applies bucket
//! policies only to anonymous requests.

use s3_authz::Action;
use s3_policy::{ARN, PolicyKind, fits, validate_policy};
use serde_json::{Map, Value, json};

use super::{Differences, texts};

/// The condition keys that both MinIO and Ozonide have but fill differently, each with the difference.
const OTHER_SOURCES: [(&str, &str); 2] = [
    ("aws:sourceip", "behind a proxy, it is the proxy's address here"),
    ("aws:principaltype", "its values are AWS's here"),
];

/// The condition keys to which MinIO gives the empty text where a request has no value.
const NEVER_ABSENT: [&str; 7] = [
    "aws:referer",
    "aws:useragent",
    "aws:userid",
    "aws:username",
    "s3:authtype",
    "s3:signatureversion",
    "s3:versionid",
];

/// The actions that `mc anonymous set` adds to a bucket policy, and removes from it.
const CANNED_ACTIONS: [&str; 8] = [
    "s3:AbortMultipartUpload",
    "s3:DeleteObject",
    "s3:GetBucketLocation",
    "s3:GetObject",
    "s3:ListBucket",
    "s3:ListBucketMultipartUploads",
    "s3:ListMultipartUploadParts",
    "s3:PutObject",
];

/// `Action` or `Resource`, or its `Not` form.
struct Element<'a> {
    values: Vec<&'a str>,
    is_negated: bool,
}

impl<'a> Element<'a> {
    fn read(statement: &'a Value, name: &str) -> Self {
        let negated = texts(&statement[format!("Not{name}")]);
        match negated.is_empty() {
            true => Self { values: texts(&statement[name]), is_negated: false },
            false => Self { values: negated, is_negated: true },
        }
    }

    /// Whether MinIO applies these actions to a request that it authorizes with `action`.
    fn has_action(&self, action: &str) -> bool {
        let is_implied = action == "s3:GetObject" && self.values.contains(&"s3:GetObjectVersion");
        (is_implied || self.values.iter().any(|pattern| matches(pattern, action)))
            != self.is_negated
    }
}

fn matches(pattern: &str, action: &str) -> bool {
    fits(&pattern.to_ascii_lowercase(), &action.to_ascii_lowercase())
}

fn is_on_object(action: Action) -> bool {
    let name = action.name();
    !name.contains("Bucket")
        && ["Object", "Multipart", "Governance"].iter().any(|word| name.contains(word))
}

/// Whether MinIO applies a statement with these actions to the requests that Ozonide authorizes with `action`.
fn governs(actions: &Element<'_>, action: Action, denies: bool) -> bool {
    let has = |action: Action| actions.has_action(action.name());
    // MinIO lacks ACLs, Object Ownership and Block Public Access. They are tied to `PutBucketPolicy`, so that they cannot bypass a restriction of it.
    let tied_to =
        |other: Action| if denies { has(action) || has(other) } else { has(action) && has(other) };
    match action {
        Action::GetObjectVersion => has(Action::GetObject),
        Action::GetObjectVersionTagging => has(Action::GetObjectTagging),
        Action::PutObjectVersionTagging => has(Action::PutObjectTagging),
        Action::DeleteObjectVersionTagging => has(Action::DeleteObjectTagging),
        Action::DeleteObjectVersion => has(Action::DeleteObject) || denies && has(action),
        Action::ListBucketVersions => has(action) || has(Action::ListBucket),
        Action::PutBucketCORS => has(action) || denies && actions.has_action("s3:DeleteBucketCors"),
        Action::PutBucketAcl
        | Action::PutBucketOwnershipControls
        | Action::PutBucketPublicAccessBlock => tied_to(Action::PutBucketPolicy),
        Action::PutObjectAcl | Action::PutObjectVersionAcl if !denies => {
            tied_to(Action::PutBucketPolicy)
        }
        _ => has(action),
    }
}

/// Replaces each policy variable by a wildcard.
fn without_variables(text: &str) -> String {
    let mut parts = text.split("${");
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |whole, part| whole + "*" + part.split_once('}').map_or("", |(_, rest)| rest))
}

/// Returns the name of an element that the translation cannot read. Skipping it could widen an Allow or weaken a Deny.
fn unreadable_part(statement: &Value) -> Option<&str> {
    let Some(elements) = statement.as_object() else { return Some("statement") };
    let is_readable = |name: &str, value: &Value| match name {
        _ if value.is_null() => true,
        "Sid" | "Effect" | "Principal" => true,
        "Action" | "NotAction" | "Resource" | "NotResource" => {
            texts(value).len() == value.as_array().map_or(1, Vec::len)
        }
        "Condition" => value.as_object().is_some_and(|it| it.values().all(Value::is_object)),
        _ => false,
    };
    elements.iter().find(|(name, value)| !is_readable(name, value)).map(|(name, _)| name.as_str())
}

/// Whether a service account with this policy has all permissions of its user. With a version and no statements, it has none.
pub(super) fn inherits(policy: &Value) -> bool {
    is_absent(policy) && policy["Version"].as_str().is_none_or(str::is_empty)
}

/// Whether a policy is missing or has no statements.
fn is_absent(policy: &Value) -> bool {
    let is_idle = |(name, value): (&String, &Value)| match name.as_str() {
        "Version" | "ID" | "Id" => true,
        "Statement" => value.is_null() || value.as_array().is_some_and(Vec::is_empty),
        _ => false,
    };
    policy.is_null() || policy.as_object().is_some_and(|it| it.iter().all(is_idle))
}

/// Whether `mc anonymous set` could have written a statement. Such a statement gives a user nothing that they could not get anonymously.
fn is_canned(statement: &Value) -> bool {
    let actions = Element::read(statement, "Action");
    let conditions = statement["Condition"].as_object().into_iter().flat_map(Map::values);
    let mut keys = conditions.filter_map(Value::as_object).flat_map(Map::keys);
    statement["Effect"] == "Allow"
        && !actions.is_negated
        && actions.values.iter().all(|it| CANNED_ACTIONS.contains(it))
        && keys.all(|it| it == "s3:prefix")
        && !statement.to_string().contains("${")
}

struct Translator<'a> {
    subject: &'a str,
    kind: PolicyKind<'a>,
    /// Whether `mc anonymous set` could have written this bucket policy.
    /// No condition or action is then added, because `mc anonymous set none` would not remove it.
    is_canned: bool,
    differences: &'a mut Differences,
}

/// Translates a policy, or returns `None` if it has no effect in Ozonide. `subject` names the policy in the `differences`.
pub(super) fn translate(
    policy: &Value,
    subject: &str,
    kind: PolicyKind<'_>,
    differences: &mut Differences,
) -> Option<Value> {
    if is_absent(policy) {
        return None;
    }
    let statements = policy["Statement"]
        .as_array()
        .map_or(std::slice::from_ref(&policy["Statement"]), Vec::as_slice);
    let is_canned = matches!(kind, PolicyKind::Bucket(_)) && statements.iter().all(is_canned);
    let mut translator = Translator { subject, kind, is_canned, differences };
    let translated: Vec<_> = statements.iter().filter_map(|it| translator.statement(it)).collect();
    if translated.is_empty() {
        return None;
    }
    translator.report_tagged_uploads(&translated);
    if is_canned {
        translator.report("it also admits signed requests here, and none about versions");
    } else if translator.bucket().is_some() {
        translator.report("`mc anonymous set none` leaves it in force here; remove it in the file, or with `aws s3api delete-bucket-policy`");
    }
    let policy = document(translated);
    match validate_policy(&policy.to_string(), kind) {
        Ok(_) => Some(policy),
        Err(error) => {
            translator.report(format!("it now denies everything, because {error}"));
            Some(document(vec![translator.denying_all()]))
        }
    }
}

fn document(statements: Vec<Value>) -> Value {
    json!({"Version": "2012-10-17", "Statement": statements})
}

/// The policy of a user, group or key that denies everything.
pub(super) fn denying_all() -> Value {
    document(vec![json!({"Effect": "Deny", "Action": "*", "Resource": "*"})])
}

/// Whether MinIO would list buckets for a key with this translated policy, although the policy lacks `s3:ListAllMyBuckets`.
pub(super) fn needs_bucket_listing(policy: &Value) -> bool {
    let allowing =
        policy["Statement"].as_array().into_iter().flatten().filter(|it| it["Effect"] == "Allow");
    let allows = |action: &str, is_on_all: bool| {
        allowing.clone().any(|statement| {
            let has_all =
                texts(&statement["Resource"]).iter().any(|it| it.trim_start_matches(ARN) == "*");
            Element::read(statement, "Action").has_action(action) && (has_all || !is_on_all)
        })
    };
    !allows("s3:ListAllMyBuckets", true)
        && (allows("s3:ListBucket", false) || allows("s3:GetBucketLocation", false))
}

impl Translator<'_> {
    fn report(&mut self, text: impl AsRef<str>) {
        self.differences.add(self.subject, text);
    }

    fn bucket(&self) -> Option<&str> {
        if let PolicyKind::Bucket(name) = self.kind { Some(name) } else { None }
    }

    fn check(&self, statement: &Value) -> Result<(), String> {
        let checked = validate_policy(&document(vec![statement.clone()]).to_string(), self.kind);
        checked.map(drop).map_err(|error| error.replace(" (statement 1)", ""))
    }

    /// Builds a statement without the original's conditions. In a bucket policy that is not canned, it is limited to anonymous requests.
    fn plain(
        &self,
        denies: bool,
        actions: Vec<String>,
        resources: Vec<String>,
        is_negated: bool,
    ) -> Value {
        let mut statement =
            Map::from_iter([("Effect".to_owned(), if denies { "Deny" } else { "Allow" }.into())]);
        statement.extend(self.bucket().map(|_| ("Principal".to_owned(), "*".into())));
        statement.insert("Action".to_owned(), actions.into());
        statement.insert(
            if is_negated { "NotResource" } else { "Resource" }.to_owned(),
            resources.into(),
        );
        if self.bucket().is_some() && !self.is_canned {
            statement.insert(
                "Condition".to_owned(),
                json!({"StringEquals": {"aws:PrincipalType": "Anonymous"}}),
            );
        }
        statement.into()
    }

    fn denying_all(&self) -> Value {
        self.plain(true, vec!["s3:*".to_owned()], vec!["*".to_owned()], false)
    }

    fn statement(&mut self, statement: &Value) -> Option<Value> {
        let (denies, actions) =
            (statement["Effect"] != "Allow", Element::read(statement, "Action"));
        if let Some(part) = unreadable_part(statement) {
            let result =
                if denies { "a Deny now denies everything" } else { "an Allow is left out" };
            self.report(format!("{result}, because its {part} is unknown or malformed"));
            return denies.then(|| self.denying_all());
        }
        let principal = &statement["Principal"];
        if self.bucket().is_some()
            && !texts(principal.get("AWS").unwrap_or(principal)).contains(&"*")
        {
            self.report("a statement about named principals is left out; MinIO ignores it too");
            return None;
        }
        if !actions.is_negated
            && actions.values.iter().all(|it| !it.starts_with("s3:") && *it != "*")
        {
            return self.of_other_service(&actions.values, denies);
        }
        let is_governed = |action: &Action| match self.is_canned {
            true => actions.has_action(action.name()),
            false => governs(&actions, *action, denies),
        };
        let governed: Vec<_> = Action::ALL.iter().copied().filter(is_governed).collect();
        let original = Element::read(statement, "Resource");
        let mut resources =
            self.resources(&original, denies, governed.iter().any(|it| !is_on_object(*it)));
        let is_negated = original.is_negated && !resources.is_empty();
        if original.is_negated && resources.is_empty() {
            resources.push("*".to_owned());
        }
        let paths: Vec<_> = resources.iter().map(|it| it.strip_prefix(ARN).unwrap_or(it)).collect();
        let applies = |action: &Action| {
            paths.iter().any(|path| match action {
                _ if is_negated => *path != "*",
                Action::ListAllMyBuckets => *path == "*",
                _ if is_on_object(*action) => path.contains(['/', '*']),
                _ => !path.contains('/'),
            }) && !(is_negated && paths.contains(&"*"))
        };
        let names = action_names(&actions, &governed, &applies);
        if names.is_empty() {
            return None;
        }
        if denies
            && applies(&Action::ListBucket)
            && actions.has_action("s3:ListBucket") != actions.has_action("s3:ListBucketVersions")
        {
            self.report("ListObjectVersions is denied here; MinIO denies it only if it denies both s3:ListBucket and s3:ListBucketVersions");
        }
        let plain = self.plain(denies, names, resources, is_negated);
        self.with_conditions(plain, &statement["Condition"], denies)
    }

    fn of_other_service(&mut self, actions: &[&str], denies: bool) -> Option<Value> {
        let deny = |actions: &[&str]| json!({"Effect": "Deny", "Action": actions, "Resource": "*"});
        let (kept, others): (Vec<_>, Vec<_>) =
            actions.iter().partition(|it| denies && self.check(&deny(&[it])).is_ok());
        let (admin, others): (Vec<&str>, Vec<&str>) =
            others.into_iter().partition(|it: &&str| it.starts_with("admin:"));
        if !denies && !admin.is_empty() {
            self.report("its admin: actions grant nothing here; administrators are those in ozone.administrators");
        }
        if denies && !others.is_empty() {
            self.report(format!("its Deny of {} has no counterpart here", others.join(", ")));
        }
        (!kept.is_empty()).then(|| deny(&kept))
    }

    fn resources(
        &mut self,
        original: &Element<'_>,
        denies: bool,
        has_bucket_actions: bool,
    ) -> Vec<String> {
        let (more_is_stricter, mut all) = (denies != original.is_negated, Vec::<String>::new());
        for resource in original.values.iter().filter(|it| it.starts_with(ARN) || **it == "*") {
            let path = resource.strip_prefix(ARN).unwrap_or(resource);
            let (name, key) =
                path.split_once('/').map_or((path, None), |(name, key)| (name, Some(key)));
            let mut own = vec![(*resource).to_owned()];
            if self.bucket().is_none() && has_bucket_actions {
                // A bucket pattern with an inner wildcard would match objects too, and never matches `BUCKET/`, as MinIO names a bucket.
                let is_inexact = name.contains('*') && !name.ends_with('*');
                let covers_bucket = key.is_some_and(|key| key.chars().all(|it| it == '*'));
                if is_inexact && (covers_bucket || key.is_none()) {
                    self.report(format!("{resource} covers other buckets here; name them, or end the bucket's pattern with *"));
                }
                if covers_bucket && (!is_inexact || more_is_stricter) {
                    own.insert(0, format!("{ARN}{name}"));
                }
            }
            for resource in own.into_iter().filter(|it| key != Some("") || !it.ends_with('/')) {
                let probe =
                    self.plain(false, vec!["s3:*".to_owned()], vec![resource.clone()], false);
                match self.check(&probe) {
                    Ok(()) => all.push(resource),
                    Err(error) if more_is_stricter && resource.contains("${") => {
                        self.report(format!(
                            "{resource} now has * for its variables, because {error}"
                        ));
                        all.push(without_variables(&resource));
                    }
                    Err(error) => self.report(format!("{resource} is left out, because {error}")),
                }
            }
        }
        all.sort_unstable();
        all.dedup();
        all
    }

    fn with_conditions(&mut self, plain: Value, conditions: &Value, denies: bool) -> Option<Value> {
        let mut statement = plain.clone();
        for (operator, keys) in conditions.as_object().into_iter().flatten() {
            for (key, values) in keys.as_object().into_iter().flatten() {
                if let Some((_, how)) =
                    OTHER_SOURCES.iter().find(|(name, _)| name.eq_ignore_ascii_case(key))
                {
                    self.report(format!("check its condition on {key}: {how}"));
                }
                let is_never_absent =
                    NEVER_ABSENT.iter().any(|name| name.eq_ignore_ascii_case(key));
                let is_pattern = operator.contains("Like");
                let fits_empty = |value: &&str| value.chars().all(|it| it == '*' && is_pattern);
                let mut operator = operator.clone();
                if is_never_absent && operator == "Null" {
                    self.report(format!("check its Null condition on {key}: at MinIO, that key is empty and never absent"));
                    match (denies, values.to_string().contains("true")) {
                        (true, false) => continue,
                        (false, true) => return None,
                        _ => {}
                    }
                } else if is_never_absent && texts(values).iter().any(fits_empty) {
                    match operator.contains("Not") {
                        true => statement["Condition"]["Null"][key] = "false".into(),
                        false => operator.push_str("IfExists"),
                    }
                }
                statement["Condition"][operator][key] = values.clone();
            }
        }
        let Err(error) = self.check(&statement) else { return Some(statement) };
        if !denies {
            self.report(format!("an Allow is left out, because {error}"));
            return None;
        }
        let (result, statement) = match self.check(&plain) {
            Ok(()) => ("has lost its conditions", plain),
            Err(_) => ("now denies everything", self.denying_all()),
        };
        self.report(format!("a Deny {result}, because {error}"));
        Some(statement)
    }

    /// Reports that uploads with tags need `s3:PutObjectTagging`, whereas at MinIO `s3:PutObject` is enough.
    /// The action is not added, because it would also let the caller change the tags of other objects.
    fn report_tagged_uploads(&mut self, statements: &[Value]) {
        let differs = |statement: &Value| {
            let actions = Element::read(statement, "Action");
            let (uploads, tags) =
                (actions.has_action("s3:PutObject"), actions.has_action("s3:PutObjectTagging"));
            uploads != tags && uploads == (statement["Effect"] == "Allow")
        };
        if statements.iter().any(differs) {
            self.report("uploads and copies with tags also need s3:PutObjectTagging here");
        }
    }
}

/// Returns the actions of a translated statement: the original patterns whose meaning is unchanged, and the remaining actions by name.
fn action_names(
    original: &Element<'_>,
    governed: &[Action],
    applies: &dyn Fn(&Action) -> bool,
) -> Vec<String> {
    let mut names: Vec<String> = Vec::new();
    for pattern in original.values.iter().filter(|it| !original.is_negated && it.contains('*')) {
        let pattern = if *pattern == "*" { "s3:*" } else { pattern };
        let named: Vec<_> = Action::ALL.iter().filter(|it| matches(pattern, it.name())).collect();
        if named.iter().all(|it| governed.contains(it)) && named.into_iter().any(applies) {
            names.push(pattern.to_owned());
        }
    }
    for action in governed.iter().filter(|it| applies(it)) {
        if !names.iter().any(|pattern| matches(pattern, action.name())) {
            names.push(action.name().to_owned());
        }
    }
    // MinIO exports actions in random order, so they are sorted for a stable result.
    names.sort_unstable();
    names
}
