//! Short names of principals: `hadoop.security.auth_to_local`.
//!
//! Rules of Hadoop's `KerberosName`: the first rule that yields a name wins, and the result is what owners, ACLs, groups and
//! lists of administrators are written with.

use ozone_config::{ConfigError, Configuration};
use regex_lite::Regex;

use crate::{AuthError, Method, keys};

const KEY: &str = "hadoop.security.auth_to_local";
const MECHANISM_KEY: &str = "hadoop.security.auth_to_local.mechanism";

const POSIX_CLASSES: [&str; 7] = ["Alnum", "Alpha", "Digit", "Lower", "Punct", "Upper", "XDigit"];

/// The `auth_to_local` rules that map Kerberos principals to short user names.
#[derive(Clone, Debug)]
pub struct NameRules {
    rules: Vec<Rule>,
    default_realm: Option<String>,
    /// Whether short names may contain `/` and `@`, as with the `mit` mechanism.
    any_result: bool,
}

#[derive(Clone, Debug)]
enum Rule {
    /// The `DEFAULT` rule: maps a principal of the default realm to its first component.
    Default,
    Made(Box<Made>),
}

#[derive(Clone, Debug)]
struct Made {
    components: usize,
    format: String,
    wanted: Option<Regex>,
    change: Option<Change>,
    lower: bool,
}

#[derive(Clone, Debug)]
struct Change {
    from: Regex,
    to: String,
    all: bool,
}

impl Default for NameRules {
    /// Only the `DEFAULT` rule, with no default realm. A name without `@` needs no rule.
    fn default() -> Self {
        Self { rules: vec![Rule::Default], default_realm: None, any_result: false }
    }
}

impl NameRules {
    /// Reads the rules from the configuration, with the default realm from `krb5.conf`.
    ///
    /// # Errors
    /// A rule is malformed.
    pub fn read(conf: &Configuration) -> Result<Self, ConfigError> {
        if crate::method(conf)? == Method::Keys {
            return Ok(Self { default_realm: Some(keys::REALM.to_owned()), ..Self::default() });
        }
        let realm = krb5::Krb5Conf::load_default().ok();
        let realm = realm.and_then(|conf| conf.default_realm().map(str::to_owned));
        Self::in_realm(conf, realm)
    }

    /// Reads the rules from the configuration, with the given default realm.
    ///
    /// # Errors
    /// A rule is malformed.
    pub fn in_realm(
        conf: &Configuration,
        default_realm: Option<String>,
    ) -> Result<Self, ConfigError> {
        let text = conf.string(KEY, "DEFAULT")?;
        let rules = parse(&text).map_err(|rule| {
            let accepted = "DEFAULT, or RULE:[n:format](match)s/from/to/";
            conf.malformed(KEY, &rule, accepted)
        })?;
        let any_result = match conf.string(MECHANISM_KEY, "hadoop")?.to_ascii_lowercase().as_str() {
            "hadoop" => false,
            "mit" => true,
            other => return Err(conf.malformed(MECHANISM_KEY, other, "hadoop or mit")),
        };
        Ok(Self { rules, default_realm, any_result })
    }

    /// Maps a principal to its short user name. A name without a realm is mapped without rules.
    ///
    /// # Errors
    /// The principal is malformed, no rule applies, or a rule's result contains `/` or `@`.
    pub fn short(&self, principal: &str) -> Result<String, AuthError> {
        let (name, realm) = match principal.split_once('@') {
            Some((name, realm)) => (name, Some(realm)),
            None => (principal, None),
        };
        let components: Vec<&str> = name.split('/').collect();
        let is_plain = |part: &str| !part.is_empty() && !part.contains(['/', '@']);
        let is_valid =
            components.len() <= 2 && components.iter().copied().chain(realm).all(is_plain);
        let Some(realm) = realm else {
            return Ok(if is_valid { components[0] } else { principal }.to_owned());
        };
        if !is_valid {
            return Err(AuthError::new(format!("Malformed Kerberos name: {principal}")));
        }
        for rule in &self.rules {
            let found = match rule {
                Rule::Default => (self.default_realm.as_deref() == Some(realm))
                    .then(|| components.first().copied().unwrap_or_default().to_owned()),
                Rule::Made(rule) => rule.apply(realm, &components),
            };
            let Some(found) = found else { continue };
            if !self.any_result && found.contains(['/', '@']) {
                return Err(AuthError::new(format!(
                    "Non-simple name {found} after auth_to_local rule for {principal}"
                )));
            }
            return Ok(found);
        }
        if self.any_result {
            return Ok(principal.to_owned());
        }
        Err(AuthError::new(format!("No rules applied to {principal}: see {KEY}")))
    }
}

