//! Policies, as IAM has them: who may do what where, under which conditions.
//!
//! A statement that denies counts more than all that allow. What a policy says that is not understood here is refused when
//! it is set, so that none means more than is done.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::net::IpAddr;

use chrono::{DateTime, NaiveDate, Utc};
use serde_json::{Map, Value};

/// As at AWS.
pub const POLICY_BYTES_MAX: usize = 20 << 10;
/// Of the language of policies.
const VERSIONS: [&str; 2] = ["2012-10-17", "2008-10-17"];
/// Of all buckets and objects.
pub const ARN: &str = "arn:aws:s3:::";

/// What a condition can be about, in small letters; what begins with `s3:x-amz-` is the header of that name.
const KEYS: [&str; 19] = [
    "aws:currenttime",
    "aws:epochtime",
    "aws:referer",
    "aws:securetransport",
    "aws:sourceip",
    "aws:useragent",
    "aws:userid",
    "aws:username",
    "s3:authtype",
    "s3:delimiter",
    "s3:if-match",
    "s3:if-none-match",
    "s3:locationconstraint",
    "s3:max-keys",
    "s3:prefix",
    "s3:requestobjecttagkeys",
    "s3:signatureversion",
    "s3:versionid",
    "aws:principaltype",
];
/// Before the name of a tag.
const KEYS_OF_TAGS: [&str; 2] = ["s3:existingobjecttag/", "s3:requestobjecttag/"];

/// Texts with `*` and `?`, or all others than these.
#[derive(Clone, Debug)]
struct Patterns {
    patterns: Vec<String>,
    all_but: bool,
}

#[derive(Clone, Debug)]
enum Principals {
    /// A policy of a user is for that user.
    Self_,
    Everybody,
    These(Vec<String>),
    AllBut(Vec<String>),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    Text { ignore_case: bool },
    Like,
    Number,
    Date,
    Bool,
    Address,
    Null,
}

#[derive(Clone, Debug)]
struct Condition {
    key: String,
    kind: Kind,
    /// How a value must compare.
    wanted: &'static [Ordering],
    negated: bool,
    if_exists: bool,
    /// Each value must fit, not one of them.
    for_all: bool,
    values: Vec<String>,
}

#[derive(Clone, Debug)]
struct Statement {
    allows: bool,
    principals: Principals,
    actions: Patterns,
    resources: Patterns,
    conditions: Vec<Condition>,
}

/// A policy that was read.
#[derive(Clone, Debug)]
pub struct Policy {
    statements: Vec<Statement>,
}

/// What a policy says of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// It must not be done, whoever else allows it.
    Deny,
    /// It may be done.
    Allow,
    /// Nothing.
    Silent,
}

impl Verdict {
    /// What this and that of another policy say together.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Deny, _) | (_, Self::Silent) => self,
            _ => other,
        }
    }
}

/// What conditions can ask about a request, by their names in small letters.
pub type Context = BTreeMap<String, Vec<String>>;

/// A key of conditions as a [`Context`] has it. Tags are told apart by the case of their names.
pub fn condition_key(name: &str) -> String {
    let (kind, tag) = name.split_at(name.find('/').unwrap_or(name.len()));
    kind.to_ascii_lowercase() + tag
}

/// What is known of every request: who asks, and when, in milliseconds since 1970.
pub fn context(caller: Option<&str>, now_ms: i64) -> Context {
    let now = DateTime::from_timestamp_millis(now_ms).unwrap_or_default();
    let facts = [
        ("aws:username", caller.map(str::to_owned)),
        ("aws:userid", caller.map(str::to_owned)),
        ("aws:principaltype", Some(caller.map_or("Anonymous", |_| "User").to_owned())),
        ("aws:currenttime", Some(now.to_rfc3339())),
        ("aws:epochtime", Some(now.timestamp().to_string())),
    ];
    facts.into_iter().filter_map(|(name, value)| Some((name.to_owned(), vec![value?]))).collect()
}

