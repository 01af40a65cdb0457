//! The `Principal` and `NotPrincipal` elements.

use serde_json::{Map, Value};

use crate::dialect::Dialect;
use crate::key_table::{Caller, Place};
use crate::statement::strings;
use crate::{AccessRequest, INVALID_PRINCIPAL, arns, keys, roles};

const IAM_ARN: &str = "arn:aws:iam::";

/// A way to write a principal. Like each condition key, each form is covered by a request in `tests/s3/test_denies.py`.
#[derive(PartialEq, Eq)]
pub(crate) struct Form {
    pub spelling: &'static str,
    pub places: &'static [Place],
    /// The callers that this form can name.
    pub callers: &'static [Caller],
}

const fn form(spelling: &'static str, callers: &'static [Caller]) -> Form {
    Form { spelling, places: &[Place::Bucket, Place::Trust], callers }
}

const fn of_trust(spelling: &'static str, callers: &'static [Caller]) -> Form {
    Form { spelling, places: &[Place::Trust], callers }
}

const EVERYBODY: Form = form("*", &[Caller::Anonymous, Caller::User, Caller::Role, Caller::Token]);
const NAME: Form = form("USER", &[Caller::User]);
const USER: Form = form("arn:aws:iam:::user/PATH/USER", &[Caller::User]);
const USER_ROOT: Form = form("arn:aws:iam::USER:root", &[Caller::User]);
const USER_ACCOUNT: Form = form("arn:aws:iam::USER", &[Caller::User]);
const ROLE: Form = form("arn:aws:iam:::role/PATH/ROLE", &[Caller::Role]);
const SESSION: Form = form("arn:aws:sts:::assumed-role/ROLE/SESSION", &[Caller::Role]);
const ACCOUNT: Form = of_trust("arn:aws:iam:::root", &[Caller::User, Caller::Role]);
const PROVIDER: Form = of_trust("arn:aws:iam:::oidc-provider/ISSUER", &[Caller::Token]);
/// AWS has Google and Cognito built in as providers, so policies from AWS name them without an ARN.
const GOOGLE: Form = of_trust("accounts.google.com", &[Caller::Token]);
const COGNITO: Form = of_trust("cognito-identity.amazonaws.com", &[Caller::Token]);

pub(crate) const FORMS: [Form; 11] = [
    EVERYBODY,
    NAME,
    USER,
    USER_ROOT,
    USER_ACCOUNT,
    ROLE,
    SESSION,
    ACCOUNT,
    PROVIDER,
    GOOGLE,
    COGNITO,
];

/// The users that a statement applies to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Principals {
    /// The user that the policy is attached to.
    Holder,
    /// The principal `*`: all users, including anonymous ones.
    Wildcard,
    These(Vec<String>),
    AllBut(Vec<String>),
}

/// The entries of a `Principal` or `NotPrincipal`, each with its type.
pub(crate) fn entries(element: &Value) -> Result<Vec<(&str, String)>, String> {
    let typed = match element {
        Value::Object(types) => types.iter().map(|(kind, value)| (kind.as_str(), value)).collect(),
        value => vec![("AWS", value)],
    };
    let mut all = Vec::new();
    for (kind, value) in typed {
        match kind {
            "AWS" | "CanonicalUser" => {
                all.extend(strings(value, "Principal")?.into_iter().map(|name| (kind, name)));
            }
            "Service" | "Federated" => {
                let names = strings(value, kind).unwrap_or_else(|_| vec![value.to_string()]);
                all.extend(names.into_iter().map(|name| (kind, name)));
            }
            other => return Err(format!("{other} is not a type of Principal")),
        }
    }
    Ok(all)
}

