//! A policy document: loading it, and evaluating a request against it.

use serde_json::Value;

use crate::condition::Condition;
use crate::dialect::{self, Dialect};
use crate::principal::Principals;
use crate::statement::Statement;
use crate::{ARN, AccessRequest, Context, POLICY_BYTES_MAX, Verdict, fits, keys};

/// The versions of the policy language, the current one first.
pub(crate) const VERSIONS: [&str; 2] = ["2012-10-17", "2008-10-17"];

/// A parsed bucket policy, user policy or session policy.
#[derive(Clone, Debug)]
pub struct Policy {
    pub(crate) statements: Vec<Statement>,
    /// The statements as earlier releases interpreted them, if that differs and must still be
    /// evaluated: see [`dialect`].
    pub(crate) legacy: Option<Vec<Statement>>,
    /// Whether the policy that this one was derived from is public.
    pub(crate) was_public: Option<bool>,
}

/// Checks the top-level grammar of a policy document, and returns its statements.
pub(crate) fn statements_of(document: &Value) -> Result<&[Value], String> {
    let document = document.as_object().ok_or("a policy must be a JSON object")?;
    if let Some(name) =
        document.keys().find(|name| !["Version", "Id", "Statement"].contains(&name.as_str()))
    {
        return Err(format!("{name} is not an element of a policy"));
    }
    let statements = match document.get("Statement") {
        Some(Value::Array(statements)) => statements.as_slice(),
        Some(statement) => std::slice::from_ref(statement),
        None => &[],
    };
    if statements.is_empty() {
        return Err("the policy has no statement".to_owned());
    }
    if let Some(version) = document.get("Version")
        && !VERSIONS.iter().any(|known| version == known)
    {
        return Err(format!("Version must be {}, got {version}", VERSIONS[0]));
    }
    // Empty statement ids need not be unique, because MinIO's tools write them.
    let ids = statements.iter().filter_map(|statement| statement.get("Sid"));
    let ids: Vec<_> = ids.filter(|id| *id != "").collect();
    if let Some(at) = (1..ids.len()).find(|at| ids[..*at].contains(&ids[*at])) {
        return Err(format!("Sid must be unique, got {} twice", ids[at]));
    }
    Ok(statements)
}

pub(crate) fn parse_json(text: &str) -> Result<Value, String> {
    if text.len() > POLICY_BYTES_MAX {
        return Err(format!(
            "a policy must not exceed {POLICY_BYTES_MAX} bytes, got {}",
            text.len()
        ));
    }
    serde_json::from_str(text).map_err(|error| {
        // Word processors and web pages leave characters that look like spaces and quotes.
        let line = text.lines().nth(error.line().saturating_sub(1)).unwrap_or_default();
        let found =
            line.get(error.column().saturating_sub(1)..).and_then(|rest| rest.chars().next());
        let stray = found
            .filter(|it| !it.is_ascii())
            .map(|it| format!("; replace the character U+{:04X}", u32::from(it)));
        format!("the policy is not valid JSON: {error}{}", stray.unwrap_or_default())
    })
}

impl Policy {
    /// Loads the stored policy of a bucket, or of a user. This checks the grammar only; a policy that is being set goes through
    /// [`crate::validate_bucket_policy`] or [`crate::validate_user_policy`] first.
    ///
    /// # Errors
    /// It is malformed, or uses an unsupported operator or condition key.
    pub fn read(stored: &str, of_user: bool) -> Result<Self, String> {
        let text = dialect::document(stored);
        let document = parse_json(text)?;
        let values = statements_of(&document)?;
        let read = |dialect| -> Result<Vec<_>, String> {
            values.iter().map(|value| Statement::read(value, of_user, dialect)).collect()
        };
        let statements = read(Dialect::Current)?;
        // Policies are loaded for each request, and most have nothing that the dialects disagree about.
        let may_differ = text.len() == stored.len()
            && ["${", "Arn", "ForAnyValue", ":iam:", "\\"].iter().any(|it| text.contains(it));
        let legacy = may_differ.then(|| read(Dialect::Legacy)).transpose()?;
        Ok(Self {
            legacy: legacy.filter(|legacy| *legacy != statements),
            statements,
            was_public: None,
        })
    }

    /// One policy with the statements of all.
    pub fn union(policies: &[Self]) -> Self {
        let statements = policies.iter().flat_map(|it| &it.statements).cloned().collect();
        let legacy = policies.iter().flat_map(|it| it.legacy.as_ref().unwrap_or(&it.statements));
        let has_legacy = policies.iter().any(|it| it.legacy.is_some());
        Self { statements, legacy: has_legacy.then(|| legacy.cloned().collect()), was_public: None }
    }

    /// Replaces each user name in `Principal` and `NotPrincipal`, for users who have several names.
    #[must_use]
    pub fn map_principals(mut self, name_of: impl Fn(&str) -> String) -> Self {
        for statement in self.statements.iter_mut().chain(self.legacy.iter_mut().flatten()) {
            statement.principals.map_users(&name_of);
        }
        self
    }

    /// Keeps the statements for which `keep` holds, and lets it change them.
    pub(crate) fn retained(&self, mut keep: impl FnMut(&mut Statement) -> bool) -> Self {
        let mut kept = Self { was_public: Some(self.is_public()), ..self.clone() };
        kept.statements.retain_mut(&mut keep);
        kept.legacy.iter_mut().for_each(|legacy| legacy.retain_mut(&mut keep));
        kept
    }

    /// The statements of a bucket policy that name this [`crate::roles::session_principal`].
    #[must_use]
    pub fn for_session(&self, session: &str) -> Self {
        self.retained(|statement| matches!(&statement.principals, Principals::These(names) if names.iter().any(|name| name == session)))
    }