/// What somebody wants to do.
pub struct Question<'a> {
    /// `s3:GetObject`.
    pub action: &'a str,
    /// `arn:aws:s3:::bucket/key`.
    pub resource: &'a str,
    /// Who; nobody without a key.
    pub caller: Option<&'a str>,
    /// What the request is like, by the names of conditions in small letters.
    pub context: &'a BTreeMap<String, Vec<String>>,
}

/// `*` stands for any text, `?` for any letter.
pub fn fits(pattern: &str, text: &str) -> bool {
    let (pattern, text): (Vec<char>, Vec<char>) =
        (pattern.chars().collect(), text.chars().collect());
    // Where to go on if the rest does not fit: behind the last star, one letter further.
    let (mut at, mut seen, mut again) = (0, 0, None);
    while seen < text.len() {
        match pattern.get(at) {
            Some('*') => {
                again = Some((at + 1, seen));
                at += 1;
            }
            Some(letter) if *letter == '?' || *letter == text[seen] => {
                at += 1;
                seen += 1;
            }
            _ => {
                let Some((behind, from)) = again else { return false };
                again = Some((behind, from + 1));
                (at, seen) = (behind, from + 1);
            }
        }
    }
    pattern[at..].iter().all(|letter| *letter == '*')
}

/// One text or a list of them.
fn texts(value: &Value, what: &str) -> Result<Vec<String>, String> {
    let text = |value: &Value| match value {
        Value::String(text) => Ok(text.clone()),
        Value::Bool(_) | Value::Number(_) => Ok(value.to_string()),
        _ => Err(format!("{what} is no text")),
    };
    match value {
        Value::Array(values) => values.iter().map(text).collect(),
        value => Ok(vec![text(value)?]),
    }
}

/// What a principal stands for: `arn:aws:iam::…:user/alice`, `arn:aws:iam::alice:root` and `alice` are alice.
fn name_of(principal: &str) -> &str {
    let Some(rest) = principal.strip_prefix("arn:aws:iam::") else { return principal };
    match rest.split_once(':') {
        Some((account, "root")) => account,
        Some((_, user)) => user.rsplit('/').next().unwrap_or(user),
        None => rest,
    }
}

impl Patterns {
    fn read(statement: &Map<String, Value>, name: &str) -> Result<Option<Self>, String> {
        let not = format!("Not{name}");
        match (statement.get(name), statement.get(&not)) {
            (Some(_), Some(_)) => Err(format!("a statement has {name} or {not}, not both")),
            (Some(value), None) => Ok(Some(Self { patterns: texts(value, name)?, all_but: false })),
            (None, Some(value)) => Ok(Some(Self { patterns: texts(value, &not)?, all_but: true })),
            (None, None) => Ok(None),
        }
    }

    /// Whether it may include a text that begins so.
    fn may_include_below(&self, begin: &str, caller: Option<&str>) -> bool {
        if self.all_but {
            return !self.cover(begin, caller);
        }
        self.patterns.iter().any(|pattern| {
            let pattern = with_variables(pattern, caller);
            let fixed = pattern.split(['*', '?']).next().unwrap_or_default();
            fixed.starts_with(begin) || (fixed != pattern && begin.starts_with(fixed))
        })
    }

    /// Whether one pattern fits all texts that begin so.
    fn cover(&self, begin: &str, caller: Option<&str>) -> bool {
        self.patterns
            .iter()
            .any(|pattern| pattern.ends_with('*') && fits(&with_variables(pattern, caller), begin))
    }

    fn include(&self, text: &str, caller: Option<&str>) -> bool {
        let fits = |pattern: &String| fits(&with_variables(pattern, caller), text);
        self.patterns.iter().any(fits) != self.all_but
    }
}

/// `${aws:username}` is the name of the caller.
fn with_variables(text: &str, caller: Option<&str>) -> String {
    if !text.contains("${") {
        return text.to_owned();
    }
    // A name with a star in it must not stand for others.
    let caller = caller.filter(|name| !name.contains(['*', '?'])).unwrap_or("\u{0}");
    text.replace("${aws:username}", caller).replace("${aws:userid}", caller)
}

