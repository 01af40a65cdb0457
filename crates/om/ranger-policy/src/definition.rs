//! What a service definition says about names, access types and conditions.

use std::collections::{BTreeMap, BTreeSet};

use crate::Access;
use crate::condition::Evaluator;
use crate::document::{self, ServiceDef, option};

/// The resources of the Ozone service, from the top.
pub(crate) const LEVELS: [&str; 3] = ["volume", "bucket", "key"];
/// The only resource of a tag service.
pub(crate) const TAG: &str = "tag";

/// A tag policy names the access types of all services, each with its service's prefix.
const SERVICE_PREFIX: &str = "ozone:";
const DEFAULT_MATCHER: &str =
    "org.apache.ranger.plugin.resourcematcher.RangerDefaultResourceMatcher";

/// Descriptions of what cannot be evaluated, collected while a document is compiled.
pub(crate) type Notes = BTreeSet<String>;

/// How the values of one level are compared with names.
#[derive(Clone, Debug)]
pub(crate) struct Matching {
    pub ignores_case: bool,
    pub has_wildcards: bool,
    pub has_tokens: bool,
    /// The matcher or option that is not supported.
    pub unsupported: Option<String>,
}

impl Matching {
    fn plain(ignores_case: bool, has_wildcards: bool) -> Self {
        Self { ignores_case, has_wildcards, has_tokens: true, unsupported: None }
    }

    fn of(level: &document::ResourceDef) -> Self {
        let options = &level.matcher_options;
        let flag = |name, default| {
            option(options, name).map_or(default, |it| it.eq_ignore_ascii_case("true"))
        };
        let odd_option = options.keys().find(|name| {
            name.starts_with("tokenDelimiter")
                || *name == "quotedCaseSensitive" && flag(name, false)
        });
        let unsupported = match level.matcher.as_str() {
            "" | DEFAULT_MATCHER => odd_option.map(|name| format!("the matcher option {name}")),
            class => Some(format!("the matcher {class}")),
        };
        Self {
            ignores_case: flag("ignoreCase", true),
            has_wildcards: flag("wildCard", true),
            has_tokens: flag("replaceTokens", true),
            unsupported,
        }
    }
}

/// The definition of the Ozone service or of its tag service.
#[derive(Clone, Debug)]
pub(crate) struct Definition {
    /// The levels of its resources, from the top.
    pub levels: Vec<(&'static str, Matching)>,
    /// Whether deny items and exceptions are enabled. If not, Ranger ignores them.
    pub has_denies: bool,
    pub access_type_count: usize,
    is_for_tags: bool,
    /// The bits of the access types that each access type implies, by its name in lower case.
    implied: BTreeMap<String, u8>,
    evaluators: BTreeMap<String, Evaluator>,
}

impl Definition {
    /// The Ozone service as Ranger installs it. An export does not include its definition.
    pub fn of_ozone() -> Self {
        let matchings = [false, true, true].map(|ignores_case| Matching::plain(ignores_case, true));
        Self {
            levels: LEVELS.into_iter().zip(matchings).collect(),
            has_denies: true,
            access_type_count: Access::ALL.len() + 2,
            is_for_tags: false,
            implied: [("all".to_owned(), u8::MAX)].into(),
            evaluators: [("ip-range".to_owned(), Evaluator::Address)].into(),
        }
    }

    /// The tag service as Ranger installs it.
    pub fn of_tags() -> Self {
        Self {
            levels: vec![(TAG, Matching::plain(false, false))],
            is_for_tags: true,
            evaluators: [("accessed-after-expiry".to_owned(), Evaluator::Expiry)].into(),
            ..Self::of_ozone()
        }
    }

    /// Replaces these defaults with what a download says.
    pub fn with(mut self, def: &ServiceDef) -> Self {
        for (name, matching) in &mut self.levels {
            if let Some(level) = def.resources.iter().find(|it| *it.name == **name) {
                *matching = Matching::of(level);
            }
        }
        let denies = option(&def.options, "enableDenyAndExceptionsInPolicies");
        self.has_denies = denies.is_none_or(|it| it.eq_ignore_ascii_case("true"));
        self.access_type_count =
            def.access_types.iter().filter_map(|it| self.own_name(&it.name)).count();
        let implied =
            def.access_types.iter().chain(&*def.marker_access_types).filter_map(|access_type| {
                let included =
                    access_type.implied_grants.iter().filter_map(|name| self.own_name(name));
                let bits = included.filter_map(Access::named).fold(0, |bits, it| bits | it.bit());
                Some((self.own_name(&access_type.name)?.to_ascii_lowercase(), bits))
            });
        self.implied = implied.collect();
        let evaluators = def.policy_conditions.iter();
        self.evaluators =
            evaluators.filter_map(|it| Some((it.name.clone(), Evaluator::of(it)?))).collect();
        self
    }

    /// This definition without `{USER}` and `{OWNER}`, for the resources of zones, which are the same for every user.
    pub fn without_tokens(&self) -> Self {
        let mut plain = self.clone();
        plain.levels.iter_mut().for_each(|(_, matching)| matching.has_tokens = false);
        plain
    }

    /// An access type without the prefix of its service; `None` for one of another service.
    pub fn own_name<'a>(&self, access: &'a str) -> Option<&'a str> {
        if !self.is_for_tags {
            return Some(access);
        }
        access.strip_prefix(SERVICE_PREFIX).or((!access.contains(':')).then_some(access))
    }

    /// The bits of the access type with this name, and of those that it implies.
    pub fn bits_of(&self, access: &str) -> u8 {
        let implied = self.implied.get(&access.to_ascii_lowercase());
        Access::named(access).map_or(0, Access::bit) | implied.copied().unwrap_or(0)
    }

    pub fn evaluator(&self, condition: &str) -> Option<Evaluator> {
        self.evaluators.get(condition).copied()
    }
}
