//! Validates a trust policy when it is set.

use serde_json::Value;

use super::{Findings, conditions, duplicates};
use crate::condition::Condition;
use crate::key_table::{Caller, Place};
use crate::policy::{parse_json, statements_of};
use crate::shared_providers::SharedProvider;
use crate::statement::Statement;
use crate::trust::{self, ASSUME_ROLE, ASSUME_ROLE_WITH_WEB_IDENTITY, TAG_SESSION, TrustPolicy};
use crate::{claims, fits, keys, principal, roles};

/// An action that is accepted for the sake of policies written for AWS, although no request has it.
const SET_SOURCE_IDENTITY: &str = "sts:SetSourceIdentity";

/// Validates a trust policy, and returns the text to store.
///
/// # Errors
/// The policy is malformed, would not have its apparent effect, or admits every token of a provider.
pub fn validate_trust_policy(text: &str) -> Result<String, String> {
    validate(text, &mut Findings::default())
}

pub(super) fn validate(text: &str, findings: &mut Findings) -> Result<String, String> {
    let policy = TrustPolicy::read(text)?;
    duplicates::reject(text)?;
    let document = parse_json(text)?;
    for (index, (read, json)) in policy.statements.iter().zip(statements_of(&document)?).enumerate()
    {
        findings.of_statement(index, |findings| statement(read, json, findings))?;
    }
    Ok(text.to_owned())
}

fn statement(statement: &Statement, json: &Value, findings: &mut Findings) -> Result<(), String> {
    let entries = principal::entries(&json["Principal"])?;
    if entries.is_empty() {
        return Err("Missing required field Principal: it is empty".to_owned());
    }
    let mut callers = Vec::new();
    for (kind, name) in &entries {
        callers.extend(principal::validate(kind, name, Place::Trust)?);
    }
    let providers = trust::providers_of(json)?;
    actions(statement, !providers.is_empty(), entries.iter().any(|it| it.0 != "Federated"))?;
    if let Some(value) = statement.patterns().find(|it| it.has_unknown_variable(Place::Trust)) {
        return Err(format!("{} has a malformed or unsupported policy variable", value.source()));
    }
    // A Deny of `*` or of a role may use any provider's claims:
    // `*` covers the tokens of all providers, and a role has the claims of the token that has assumed it.
    let is_of_providers = statement.allows || entries.iter().all(|it| it.0 == "Federated");
    let is_foreign = |key: &&str| {
        claims::claim_in(key).is_some()
            && !providers.iter().any(|provider| claims::claim_of(provider, key).is_some())
    };
    let mut keys = statement.conditions.iter().map(|condition| condition.key.as_str());
    if let Some(key) = keys.find(is_foreign).filter(|_| is_of_providers) {
        return Err(format!("{key} is a claim of no Federated principal of the statement"));
    }
    let can_ask = |caller: &Caller| {
        let own =
            if *caller == Caller::Token { ASSUME_ROLE_WITH_WEB_IDENTITY } else { ASSUME_ROLE };
        callers.contains(caller)
            && (has_action(statement, own) || has_action(statement, TAG_SESSION))
    };
    let callers: Vec<_> = Place::Trust.callers().iter().copied().filter(can_ask).collect();
    conditions::validate(statement, Place::Trust, &callers, findings)?;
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
        patterns.iter().find(|pattern| !known.iter().any(|known| matches(pattern.source(), known)))
    {
        return Err(format!("Policy has invalid action: {}", other.source()));
    }
    let has = |action| has_action(statement, action);
    let is_for_all = !statement.allows && statement.principals == principal::Principals::Wildcard;
    let (of_others, of_providers) = (has(ASSUME_ROLE), has(ASSUME_ROLE_WITH_WEB_IDENTITY));
    let applies = match statement.allows || is_for_all {
        true => of_others && has_others || of_providers && (has_providers || is_for_all),
        // A Deny must name an action for each kind of principal that it lists, or it would not stop them all.
        false => (of_others || !has_others) && (of_providers || !has_providers),
    };
    if applies || has(TAG_SESSION) && !of_others && !of_providers {
        return Ok(());
    }
    Err(format!(
        "Action does not apply to any principal in statement: {ASSUME_ROLE} is for users and roles, \
         {ASSUME_ROLE_WITH_WEB_IDENTITY} for a Federated principal {}HOST/PATH",
        roles::PROVIDER_ARN
    ))
}

/// Whether the condition excludes some tokens of the provider by a value that the provider has signed.
fn restricts(condition: &Condition, provider: &str) -> bool {
    let is_signed = match claims::claim_of(provider, &condition.key) {
        Some(claim) => claim != "iss",
        None => condition.key.starts_with(keys::SESSION_TAG) || condition.key == keys::TAG_KEYS,
    };
    is_signed && condition.requires_value()
}