impl Principals {
    fn read(statement: &Map<String, Value>, of_user: bool) -> Result<Self, String> {
        let (given, all_but) = match (statement.get("Principal"), statement.get("NotPrincipal")) {
            (None, None) if of_user => return Ok(Self::Self_),
            (Some(_), None) | (None, Some(_)) if of_user => {
                return Err("a policy of a user has no Principal".to_owned());
            }
            (Some(value), None) => (value, false),
            (None, Some(value)) => (value, true),
            _ => return Err("a statement has a Principal".to_owned()),
        };
        let names = match given {
            Value::Object(kinds) => {
                let mut names = Vec::new();
                for (kind, value) in kinds {
                    match kind.as_str() {
                        "AWS" | "CanonicalUser" => names.extend(texts(value, "Principal")?),
                        "Service" | "Federated" => {}
                        other => return Err(format!("{other} is no kind of Principal")),
                    }
                }
                names
            }
            value => texts(value, "Principal")?,
        };
        if all_but {
            return Ok(Self::AllBut(names.iter().map(|name| name_of(name).to_owned()).collect()));
        }
        if names.iter().any(|name| name == "*") {
            return Ok(Self::Everybody);
        }
        Ok(Self::These(names.iter().map(|name| name_of(name).to_owned()).collect()))
    }

    fn include(&self, caller: Option<&str>) -> bool {
        let is_one = |names: &[String]| names.iter().any(|name| Some(name.as_str()) == caller);
        match self {
            Self::Self_ | Self::Everybody => true,
            Self::These(names) => is_one(names),
            Self::AllBut(names) => !is_one(names),
        }
    }
}

const EQUAL: &[Ordering] = &[Ordering::Equal];
const LESS: &[Ordering] = &[Ordering::Less];
const GREATER: &[Ordering] = &[Ordering::Greater];
const AT_MOST: &[Ordering] = &[Ordering::Less, Ordering::Equal];
const AT_LEAST: &[Ordering] = &[Ordering::Greater, Ordering::Equal];

/// How an operator compares, and whether it is turned round.
fn operator(name: &str) -> Option<(Kind, &'static [Ordering], bool)> {
    let text = |ignore_case| Kind::Text { ignore_case };
    Some(match name {
        "StringEquals" | "ArnEquals" => (text(false), EQUAL, false),
        "StringNotEquals" | "ArnNotEquals" => (text(false), EQUAL, true),
        "StringEqualsIgnoreCase" => (text(true), EQUAL, false),
        "StringNotEqualsIgnoreCase" => (text(true), EQUAL, true),
        "StringLike" | "ArnLike" => (Kind::Like, EQUAL, false),
        "StringNotLike" | "ArnNotLike" => (Kind::Like, EQUAL, true),
        "NumericEquals" => (Kind::Number, EQUAL, false),
        "NumericNotEquals" => (Kind::Number, EQUAL, true),
        "NumericLessThan" => (Kind::Number, LESS, false),
        "NumericLessThanEquals" => (Kind::Number, AT_MOST, false),
        "NumericGreaterThan" => (Kind::Number, GREATER, false),
        "NumericGreaterThanEquals" => (Kind::Number, AT_LEAST, false),
        "DateEquals" => (Kind::Date, EQUAL, false),
        "DateNotEquals" => (Kind::Date, EQUAL, true),
        "DateLessThan" => (Kind::Date, LESS, false),
        "DateLessThanEquals" => (Kind::Date, AT_MOST, false),
        "DateGreaterThan" => (Kind::Date, GREATER, false),
        "DateGreaterThanEquals" => (Kind::Date, AT_LEAST, false),
        "Bool" => (Kind::Bool, EQUAL, false),
        "IpAddress" => (Kind::Address, EQUAL, false),
        "NotIpAddress" => (Kind::Address, EQUAL, true),
        "Null" => (Kind::Null, EQUAL, false),
        _ => return None,
    })
}

