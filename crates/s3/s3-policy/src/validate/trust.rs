//! Validates a trust policy when it is set.

use serde_json::Value;

use super::{conditions, duplicates};
use crate::condition::Condition;
use crate::keys::{self, Place};
use crate::policy::{parse_json, statements_of};
use crate::shared_providers::SharedProvider;
use crate::statement::Statement;
use crate::trust::{self, ASSUME_ROLE, ASSUME_ROLE_WITH_WEB_IDENTITY, TAG_SESSION, TrustPolicy};
use crate::{fits, principal, roles};

/// Accepted for policies that were written for AWS; no request has it.
const SET_SOURCE_IDENTITY: &str = "sts:SetSourceIdentity";

/// Validates a trust policy, and returns the text to store.
///
/// # Errors
/// The policy is malformed, would not have its apparent effect, or admits every token of a provider.
pub fn validate_trust_policy(text: &str) -> Result<String, String> {
    let policy = TrustPolicy::read(text)?;
    duplicates::reject(text)?;
    let document = parse_json(text)?;
    for (index, (read, json)) in policy.statements.iter().zip(statements_of(&document)?).enumerate()
    {
        statement(read, json).map_err(|mistake| format!("{mistake} (statement {})", index + 1))?;
    }
    Ok(text.to_owned())
}

fn statement(statement: &Statement, json: &Value) -> Result<(), String> {
    let entries = principal::entries(&json["Principal"])?;
    if entries.is_empty() {
        return Err("Missing required field Principal: it is empty".to_owned());
    }
    let mut own =
        entries.iter().filter(|(kind, name)| *kind != "Federated" && !trust::is_account(name));
    own.try_for_each(|(kind, name)| principal::validate(kind, name))?;
    let providers = trust::providers_of(json)?;
    actions(statement, !providers.is_empty(), entries.iter().any(|it| it.0 != "Federated"))?;
    for condition in &statement.conditions {
        conditions::validate(condition, Place::Trust)?;
        if let Some(value) =
            condition.values.iter().find(|it| it.has_unknown_variable(Place::Trust))
        {
            return Err(format!(
                "{} has a malformed or unsupported policy variable",
                value.source()
            ));
        }
        if keys::claim_in(&condition.key).is_some()
            && statement.allows
            && !providers.iter().any(|provider| keys::claim_of(provider, &condition.key).is_some())
        {
            return Err(format!(
                "{} is a claim of no Federated principal of the statement",
                condition.key
            ));
        }
    }
    let mut admitted = providers.iter().filter(|_| statement.allows);
    admitted.try_for_each(|provider| check_restricted(statement, provider))
}

fn check_restricted(statement: &Statement, provider: &str) -> Result<(), String> {
    match SharedProvider::named(provider) {
        Some(shared) if shared.is_customer_named_by(statement) => Ok(()),
        Some(shared) if has_action(statement, ASSUME_ROLE_WITH_WEB_IDENTITY) => {
            Err(shared.mistake())
        }
        _ if statement.conditions.iter().any(|it| restricts(it, provider)) => Ok(()),
        _ => Err(format!(
            "the statement admits every token of {provider}; add a condition such as StringEquals on {provider}:sub"
        )),
    }
}

fn matches(pattern: &str, action: &str) -> bool {
    fits(pattern, &action.to_ascii_lowercase())
}

fn has_action(Statement { actions, .. }: &Statement, action: &str) -> bool {
    actions.patterns.iter().any(|it| matches(it.source(), action)) != actions.all_but
}

fn actions(statement: &Statement, has_providers: bool, has_others: bool) -> Result<(), String> {
    let patterns = &statement.actions.patterns;
    let known = [ASSUME_ROLE, ASSUME_ROLE_WITH_WEB_IDENTITY, TAG_SESSION, SET_SOURCE_IDENTITY];
    if let Some(other) =
        patterns.iter().find(|it| !known.iter().any(|known| matches(it.source(), known)))
    {
        return Err(format!("Policy has invalid action: {}", other.source()));
    }
    let has = |action| has_action(statement, action);
    let is_for_all = !statement.allows && statement.principals == principal::Principals::Wildcard;
    let applies = has(ASSUME_ROLE) && has_others
        || has(ASSUME_ROLE_WITH_WEB_IDENTITY) && (has_providers || is_for_all)
        || has(TAG_SESSION) && !has(ASSUME_ROLE) && !has(ASSUME_ROLE_WITH_WEB_IDENTITY);
    if applies {
        return Ok(());
    }
    Err(format!(
        "Action does not apply to any principal in statement: {ASSUME_ROLE} is for users and roles, \
         {ASSUME_ROLE_WITH_WEB_IDENTITY} for a Federated principal {}HOST/PATH",
        roles::PROVIDER_ARN
    ))
}

/// Whether the condition excludes some tokens of the provider by what the provider has signed.
fn restricts(condition: &Condition, provider: &str) -> bool {
    let is_signed = match keys::claim_of(provider, &condition.key) {
        Some(claim) => claim != "iss",
        None => condition.key.starts_with(keys::SESSION_TAG) || condition.key == keys::TAG_KEYS,
    };
    is_signed && condition.requires_value()
}