impl Made {
    fn apply(&self, realm: &str, components: &[&str]) -> Option<String> {
        if components.len() != self.components {
            return None;
        }
        let base = format(&self.format, realm, components)?;
        if self.wanted.as_ref().is_some_and(|wanted| !wanted.is_match(&base)) {
            return None;
        }
        let name = match &self.change {
            None => base,
            Some(Change { from, to, all: true }) => {
                from.replace_all(&base, to.as_str()).into_owned()
            }
            Some(Change { from, to, all: false }) => from.replace(&base, to.as_str()).into_owned(),
        };
        Some(if self.lower { name.to_lowercase() } else { name })
    }
}

/// Puts realm (`$0`) and components (`$1` and on) into a format.
fn format(format: &str, realm: &str, components: &[&str]) -> Option<String> {
    let mut out = String::new();
    let mut rest = format;
    while let Some((before, after)) = rest.split_once('$') {
        out.push_str(before);
        let digits = after.len() - after.trim_start_matches(|c: char| c.is_ascii_digit()).len();
        let (number, after) = after.split_at(digits);
        match number.parse::<usize>().ok()? {
            0 => out.push_str(realm),
            n => out.push_str(components.get(n - 1)?),
        }
        rest = after;
    }
    out.push_str(rest);
    Some(out)
}

/// Parses a list of rules. The error is the text of the first malformed rule.
fn parse(text: &str) -> Result<Vec<Rule>, String> {
    let mut rules = Vec::new();
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        let begin = rest;
        let bad = || begin.lines().next().unwrap_or_default().to_owned();
        if let Some(after) = rest.strip_prefix("DEFAULT") {
            rules.push(Rule::Default);
            rest = after.trim_start();
            continue;
        }
        let (rule, after) = made(rest).ok_or_else(bad)?;
        rules.push(Rule::Made(Box::new(rule)));
        rest = after.trim_start();
    }
    Ok(rules)
}

/// Parses one `RULE:…` and returns it with the remaining text.
fn made(text: &str) -> Option<(Made, &str)> {
    let rest = text.strip_prefix("RULE:[")?;
    let (components, rest) = rest.split_once(':')?;
    let (format, mut rest) = rest.split_once(']')?;
    let mut wanted = None;
    if let Some(after) = rest.strip_prefix('(') {
        let (pattern, after) = after.split_once(')')?;
        wanted = Some(Regex::new(&format!("^(?:{})$", expression(pattern))).ok()?);
        rest = after;
    }
    let mut change = None;
    if let Some(after) = rest.strip_prefix("s/") {
        let (from, after) = after.split_once('/')?;
        let (to, after) = after.split_once('/')?;
        let (all, after) = after.strip_prefix('g').map_or((false, after), |after| (true, after));
        change =
            Some(Change { from: Regex::new(&expression(from)).ok()?, to: replacement(to), all });
        rest = after;
    }
    let slashless = rest.strip_prefix('/').unwrap_or(rest);
    let (lower, rest) = match slashless.strip_prefix('L') {
        Some(after) => (true, after),
        None => (false, slashless),
    };
    if !rest.is_empty() && !rest.starts_with(char::is_whitespace) {
        return None;
    }
    let components = components.parse().ok()?;
    Some((Made { components, format: format.to_owned(), wanted, change, lower }, rest))
}

/// A regular expression of Java in the syntax of `regex`: `\Q…\E` and POSIX classes such as `\p{Alpha}` are translated.
fn expression(java: &str) -> String {
    let (mut out, mut rest) = (String::new(), java);
    while let Some((before, escaped)) = rest.split_once('\\') {
        out.push_str(before);
        if let Some(quoted) = escaped.strip_prefix('Q') {
            let (literal, after) = quoted.split_once("\\E").unwrap_or((quoted, ""));
            out.push_str(&regex_lite::escape(literal));
            rest = after;
        } else if let Some((class, after)) =
            escaped.strip_prefix("p{").and_then(|class| class.split_once('}'))
            && POSIX_CLASSES.contains(&class)
        {
            let is_in_class = out.matches('[').count() > out.matches(']').count();
            let class = format!("[:{}:]", class.to_ascii_lowercase());
            out.push_str(&if is_in_class { class } else { format!("[{class}]") });
            rest = after;
        } else {
            let mut chars = escaped.chars();
            out.push('\\');
            out.extend(chars.next());
            rest = chars.as_str();
        }
    }
    out + rest
}