fn date(text: &str) -> Option<DateTime<Utc>> {
    let day = || NaiveDate::parse_from_str(text, "%Y-%m-%d").ok()?.and_hms_opt(0, 0, 0);
    let time = DateTime::parse_from_rfc3339(text).ok().map(|time| time.to_utc());
    time.or_else(|| day().map(|day| day.and_utc()))
        .or_else(|| DateTime::from_timestamp(text.parse().ok()?, 0))
}

/// Whether an address is in `10.0.0.0/8`.
fn is_in(address: &str, range: &str) -> Option<bool> {
    let bits = |address: IpAddr| match address {
        IpAddr::V4(address) => (u128::from(address.to_bits()) << 96, 32),
        IpAddr::V6(address) => (address.to_bits(), 128),
    };
    let (network, length) = range.split_once('/').unwrap_or((range, ""));
    let (address, network): (IpAddr, IpAddr) = (address.parse().ok()?, network.parse().ok()?);
    let ((address, width), (network, width_of_network)) = (bits(address), bits(network));
    let length: u32 = if length.is_empty() { width } else { length.parse().ok()? };
    let mask = if length == 0 { 0 } else { u128::MAX << (128 - length.min(128)) };
    Some(width == width_of_network && address & mask == network & mask)
}

impl Condition {
    fn read(operator_name: &str, key: &str, value: &Value) -> Result<Self, String> {
        let name = operator_name.strip_suffix("IfExists");
        let (if_exists, name) = (name.is_some(), name.unwrap_or(operator_name));
        let (for_all, name) = match name.split_once(':') {
            Some(("ForAllValues", name)) => (true, name),
            Some(("ForAnyValue", name)) => (false, name),
            _ => (false, name),
        };
        let found = operator(name);
        let (kind, wanted, negated) =
            found.ok_or_else(|| format!("{operator_name} is no operator of conditions"))?;
        let lower = key.to_ascii_lowercase();
        let is_known = KEYS.contains(&lower.as_str())
            || lower.starts_with("s3:x-amz-")
            || KEYS_OF_TAGS.iter().any(|begin| lower.starts_with(begin));
        if !is_known {
            return Err(format!("conditions about {key} are not supported"));
        }
        let key = condition_key(key);
        let values = texts(value, key.as_str())?;
        let is_malformed = |value: &String| match kind {
            Kind::Number => value.parse::<f64>().is_err(),
            Kind::Date => date(value).is_none(),
            Kind::Address => is_in("127.0.0.1", value).is_none(),
            Kind::Bool | Kind::Null => !["true", "false"].contains(&value.as_str()),
            Kind::Text { .. } | Kind::Like => false,
        };
        if let Some(value) = values.iter().find(|value| is_malformed(value)) {
            return Err(format!("{value:?} is no value for {operator_name}"));
        }
        Ok(Self { key, kind, wanted, negated, if_exists, for_all, values })
    }

    fn compare(&self, is: &str, wanted: &str) -> bool {
        let order = match self.kind {
            Kind::Text { ignore_case: false } => Some(is.cmp(wanted)),
            Kind::Text { ignore_case: true } | Kind::Bool => {
                Some(is.to_lowercase().cmp(&wanted.to_lowercase()))
            }
            Kind::Like => Some(fits(wanted, is).cmp(&true)),
            Kind::Number => match (is.parse::<f64>(), wanted.parse::<f64>()) {
                (Ok(is), Ok(wanted)) => is.partial_cmp(&wanted),
                _ => None,
            },
            Kind::Date => date(is).zip(date(wanted)).map(|(is, wanted)| is.cmp(&wanted)),
            Kind::Address => is_in(is, wanted).map(|is| is.cmp(&true)),
            Kind::Null => None,
        };
        order.is_some_and(|order| self.wanted.contains(&order))
    }