/// The form of an entry of this type, and the name under which a request matches it; `None` if it names no principal of this cluster.
pub(crate) fn parse(kind: &str, principal: &str, dialect: Dialect) -> Option<(Form, String)> {
    if kind == "Federated" {
        let built_in = [GOOGLE, COGNITO].into_iter().find(|it| it.spelling == principal);
        let (form, name) = match built_in {
            Some(form) => (form, principal),
            None => (PROVIDER, roles::provider_in(principal)?),
        };
        return Some((form, format!("{}{name}", roles::PROVIDER_ARN)));
    }
    if kind == "Service" {
        return None;
    }
    if let Some(name) = roles::principal_in(principal).filter(|_| dialect == Dialect::Current) {
        return Some((if name.contains('/') { SESSION } else { ROLE }, name));
    }
    let (form, name) = match principal.strip_prefix(IAM_ARN).map(|it| (it, it.split_once(':'))) {
        None if principal == "*" => (EVERYBODY, principal),
        None => (NAME, principal),
        Some((_, Some(("", "root")))) => (ACCOUNT, ""),
        Some((_, Some((account, "root")))) => (USER_ROOT, account),
        Some((_, Some((_, path)))) if path.starts_with("user/") || dialect == Dialect::Legacy => {
            (USER, path.rsplit('/').next()?)
        }
        Some((_, Some(_))) => return None,
        Some((account, None)) => (USER_ACCOUNT, account),
    };
    Some((form, name.to_owned()))
}

/// Returns the kinds of caller that an entry can name in this kind of policy. Fails if the entry is not a principal of this cluster.
pub(crate) fn validate(kind: &str, principal: &str, place: Place) -> Result<Vec<Caller>, String> {
    let invalid = |reason: &str| {
        Err(format!(
            "{INVALID_PRINCIPAL} {principal} {reason}; use \"*\", NAME, arn:aws:iam:::user/NAME or arn:aws:iam:::role/NAME"
        ))
    };
    let is_valid = |(form, name): &(Form, String)| {
        let is_name = !name.is_empty() && !name.starts_with("arn:");
        FORMS.contains(form)
            && form.places.contains(&place)
            && (is_name || *form == ACCOUNT || kind == "Federated")
    };
    let Some((form, name)) = parse(kind, principal, Dialect::Current).filter(is_valid) else {
        return match kind {
            "Service" | "Federated" => {
                invalid(&format!("is a {kind} principal, which is not supported"))
            }
            _ => invalid("is not a user or role"),
        };
    };
    if form != EVERYBODY && (name.contains(['*', '?']) || name.contains("${")) {
        return invalid("contains a wildcard or a variable");
    }
    let account =
        principal.strip_prefix(IAM_ARN).or_else(|| principal.strip_prefix("arn:aws:sts::"));
    let account = account.unwrap_or(principal);
    if kind == "AWS" && arns::is_aws_account(account.split(':').next().unwrap_or(account)) {
        return invalid("names an AWS account");
    }
    Ok(form.callers.iter().copied().filter(|it| place.callers().contains(it)).collect())
}

impl Principals {
    pub fn read(
        statement: &Map<String, Value>,
        of_user: bool,
        dialect: Dialect,
    ) -> Result<Self, String> {
        let (element, all_but) = match (statement.get("Principal"), statement.get("NotPrincipal")) {
            (None, None) if of_user => return Ok(Self::Holder),
            (Some(any), None) if of_user && any == "*" => return Ok(Self::Holder),
            _ if of_user => return Err("a user policy must not have a Principal".to_owned()),
            (Some(value), None) => (value, false),
            (None, Some(value)) => (value, true),
            _ => return Err("a statement must have either Principal or NotPrincipal".to_owned()),
        };
        let mut entries = entries(element)?;
        entries.retain(|(kind, _)| matches!(*kind, "AWS" | "CanonicalUser"));
        if !all_but && entries.iter().any(|(_, name)| name == "*") {
            return Ok(Self::Wildcard);
        }
        let names = entries.iter().filter_map(|(kind, name)| parse(kind, name, dialect));
        let names = names.map(|(_, name)| name).collect();
        Ok(if all_but { Self::AllBut(names) } else { Self::These(names) })
    }

    pub fn map_users(&mut self, name_of: &impl Fn(&str) -> String) {
        let (Self::These(names) | Self::AllBut(names)) = self else { return };
        for name in names {
            if !name.starts_with(roles::PREFIX) && !name.starts_with(roles::PROVIDER_ARN) {
                *name = name_of(name);
            }
        }
    }

    pub fn include(&self, question: &AccessRequest<'_>) -> bool {
        let is_named = |names: &[String]| {
            let session = question.context.get(keys::ROLE_SESSION).and_then(|it| it.first());
            names.iter().any(|name| Some(name.as_str()) == question.caller || Some(name) == session)
        };
        match self {
            Self::Holder | Self::Wildcard => true,
            Self::These(names) => is_named(names),
            Self::AllBut(names) => !is_named(names),
        }
    }
}