/// Converts a Java regex replacement string to `regex` syntax, where `$1` is written `${1}`.
fn replacement(java: &str) -> String {
    let mut out = String::new();
    let mut chars = java.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            '\\' => match chars.next() {
                Some('$') => out.push_str("$$"),
                Some(other) => out.push(other),
                None => {}
            },
            '$' => {
                out.push_str("${");
                while let Some(digit) = chars.next_if(char::is_ascii_digit) {
                    out.push(digit);
                }
                out.push('}');
            }
            other => out.push(other),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules(text: &str) -> NameRules {
        let mut conf = Configuration::default();
        conf.set(KEY, text);
        NameRules::in_realm(&conf, Some("EXAMPLE.COM".to_owned())).unwrap()
    }

    #[test]
    fn without_rules_the_first_component_of_the_default_realm_is_the_name() {
        let default = NameRules::in_realm(&Configuration::default(), Some("EXAMPLE.COM".into()));
        let default = default.unwrap();
        assert_eq!(default.short("alice@EXAMPLE.COM").unwrap(), "alice");
        assert_eq!(default.short("om/host.example.com@EXAMPLE.COM").unwrap(), "om");
        assert_eq!(default.short("alice").unwrap(), "alice");
        let error = default.short("alice@ELSEWHERE.ORG").unwrap_err().to_string();
        assert!(error.starts_with("No rules applied to alice@ELSEWHERE.ORG"), "{error}");
    }

    #[test]
    fn the_first_rule_that_yields_a_name_wins() {
        let rules = rules(
            "RULE:[2:$1@$0](om@EXAMPLE.COM)s/.*/ozone/\n  RULE:[1:$1@$0](.*@PARTNER.ORG)s/@.*/_partner/L\n\
             RULE:[2:$1;$2](^.*;admin$)s/;admin$// RULE:[1:$1](b.*)s/b/x/g DEFAULT",
        );
        for (principal, name) in [
            ("om/host@EXAMPLE.COM", "ozone"),
            ("Alice@PARTNER.ORG", "alice_partner"),
            ("eve/admin@ANY.WHERE", "eve"),
            ("bob@EXAMPLE.COM", "xox"),
            ("alice@EXAMPLE.COM", "alice"),
        ] {
            assert_eq!(rules.short(principal).unwrap(), name, "{principal}");
        }
    }

    #[test]
    fn a_malformed_principal_has_no_short_name() {
        let rules = rules("RULE:[1:$1@$0](.*@EXAMPLE.COM)s/@.*// DEFAULT");
        for name in ["admin@partner.example", "admin/a/b", "admin/a@b", "admin/", "/admin", ""] {
            let error = rules.short(&format!("{name}@EXAMPLE.COM")).unwrap_err().to_string();
            assert!(error.starts_with("Malformed Kerberos name"), "{name}: {error}");
        }
        assert_eq!(rules.short("admin/a/b").unwrap(), "admin/a/b");
    }

    #[test]
    fn groups_of_a_match_go_into_the_name() {
        let rules = rules(r"RULE:[1:$1@$0](.*@.*)s/(.*)@(.*)\..*/$1_$2/");
        assert_eq!(rules.short("alice@PARTNER.ORG").unwrap(), "alice_PARTNER");
    }

    #[test]
    fn rules_are_regular_expressions_of_java() {
        for rule in [
            r"RULE:[1:$1@$0](.*@\QCORP.TEST\E$)s/@\QCORP.TEST\E$//",
            r"RULE:[1:$1@$0](\p{Lower}[\p{Alnum}_]*@CORP\.TEST)s/@.*//",
        ] {
            let mut conf = Configuration::default();
            conf.set(KEY, rule);
            let rules = NameRules::in_realm(&conf, None).unwrap();
            assert_eq!(rules.short("bob@CORP.TEST").unwrap(), "bob", "{rule}");
            rules.short("bob@CORPxTEST").unwrap_err();
        }
    }

    #[test]
    fn with_mit_rules_a_principal_without_a_rule_keeps_its_full_name() {
        let mut conf = Configuration::default();
        conf.set(MECHANISM_KEY, "mit");
        let rules = NameRules::in_realm(&conf, None).unwrap();
        assert_eq!(rules.short("bob@CORP.TEST").unwrap(), "bob@CORP.TEST");
    }

    #[test]
    fn a_result_that_is_no_simple_name_is_rejected_unless_mit_rules_are_wanted() {
        let mut conf = Configuration::default();
        conf.set(KEY, "RULE:[1:$1@$0]");
        let strict = NameRules::in_realm(&conf, None).unwrap();
        assert!(strict.short("alice@A.B").unwrap_err().to_string().starts_with("Non-simple name"));
        conf.set(MECHANISM_KEY, "mit");
        assert_eq!(
            NameRules::in_realm(&conf, None).unwrap().short("alice@A.B").unwrap(),
            "alice@A.B"
        );
    }

    #[test]
    fn what_is_no_rule_is_named() {
        for text in ["DEFAULT RULE:[1:$1", "hdfs", "RULE:[1:$1](.*)s/a/b/x", "RULE:[1:$1](*)"] {
            let mut conf = Configuration::default();
            conf.set(KEY, text);
            let error = NameRules::in_realm(&conf, None).unwrap_err().to_string();
            assert!(error.contains(KEY), "{error}");
        }
    }
}