    fn holds(&self, question: &Question<'_>) -> bool {
        let found = question.context.get(&self.key).filter(|values| !values.is_empty());
        if self.kind == Kind::Null {
            return self.values.iter().any(|value| (value == "true") == found.is_none());
        }
        let Some(found) = found else { return self.if_exists || self.negated || self.for_all };
        let wanted: Vec<String> =
            self.values.iter().map(|value| with_variables(value, question.caller)).collect();
        let fits = |is: &String| wanted.iter().any(|wanted| self.compare(is, wanted));
        match (self.for_all, self.negated) {
            (true, false) => found.iter().all(fits),
            (false, false) => found.iter().any(fits),
            (_, true) => !found.iter().any(fits),
        }
    }

    /// It leaves only some of everybody.
    fn narrows(&self) -> bool {
        let who = ["aws:sourceip", "aws:userid", "aws:username"];
        let is_wide = |value: &String| value.contains('*') || value.ends_with("/0");
        !self.negated && who.contains(&self.key.as_str()) && !self.values.iter().any(is_wide)
    }
}

impl Statement {
    fn read(value: &Value, of_user: bool) -> Result<Self, String> {
        const KNOWN: [&str; 9] = [
            "Sid",
            "Effect",
            "Principal",
            "NotPrincipal",
            "Action",
            "NotAction",
            "Resource",
            "NotResource",
            "Condition",
        ];
        let statement = value.as_object().ok_or("a statement is an object")?;
        if let Some(name) = statement.keys().find(|name| !KNOWN.contains(&name.as_str())) {
            return Err(format!("a statement has no {name}"));
        }
        let allows = match statement.get("Effect").and_then(Value::as_str) {
            Some("Allow") => true,
            Some("Deny") => false,
            _ => return Err("the Effect of a statement is Allow or Deny".to_owned()),
        };
        let principals = Principals::read(statement, of_user)?;
        if allows && matches!(principals, Principals::AllBut(_)) {
            return Err("NotPrincipal goes with the Effect Deny alone".to_owned());
        }
        let mut actions =
            Patterns::read(statement, "Action")?.ok_or("a statement has an Action")?;
        actions.patterns.iter_mut().for_each(|action| action.make_ascii_lowercase());
        let resources =
            Patterns::read(statement, "Resource")?.ok_or("a statement has a Resource")?;
        if let Some(other) =
            resources.patterns.iter().find(|r| *r != "*" && !r.starts_with("arn:aws:"))
        {
            return Err(format!("{other} is no resource"));
        }
        let mut conditions = Vec::new();
        if let Some(given) = statement.get("Condition") {
            for (operator, keys) in given.as_object().ok_or("Condition is an object")? {
                for (key, value) in keys.as_object().ok_or("an operator has an object")? {
                    conditions.push(Condition::read(operator, key, value)?);
                }
            }
        }
        Ok(Self { allows, principals, actions, resources, conditions })
    }

    fn is_about(&self, question: &Question<'_>) -> bool {
        self.resources.include(question.resource, question.caller) && self.holds_somewhere(question)
    }

    fn verdict(&self) -> Verdict {
        if self.allows { Verdict::Allow } else { Verdict::Deny }
    }

    /// Whether all fits but the resource.
    fn holds_somewhere(&self, question: &Question<'_>) -> bool {
        let caller = question.caller;
        self.principals.include(caller)
            && self.actions.include(&question.action.to_ascii_lowercase(), caller)
            && self.conditions.iter().all(|condition| condition.holds(question))
    }
}

