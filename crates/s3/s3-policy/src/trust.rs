//! The trust policy of a role: who may assume it.

use serde_json::Value;

use crate::dialect::Dialect;
use crate::policy::{parse_json, statements_of};
use crate::principal::{self, Principals};
use crate::shared_providers::SharedProvider;
use crate::statement::{Statement, strings};
use crate::{AccessRequest, Context, INVALID_PRINCIPAL, Verdict, roles};

/// The action with which a user or a role assumes a role.
pub const ASSUME_ROLE: &str = "sts:AssumeRole";
/// The action with which the bearer of an OpenID Connect token assumes a role.
pub const ASSUME_ROLE_WITH_WEB_IDENTITY: &str = "sts:AssumeRoleWithWebIdentity";
/// The action that is also required if the new session gets tags.
pub const TAG_SESSION: &str = "sts:TagSession";
/// The principal `arn:aws:iam:::root`, which leaves the decision to the caller's own policies.
const ACCOUNT: &str = "";

/// Who wants to assume a role.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Applicant<'a> {
    /// A user or another role.
    Principal {
        /// The short name of the user, or the [`roles::principal`].
        name: &'a str,
        /// Whether the caller's own policies allow the action on this role.
        is_allowed: bool,
    },
    /// The bearer of a verified token of this provider.
    Federated(&'a str),
}

/// A parsed trust policy.
#[derive(Clone, Debug)]
pub struct TrustPolicy {
    pub(crate) statements: Vec<Statement>,
}

/// The providers that a statement's `Federated` principal names.
pub(crate) fn providers_of(statement: &Value) -> Result<Vec<String>, String> {
    let Some(federated) = statement.pointer("/Principal/Federated") else { return Ok(Vec::new()) };
    let name = |arn: String| {
        let named = principal::parse("Federated", &arn, Dialect::Current);
        named.and_then(|(_, it)| roles::provider_in(&it).map(str::to_owned)).ok_or_else(|| {
            format!("{INVALID_PRINCIPAL} {arn} must be {}HOST/PATH", roles::PROVIDER_ARN)
        })
    };
    strings(federated, "Federated")?.into_iter().map(name).collect()
}

fn read_statement(json: &Value) -> Result<Statement, String> {
    let mut elements = json.as_object().ok_or("a statement must be a JSON object")?.clone();
    let foreign = ["Resource", "NotResource", "NotPrincipal"];
    if let Some(name) = foreign.iter().find(|name| elements.contains_key(**name)) {
        return Err(format!("a trust policy must not have {name}"));
    }
    elements.insert("Resource".to_owned(), "*".into());
    let mut statement = Statement::read(&elements.into(), false, Dialect::Current)?;
    if let Principals::These(names) = &mut statement.principals {
        names.extend(providers_of(json)?.iter().map(|it| format!("{}{it}", roles::PROVIDER_ARN)));
    }
    Ok(statement)
}

impl TrustPolicy {
    /// Loads a stored trust policy. One that is being set goes through [`crate::validate_trust_policy`] first.
    ///
    /// # Errors
    /// The policy is malformed.
    pub fn read(text: &str) -> Result<Self, String> {
        let document = parse_json(text)?;
        let statements = statements_of(&document)?.iter().map(read_statement);
        Ok(Self { statements: statements.collect::<Result<_, _>>()? })
    }

    /// Replaces each user name among the principals, for users who have several names.
    #[must_use]
    pub fn map_principals(mut self, name_of: impl Fn(&str) -> String) -> Self {
        self.statements.iter_mut().for_each(|it| it.principals.map_users(&name_of));
        self
    }

    /// Evaluates one of the three actions. `*` and the account stand for users and roles; a provider must be named.
    ///
    /// An Allow that names no customer of a shared provider admits none of its tokens.
    /// Validation rejects such a statement, but earlier releases may have stored it.
    pub fn evaluate(&self, applicant: Applicant<'_>, action: &str, context: &Context) -> Verdict {
        let name = match applicant {
            Applicant::Principal { name, .. } => name.to_owned(),
            Applicant::Federated(provider) => format!("{}{provider}", roles::PROVIDER_ARN),
        };
        let question = AccessRequest { action, resource: "*", caller: Some(&name), context };
        let shared = match applicant {
            Applicant::Federated(provider) if action != TAG_SESSION => {
                SharedProvider::named(provider)
            }
            _ => None,
        };
        let applies = |statement: &Statement| {
            let is_named = match (&statement.principals, applicant) {
                (Principals::Wildcard, Applicant::Federated(_)) => !statement.allows,
                (Principals::These(names), Applicant::Principal { is_allowed, .. })
                    if names.iter().any(|it| it == ACCOUNT)
                        && (is_allowed || !statement.allows) =>
                {
                    true
                }
                (principals, _) => principals.include(&question),
            };
            let admits_other_customers = statement.allows
                && shared.as_ref().is_some_and(|it| !it.is_customer_named_by(statement));
            is_named && !admits_other_customers && statement.matches_action(&question)
        };
        let statements = self.statements.iter().filter_map(|it| it.at_worst(context));
        statements
            .filter(|it| applies(it))
            .map(|it| it.verdict())
            .fold(Verdict::Silent, Verdict::and)
    }
}
