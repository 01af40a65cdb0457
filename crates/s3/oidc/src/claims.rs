//! The claims of a verified token, and those that it withholds.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::digest::{SHA256, SHA384, SHA512, digest};
use serde_json::{Map, Value};

/// The claim that lists the claims which are too large for the token (OpenID Connect Core 5.6.2).
const CLAIM_NAMES: &str = "_claim_names";
/// The claim that Entra ID's implicit flow sends in place of [`CLAIM_NAMES`].
const HAS_GROUPS: &str = "hasgroups";
/// The claims that describe the token rather than its subject. A UserInfo response cannot add them.
const OF_TOKEN: [&str; 8] = ["aud", "azp", "exp", "iat", "nbf", "nonce", "at_hash", "client_id"];

/// The claims of a verified token.
#[derive(Clone, Debug)]
pub struct Claims(pub(crate) Map<String, Value>);

impl Claims {
    /// A claim as the token has it.
    pub fn get(&self, name: &str) -> Option<&Value> {
        self.0.get(name)
    }

    /// Returns a claim that is a single string, or an empty string for any other claim.
    pub fn text(&self, name: &str) -> &str {
        self.get(name).and_then(Value::as_str).unwrap_or_default()
    }

    /// Returns the non-empty values of all claims as strings. A member of an object is named `CLAIM.MEMBER`, unless a claim has that name.
    /// An email address that the provider marks as unverified is omitted, because its user could have entered any address.
    pub fn texts(&self) -> BTreeMap<String, Vec<String>> {
        let mut all = BTreeMap::<_, Vec<_>>::new();
        self.visit(&mut |name, value| {
            all.entry(name.to_owned()).or_default().extend(texts_of(value));
        });
        all.retain(|_, values| !values.is_empty());
        if self.is_email_unverified() {
            all.remove("email");
        }
        all
    }

    /// Calls `visit` for each claim, and for each member of an object in it. The JSON parser limits the depth.
    fn visit(&self, visit: &mut dyn FnMut(&str, &Value)) {
        let mut pending: Vec<_> = self.0.iter().map(|(name, it)| (name.clone(), it)).collect();
        while let Some((name, value)) = pending.pop() {
            visit(&name, value);
            let members = items(value).iter().filter_map(Value::as_object).flatten();
            let members = members.map(|(member, value)| (format!("{name}.{member}"), value));
            pending.extend(members.filter(|(name, _)| !self.0.contains_key(name)));
        }
    }

    fn is_email_unverified(&self) -> bool {
        let verified = self.get("email_verified").map(texts_of).unwrap_or_default();
        self.get("email").is_some() && !verified.is_empty() && verified != ["true"]
    }

    /// The claims that the subject has, but whose values the token leaves out or does not vouch for.
    pub fn withheld(&self) -> Vec<String> {
        let elsewhere = self.get(CLAIM_NAMES).and_then(Value::as_object).into_iter();
        let mut names: Vec<_> = elsewhere.flat_map(Map::keys).cloned().collect();
        if self.get(HAS_GROUPS).is_some_and(|it| texts_of(it) == ["true"]) {
            names.push("groups".to_owned());
        }
        names.retain(|name| self.get(name).is_none_or(|it| texts_of(it).is_empty()));
        if self.is_email_unverified() {
            names.push("email".to_owned());
        }
        names
    }

    /// Whether [`Self::withheld`] has this claim.
    pub fn is_withheld(&self, name: &str) -> bool {
        self.withheld().iter().any(|it| it == name)
    }

    /// Returns the names of the claims with structured values, such as a list of objects, which [`Self::texts`] does not represent completely.
    pub fn structured(&self) -> Vec<String> {
        let is_structure = |item: &Value| {
            item.as_object().is_some_and(|it| !it.is_empty())
                || item.as_array().is_some_and(|it| !it.is_empty())
        };
        let mut names = Vec::new();
        self.visit(&mut |name, value| {
            names.extend(items(value).iter().any(is_structure).then(|| name.to_owned()));
        });
        names
    }

    /// Returns the claim `aud`. At some providers, the client that requests a token chooses its value.
    pub fn audiences(&self) -> Vec<String> {
        self.get("aud").map(texts_of).unwrap_or_default()
    }

    /// Returns the client that the token was issued to: the authorized party `azp`, or else the audiences. The result is empty if `azp` is malformed.
    pub fn clients(&self) -> Vec<String> {
        let party = self.get("azp").filter(|it| !it.is_null() && *it != "");
        party.map_or_else(|| self.audiences(), texts_of)
    }

    /// Whether the provider issued this access token together with the ID token (OpenID Connect Core 3.1.3.8); `None` if the ID token
    /// does not say.
    pub fn is_issued_with(&self, access_token: &str) -> Option<bool> {
        let given = self.get("at_hash")?.as_str()?.trim_end_matches('=');
        let is_left_half = |algorithm| {
            let sum = digest(algorithm, access_token.as_bytes());
            URL_SAFE_NO_PAD.encode(&sum.as_ref()[..sum.as_ref().len() / 2]) == given
        };
        Some([&SHA256, &SHA384, &SHA512].into_iter().any(is_left_half))
    }

    /// Adds the claims of a UserInfo response that the token lacks.
    pub(crate) fn add(&mut self, more: Map<String, Value>) {
        self.0.retain(|_, value| !value.is_null());
        // Whether an address is verified must come from the same source as the address.
        if !self.0.contains_key("email") && more.contains_key("email") {
            self.0.remove("email_verified");
        }
        let has_other_email = self.get("email").is_some_and(|it| Some(it) != more.get("email"));
        for (name, value) in more {
            if !(OF_TOKEN.contains(&&*name) || has_other_email && name == "email_verified") {
                self.0.entry(name).or_insert(value);
            }
        }
    }
}

fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
}

/// The scalars of a claim that are not empty.
pub fn texts_of(value: &Value) -> Vec<String> {
    let text = |value: &Value| match value {
        Value::String(text) => Some(text.clone()).filter(|text| !text.is_empty()),
        Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
        _ => None,
    };
    items(value).iter().filter_map(text).collect()
}