impl Policy {
    /// Reads the policy of a bucket, or of a user.
    ///
    /// # Errors
    /// It is malformed, or says something that is not done here; the text tells what.
    pub fn read(text: &str, of_user: bool) -> Result<Self, String> {
        if text.len() > POLICY_BYTES_MAX {
            return Err(format!("a policy has at most {POLICY_BYTES_MAX} bytes"));
        }
        let document: Value = serde_json::from_str(text)
            .map_err(|error| format!("the policy cannot be read: {error}"))?;
        let document = document.as_object().ok_or("a policy is an object")?;
        if let Some(name) =
            document.keys().find(|name| !["Version", "Id", "Statement"].contains(&name.as_str()))
        {
            return Err(format!("a policy has no {name}"));
        }
        let statements = document.get("Statement").ok_or("the policy has no statement")?;
        let statements = match statements {
            Value::Array(statements) => statements.iter().collect(),
            statement => vec![statement],
        };
        if statements.is_empty() {
            return Err("the policy has no statement".to_owned());
        }
        if let Some(version) = document.get("Version")
            && !VERSIONS.iter().any(|known| version == known)
        {
            return Err(format!("the Version of a policy is {}", VERSIONS[0]));
        }
        // MinIO's tools write empty ones.
        let ids = statements.iter().filter_map(|statement| statement.get("Sid"));
        let ids: Vec<_> = ids.filter(|id| *id != "").collect();
        if (1..ids.len()).any(|at| ids[..at].contains(&ids[at])) {
            return Err("each statement has a Sid of its own".to_owned());
        }
        let read = statements.into_iter().map(|statement| Statement::read(statement, of_user));
        Ok(Self { statements: read.collect::<Result<_, _>>()? })
    }

    /// Whether all that it names is in this bucket.
    pub fn is_within(&self, bucket: &str) -> bool {
        let resources = self.statements.iter().flat_map(|statement| &statement.resources.patterns);
        resources.into_iter().all(|resource| {
            let Some(rest) = resource.strip_prefix(ARN) else { return resource == "*" };
            let name = rest.split('/').next().unwrap_or(rest);
            fits(name, bucket)
        })
    }

    /// What it says.
    pub fn judge(&self, question: &Question<'_>) -> Verdict {
        let about = self.statements.iter().filter(|statement| statement.is_about(question));
        about.map(Statement::verdict).fold(Verdict::Silent, Verdict::and)
    }

    /// What it says of all resources that begin with that of the question: denied if any may be, allowed if all are.
    pub fn judge_all_below(&self, question: &Question<'_>) -> Verdict {
        let Question { resource, caller, .. } = *question;
        let about = self.statements.iter().filter(|statement| {
            let resources = &statement.resources;
            let is_meant = match statement.allows {
                true => !resources.all_but && resources.cover(resource, caller),
                false => resources.may_include_below(resource, caller),
            };
            is_meant && statement.holds_somewhere(question)
        });
        about.map(Statement::verdict).fold(Verdict::Silent, Verdict::and)
    }

    /// Whether it may allow anything with a bucket or in it; without a name, with any.
    pub fn opens(&self, bucket: Option<&str>, caller: Option<&str>) -> bool {
        self.statements.iter().filter(|statement| statement.allows).any(
            |Statement { resources, .. }| {
                let Some(bucket) = bucket else { return resources.may_include_below(ARN, caller) };
                resources.include(&format!("{ARN}{bucket}"), caller)
                    || resources.may_include_below(&format!("{ARN}{bucket}/"), caller)
            },
        )
    }

    /// Whether it allows something to everybody.
    pub fn is_public(&self) -> bool {
        self.statements.iter().any(|statement| {
            statement.allows
                && matches!(statement.principals, Principals::Everybody)
                && !statement.conditions.iter().any(Condition::narrows)
        })
    }

    /// Whether it must be known which tags an object has.
    pub fn asks_for_tags(&self) -> bool {
        let mut conditions = self.statements.iter().flat_map(|statement| &statement.conditions);
        conditions.any(|condition| condition.key.starts_with(KEYS_OF_TAGS[0]))
    }