    /// Whether a Deny applies whose `Action` spells out the service of the request, such as `sts:`.
    pub fn denies_by_service(&self, question: &AccessRequest<'_>) -> bool {
        let service = question.action.split_inclusive(':').next().unwrap_or_default();
        let named = self.retained(|Statement { actions, .. }| {
            !actions.all_but && actions.patterns.iter().any(|it| it.source().starts_with(service))
        });
        named.evaluate(question) == Verdict::Deny
    }

    /// Whether every resource in the policy can refer to `bucket` or its objects.
    pub fn is_within(&self, bucket: &str) -> bool {
        let mut resources = self.statements.iter().flat_map(|it| &it.resources.patterns);
        resources.all(|resource| {
            let resource = resource.source();
            let Some(rest) = resource.strip_prefix(ARN) else { return resource == "*" };
            fits(rest.split('/').next().unwrap_or(rest), bucket)
        })
    }

    /// Combines the effects of the statements that `applies` selects. If the policy has a legacy
    /// reading, the stricter verdict wins.
    fn evaluate_with(&self, context: &Context, applies: impl Fn(&Statement) -> bool) -> Verdict {
        let of = |statements: &[Statement]| {
            let applying = statements.iter().filter_map(|it| it.at_worst(context));
            applying
                .filter(|it| applies(it))
                .map(|it| it.verdict())
                .fold(Verdict::Silent, Verdict::and)
        };
        match (of(&self.statements), self.legacy.as_deref().map(of)) {
            (_, Some(Verdict::Deny)) => Verdict::Deny,
            (Verdict::Allow, Some(legacy)) => legacy,
            (current, _) => current,
        }
    }

    /// Returns whether the policy allows, denies or does not apply to a request.
    pub fn evaluate(&self, question: &AccessRequest<'_>) -> Verdict {
        self.evaluate_with(question.context, |statement| {
            statement.resources.include(question.resource, question)
                && statement.matches_request(question)
        })
    }

    /// Evaluates a request for all resources that begin with its resource ARN. The verdict is
    /// `Deny` if any of them may be denied, and `Allow` if all are allowed.
    pub fn evaluate_all_below(&self, question: &AccessRequest<'_>) -> Verdict {
        self.evaluate_with(question.context, |statement| {
            let is_meant = match statement.allows {
                true => statement.resources.include_all_below(question.resource, question),
                false => statement.resources.may_include_below(question.resource, question),
            };
            is_meant && statement.matches_request(question)
        })
    }

    /// As [`Self::evaluate`], for a resource that also has the ARN `alias`: the `NotResource` of an Allow excludes it under either name.
    pub fn evaluate_with_alias(&self, question: &AccessRequest<'_>, alias: &str) -> Verdict {
        self.evaluate_with(question.context, |statement| {
            let resources = &statement.resources;
            let is_excluded =
                statement.allows && resources.all_but && !resources.include(alias, question);
            !is_excluded
                && resources.include(question.resource, question)
                && statement.matches_request(question)
        })
    }

    /// Whether an Allow covers the request through a `Resource` that spells out `text`, rather than matching it by a wildcard. With
    /// `is_prefix`, it must cover all resources that begin with the request's. Denials are not evaluated.
    pub fn allows_by_name(
        &self,
        question: &AccessRequest<'_>,
        text: &str,
        is_prefix: bool,
    ) -> bool {
        let verdict = self.evaluate_with(question.context, |statement| {
            let mut named =
                statement.resources.patterns.iter().filter(|it| it.source().contains(text));
            statement.allows
                && !statement.resources.all_but
                && named.any(|pattern| match is_prefix {
                    true => pattern.matches_all_below(question.resource, question),
                    false => pattern.matches(question.resource, question),
                })
                && statement.matches_request(question)
        });
        verdict == Verdict::Allow
    }

    /// Whether the policy may allow any action on `bucket` or its objects, or on any bucket if
    /// `bucket` is `None`.
    pub fn opens(&self, bucket: Option<&str>, caller: Option<&str>) -> bool {
        let question =
            &AccessRequest { action: "", resource: "", caller, context: &Context::new() };
        let verdict = self.evaluate_with(
            question.context,
            |Statement { allows, actions, resources, .. }| match bucket {
                _ if !allows || !actions.may_include_below("s3:", question) => false,
                None => resources.may_include_below(ARN, question),
                Some(bucket) => {
                    resources.include(&format!("{ARN}{bucket}"), question)
                        || resources.may_include_below(&format!("{ARN}{bucket}/"), question)
                }
            },
        );
        verdict == Verdict::Allow
    }

    /// Whether Block Public Access counts the policy as public: it allows access that is not
    /// limited to fixed users or networks.
    pub fn is_public(&self) -> bool {
        let is_public = |statement: &Statement| {
            statement.allows_any_principal()
                && !statement.conditions.iter().any(Condition::restricts_callers)
        };
        self.was_public.unwrap_or_else(|| self.statements.iter().any(is_public))
    }

    /// Whether evaluating the policy requires the tags of the existing object.
    pub fn asks_for_tags(&self) -> bool {
        let mut conditions = self.statements.iter().flat_map(|statement| &statement.conditions);
        conditions.any(|Condition { key, .. }| {
            key.starts_with(keys::EXISTING_TAG) || key.starts_with(keys::OBJECT_OR_BUCKET_TAG)
        })
    }

    /// Whether every statement is an Allow for the principal `*`. Such a policy can be enforced
    /// without authentication.
    pub fn only_opens(&self) -> bool {
        self.statements.iter().all(Statement::allows_any_principal)
    }
}