    /// Whether it does no more than to open things to everybody, which needs no users.
    pub fn only_opens(&self) -> bool {
        self.statements.iter().all(|statement| {
            statement.allows && matches!(statement.principals, Principals::Everybody)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judge(
        policy: &str,
        caller: Option<&str>,
        action: &str,
        key: &str,
        context: &[(&str, &str)],
    ) -> Verdict {
        let policy = Policy::read(policy, false).unwrap();
        let context =
            context.iter().map(|(key, value)| ((*key).to_owned(), vec![(*value).to_owned()]));
        let resource = format!("{ARN}films{key}");
        let question =
            Question { action, resource: &resource, caller, context: &context.collect() };
        policy.judge(&question)
    }

    fn policy(effect: &str, principal: &str, more: &str) -> String {
        format!(
            r#"{{"Version":"2012-10-17","Statement":{{"Effect":"{effect}","Principal":{principal},
            "Action":["s3:Get*","s3:ListBucket"],"Resource":["arn:aws:s3:::films/open/*","arn:aws:s3:::films"]{more}}}}}"#
        )
    }

    const ALL: &str = r#"{"AWS":"*"}"#;

    #[test]
    fn a_policy_allows_what_it_names_to_those_that_it_names() {
        let open = policy("Allow", ALL, "");
        assert_eq!(judge(&open, None, "s3:GetObject", "/open/a/b", &[]), Verdict::Allow);
        for (action, key) in
            [("s3:GetObject", "/a"), ("s3:PutObject", "/open/a"), ("s3:GetObject", "x/open/a")]
        {
            assert_eq!(judge(&open, None, action, key, &[]), Verdict::Silent, "{action} {key}");
        }
        for principal in [
            "\"alice\"",
            r#"{"AWS":["arn:aws:iam::1:user/team/alice"]}"#,
            r#"{"AWS":"arn:aws:iam::alice:root"}"#,
        ] {
            let mine = policy("Allow", principal, "");
            assert_eq!(
                judge(&mine, Some("alice"), "s3:ListBucket", "", &[]),
                Verdict::Allow,
                "{principal}"
            );
            assert_eq!(
                judge(&mine, Some("bob"), "s3:ListBucket", "", &[]),
                Verdict::Silent,
                "{principal}"
            );
            assert_eq!(
                judge(&mine, None, "s3:ListBucket", "", &[]),
                Verdict::Silent,
                "{principal}"
            );
        }
        assert_eq!(
            judge(&policy("Deny", ALL, ""), Some("alice"), "s3:ListBucket", "", &[]),
            Verdict::Deny
        );
    }

    #[test]
    fn statements_have_names_of_their_own_or_none() {
        let of = |sids: [&str; 2]| {
            let statements = sids.map(|sid| {
                format!(
                    r#"{{"Sid":"{sid}","Effect":"Allow","Principal":"*","Action":"s3:*","Resource":"{ARN}films"}}"#
                )
            });
            Policy::read(&format!(r#"{{"Statement":[{}]}}"#, statements.join(",")), false).is_ok()
        };
        assert!(of(["a", "b"]) && of(["", ""]));
        assert!(!of(["a", "a"]));
    }

    #[test]
    fn conditions_are_held_against_the_request() {
        let holds = |condition: &str, context: &[(&str, &str)]| {
            let policy = policy("Allow", ALL, &format!(",\"Condition\":{{{condition}}}"));
            judge(&policy, Some("alice"), "s3:ListBucket", "", context) == Verdict::Allow
        };
        for (condition, right, wrong) in [
            (r#""StringEquals":{"s3:prefix":["a/","${aws:username}/"]}"#, "alice/", "b/"),
            (r#""StringLike":{"s3:prefix":"a*"}"#, "abc", "b"),
            (r#""StringNotLike":{"s3:prefix":"a*"}"#, "b", "abc"),
            (r#""StringEqualsIgnoreCase":{"s3:prefix":"Ab"}"#, "aB", "b"),
            (r#""NumericLessThanEquals":{"s3:prefix":"10"}"#, "9", "11"),
            (
                r#""DateLessThan":{"s3:prefix":"2026-12-22"}"#,
                "2026-12-21T10:00:00Z",
                "2026-12-22T00:00:00Z",
            ),
            (r#""IpAddress":{"s3:prefix":"10.1.0.0/16"}"#, "10.1.2.3", "10.2.0.1"),
            (r#""NotIpAddress":{"s3:prefix":"2001:db8::/32"}"#, "::1", "2001:db8::5"),
            (r#""Bool":{"s3:prefix":"true"}"#, "true", "false"),
        ] {
            assert!(holds(condition, &[("s3:prefix", right)]), "{condition} {right}");
            assert!(!holds(condition, &[("s3:prefix", wrong)]), "{condition} {wrong}");
        }
        assert!(!holds(r#""StringEquals":{"s3:prefix":"a"}"#, &[]));
        assert!(holds(r#""StringEqualsIfExists":{"s3:prefix":"a"}"#, &[]));
        assert!(holds(r#""StringNotEquals":{"s3:prefix":"a"}"#, &[]));
        assert!(holds(r#""Null":{"s3:prefix":true}"#, &[]));
        assert!(!holds(r#""Null":{"s3:prefix":"true"}"#, &[("s3:prefix", "a")]));
        assert!(holds(
            r#""StringEquals":{"S3:ExistingObjectTag/Team":"x"}"#,
            &[("s3:existingobjecttag/Team", "x")]
        ));
    }

    #[test]
    fn what_is_malformed_or_not_done_is_refused() {
        let good = policy("Allow", ALL, "");
        assert!(Policy::read(&good, false).is_ok() && Policy::read(&good, true).is_err());
        for (old, new) in [
            ("\"Allow\"", "\"Perhaps\""),
            ("\"Action\"", "\"Act\""),
            ("\"Principal\"", "\"NotPrincipal\""),
            ("arn:aws:s3:::films\"", "films\""),
            ("\"Version\"", "\"Versions\""),
            ("\"Effect\"", "\"Condition\":{\"StringEqual\":{\"s3:prefix\":\"a\"}},\"Effect\""),
            (
                "\"Effect\"",
                "\"Condition\":{\"StringEquals\":{\"aws:PrincipalOrgID\":\"a\"}},\"Effect\"",
            ),
            ("\"Effect\"", "\"Condition\":{\"IpAddress\":{\"aws:SourceIp\":\"here\"}},\"Effect\""),
        ] {
            assert!(Policy::read(&good.replace(old, new), false).is_err(), "{new}");
        }
        for text in ["", "[]", "{", r#"{"Statement":[]}"#] {
            assert!(Policy::read(text, false).is_err(), "{text}");
        }
        let within = |policy: &str| Policy::read(policy, false).unwrap().is_within("films");
        assert!(within(&good) && within(&good.replace(":::films", ":::*")));
        assert!(!within(&good.replace(":::films\"", ":::films2\"")));
    }

    #[test]
    fn a_policy_is_public_if_it_opens_something_to_everybody() {
        let is_public = |policy: &str| Policy::read(policy, false).unwrap().is_public();
        assert!(is_public(&policy("Allow", ALL, "")));
        assert!(
            !is_public(&policy("Deny", ALL, "")) && !is_public(&policy("Allow", "\"alice\"", ""))
        );
        let from =
            |range: &str| format!(r#","Condition":{{"IpAddress":{{"aws:SourceIp":"{range}"}}}}"#);
        assert!(!is_public(&policy("Allow", ALL, &from("10.0.0.0/32"))));
        assert!(is_public(&policy("Allow", ALL, &from("0.0.0.0/0"))));
    }

    #[test]
    fn stars_and_question_marks_stand_for_letters() {
        for (pattern, text) in
            [("*", ""), ("a*c", "abcbc"), ("a?c*", "abc"), ("s3:*Object", "s3:GetObject")]
        {
            assert!(fits(pattern, text), "{pattern} {text}");
        }
        for (pattern, text) in [("a", "ab"), ("a*c", "abcb"), ("?", ""), ("a*b*c", "acb")] {
            assert!(!fits(pattern, text), "{pattern} {text}");
        }
        let hostile = "*a".repeat(2000);
        assert!(!fits(&hostile, &"a".repeat(1000)));
    }
}
