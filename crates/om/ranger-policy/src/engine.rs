//! Decides a request. This file is on the path of every request of an OM that uses Ranger.
//!
//! The higher priority wins. Within a priority, a deny wins over an allow, whether it is of a tag policy or of the zone's.

use std::fmt;
use std::sync::Arc;

use crate::audit::Outcome;
use crate::definition::LEVELS;
use crate::pattern::Tokens;
use crate::policies::{PolicyList, TagService};
use crate::policy::{Effect, Policy, Question};
use crate::resource::Path;
use crate::tags::Tag;
use crate::truth::Truth;
use crate::zones::Zone;
use crate::{Policies, Principals, Request, Roles, Tags, Unsupported};

/// Identifies a policy.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct PolicyRef {
    /// The id of the policy in Ranger Admin.
    pub id: i64,
    /// The version of the policy.
    pub version: Option<i64>,
    /// The name of the policy.
    pub name: Box<str>,
}

impl fmt::Display for PolicyRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "policy {} ({})", self.id, self.name)
    }
}

/// Why a request is allowed or denied.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Ground<'a> {
    /// The user is one of Ranger's superusers.
    Superuser,
    /// This policy allows the request.
    Allow(&'a PolicyRef),
    /// This policy denies the request.
    Deny(&'a PolicyRef),
    /// This policy may deny the request, depending on something that cannot be evaluated.
    PossibleDeny(&'a PolicyRef),
    /// No policy allows the request.
    NoPolicy,
}

impl<'a> Ground<'a> {
    /// Whether the request is allowed.
    pub fn allows(self) -> bool {
        matches!(self, Self::Superuser | Self::Allow(_))
    }

    /// The policy that has decided.
    pub fn policy(self) -> Option<&'a PolicyRef> {
        match self {
            Self::Allow(policy) | Self::Deny(policy) | Self::PossibleDeny(policy) => Some(policy),
            Self::Superuser | Self::NoPolicy => None,
        }
    }
}

impl fmt::Display for Ground<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Superuser => f.write_str("Ranger superuser"),
            Self::Allow(policy) => write!(f, "Ranger {policy} allows it"),
            Self::Deny(policy) => write!(f, "Ranger {policy} denies it"),
            Self::PossibleDeny(policy) => {
                write!(f, "a deny of Ranger {policy} cannot be ruled out")
            }
            Self::NoPolicy => f.write_str("no Ranger policy allows it"),
        }
    }
}

/// The answer to a [`Request`].
#[derive(Debug)]
#[non_exhaustive]
pub struct Decision<'a> {
    /// The verdict and its reason.
    pub ground: Ground<'a>,
    /// The security zone of the resource; empty for none.
    pub zone: &'a str,
    /// The tags of the resource.
    pub tags: Vec<&'a str>,
    /// Whether Ranger's audit records the decision.
    pub is_audited: bool,
}

/// All that decisions depend on. The parts are replaced separately, as Ranger Admin changes them.
#[derive(Clone, Default, Debug)]
#[non_exhaustive]
pub struct Engine {
    /// The policies of the service.
    pub policies: Arc<Policies>,
    /// The members of roles.
    pub roles: Arc<Roles>,
    /// The tags of resources. While they are unknown, every resource may have every tag.
    pub tags: Option<Arc<Tags>>,
    /// The superusers that the plugin's own settings add to those of the service.
    pub superusers: Principals,
    /// The principals that the plugin's own settings exclude from the audit, in addition to those of the service.
    pub unaudited: Principals,
}

impl Engine {
    /// Decides a request.
    pub fn decide(&self, request: &Request<'_>) -> Decision<'_> {
        let owner = request.owner.filter(|owner| !owner.is_empty());
        let tokens = Tokens { user: request.user, owner };
        let path = Path::new(request.resource, &self.policies.definition, tokens);
        let question = Question { request, roles: &self.roles, tag: None };
        let tags = self.known_tags().map(|tags| tags.of(&path, request));
        let is_listed = |lists: [&Principals; 2]| {
            lists.iter().any(|list| list.include(request, &self.roles) == Truth::Yes)
        };

        let mut decision =
            Decision { ground: Ground::NoPolicy, zone: "", tags: Vec::new(), is_audited: false };
        let mut is_in_empty_zone = false;
        for zone in self.policies.zones.of(&path) {
            is_in_empty_zone = zone.is_empty;
            let mut evaluation = Evaluation { question, ruling: None, is_audited: false };
            if let Some(service) = &self.policies.tag_service {
                evaluation.consult_tags(service, zone, tags.as_deref(), tokens);
            }
            evaluation.consult(&zone.policies, &path);
            (decision.ground, decision.zone) = (evaluation.ground(), &zone.name);
            decision.is_audited |= evaluation.is_audited;
            if !decision.ground.allows() {
                break;
            }
        }
        if is_listed([&self.superusers, &self.policies.superusers]) {
            decision.ground = Ground::Superuser;
        }
        let tags = tags.iter().flatten().filter(|(_, is_tagged)| *is_tagged == Truth::Yes);
        decision.tags = tags.map(|(tag, _)| tag.name.as_str()).collect();
        let outcome = match decision.ground {
            ground if ground.allows() => Outcome::Allowed,
            Ground::NoPolicy if is_in_empty_zone => Outcome::NotDetermined,
            _ => Outcome::Denied,
        };
        decision.is_audited =
            self.filtered(&decision, &path, question, outcome).unwrap_or_else(|| {
                self.policies.audit_mode.unwrap_or(decision.is_audited)
                    && !is_listed([&self.unaudited, &self.policies.unaudited])
            });
        decision
    }

    /// Lists the features that cannot be evaluated. Such a feature grants nothing, and a deny that depends on it applies.
    pub fn unsupported(&self) -> Vec<Unsupported> {
        let of_tags = self.known_tags().into_iter().flat_map(|tags| &tags.unsupported);
        self.policies.unsupported.iter().chain(of_tags).cloned().collect()
    }

    /// The policies that deny something on a part of a bucket's keys, which renaming or deleting a parent directory would pass.
    pub fn denies_on_keys(&self) -> Vec<&PolicyRef> {
        let policies = self.policies.zones.all().flat_map(|zone| &zone.policies.ordered);
        let names_keys =
            |policy: &Policy| policy.resources.iter().any(|it| it.depth() == LEVELS.len());
        policies.filter(|it| it.rank.can_deny && names_keys(it)).map(|it| &it.reference).collect()
    }

    /// The roles that policies name, and whose members are not known.
    pub fn missing_roles(&self) -> Vec<&str> {
        let named = self.policies.role_names.iter().map(String::as_str);
        named.filter(|role| !self.roles.has(role)).collect()
    }

    /// Whether tag policies wait for the tags from Ranger Admin. Meanwhile each of their denies applies to every resource.
    pub fn lacks_tags(&self) -> bool {
        let service = self.policies.tag_service.as_ref();
        self.tags.is_none()
            && service.is_some_and(|it| it.has_tags_in_admin && !it.policies.ordered.is_empty())
    }

    fn known_tags(&self) -> Option<&Tags> {
        let service = self.policies.tag_service.as_ref()?;
        self.tags.as_deref().filter(|_| service.has_tags_in_admin)
    }

    /// The verdict of the audit filters: those of the tag service come first.
    fn filtered(
        &self,
        decision: &Decision<'_>,
        path: &Path<'_>,
        question: Question<'_>,
        outcome: Outcome,
    ) -> Option<bool> {
        let by_tags = self.policies.tag_service.as_ref().and_then(|service| {
            let paths = decision
                .tags
                .iter()
                .map(|tag| Path::of_names([*tag], &service.definition, path.tokens));
            paths.filter_map(|tag| service.filters.verdict(&tag, question, outcome)).max()
        });
        by_tags.or_else(|| self.policies.filters.verdict(path, question, outcome))
    }
}

/// The effect of the policy that prevails so far.
#[derive(Clone, Copy)]
struct Ruling<'e> {
    effect: Effect,
    policy: &'e Policy,
}

impl Ruling<'_> {
    fn allows(self) -> bool {
        self.effect == Effect::Allow
    }

    fn priority(self) -> i32 {
        self.policy.rank.priority
    }
}

/// The evaluation of one request in one zone.
struct Evaluation<'e, 'q> {
    question: Question<'q>,
    ruling: Option<Ruling<'e>>,
    /// Whether a policy for the resource asks for an audit record.
    is_audited: bool,
}

impl<'e> Evaluation<'e, '_> {
    fn ground(&self) -> Ground<'e> {
        self.ruling.map_or(Ground::NoPolicy, |Ruling { effect, policy }| match effect {
            Effect::Allow => Ground::Allow(&policy.reference),
            Effect::Deny => Ground::Deny(&policy.reference),
            Effect::PossibleDeny => Ground::PossibleDeny(&policy.reference),
        })
    }

    /// Evaluates a policy, given whether it `includes` the resource, and returns whether it applies.
    fn weigh(&mut self, policy: &'e Policy, includes: Truth, question: Question<'_>) -> bool {
        let applies = includes.and(|| policy.is_in_force(question));
        self.is_audited |= policy.is_audited && applies != Truth::No;
        let priority = policy.rank.priority;
        let can_prevail = self.ruling.is_none_or(|old| {
            priority > old.priority()
                || priority == old.priority() && old.allows() && policy.rank.can_deny
        });
        if can_prevail && let Some(effect) = policy.effect(applies, question) {
            let ties = self
                .ruling
                .is_some_and(|old| priority == old.priority() && effect == Effect::Allow);
            if !ties {
                self.ruling = Some(Ruling { effect, policy });
            }
        }
        applies != Truth::No
    }

    /// Evaluates the tag policies. `tags` is `None` if the resource's tags are unknown.
    fn consult_tags(
        &mut self,
        service: &'e TagService,
        zone: &Zone,
        tags: Option<&[(&Tag, Truth)]>,
        tokens: Tokens<'_>,
    ) {
        let PolicyList { ordered, index } = &service.policies;
        let mut candidates = Vec::new();
        match tags {
            None => candidates.extend((0..ordered.len()).map(|it| (it, Truth::Unknown, None))),
            Some(tags) => {
                for (tag, is_tagged) in tags {
                    let path = Path::of_names([tag.name.as_str()], &service.definition, tokens);
                    let includes =
                        |position: usize| is_tagged.and(|| ordered[position].includes(&path));
                    candidates.extend(
                        index.find(&path).into_iter().map(|it| (it, includes(it), Some(*tag))),
                    );
                }
            }
        }
        candidates.sort_by_key(|(position, ..)| *position);
        let own_zone = if zone.has_tag_policies { &*zone.name } else { "" };
        for (position, includes, tag) in candidates {
            if *ordered[position].zone == *own_zone {
                self.weigh(&ordered[position], includes, Question { tag, ..self.question });
            }
        }
    }

    /// Evaluates the policies of the zone, after those of tags.
    fn consult(&mut self, policies: &'e PolicyList, path: &Path<'_>) {
        let PolicyList { ordered, index } = policies;
        let by_tags = self.ruling;
        let settled =
            by_tags.filter(|_| !path.is_prefix).and_then(|it| self.against_tags(it, ordered, path));
        let positions =
            if path.is_prefix { (0..ordered.len()).collect() } else { index.find(path) };
        for policy in positions.into_iter().map(|position| &ordered[position]) {
            self.weigh(policy, policy.includes(path), self.question);
        }
        // A prefix stands for many keys, of which only some may have the tag, so an override does not lift the tag's deny for all of them.
        let kept = by_tags.filter(|ruling| path.is_prefix && !ruling.allows());
        self.ruling = settled.or(kept).or(self.ruling);
    }

    /// Returns Ranger's verdict in the three cases in which its engine stops early. Each involves a policy of a higher priority than the tag's,
    /// and the verdict then differs from what the priorities suggest.
    fn against_tags(
        &self,
        by_tags: Ruling<'e>,
        ordered: &'e [Policy],
        path: &Path<'_>,
    ) -> Option<Ruling<'e>> {
        let question = self.question;
        let validity = |policy: &Policy| policy.validity.holds(&question.request.time_ms);
        let is_candidate =
            |policy: &Policy| policy.resources.iter().any(|it| it.pass_prefilter(path));
        let is_visited = |policy: &Policy| is_candidate(policy) && validity(policy) == Truth::Yes;
        let mut own = Evaluation { question, ruling: Some(by_tags), is_audited: false };
        let mut overrides =
            ordered.iter().enumerate().take_while(|(_, it)| it.rank.priority > by_tags.priority());
        overrides.find_map(|(position, policy)| {
            let applies = own.weigh(policy, policy.includes(path), question);
            let ruling = own.ruling?;
            let is_own = std::ptr::eq(ruling.policy, policy);
            match (by_tags.allows(), ruling.allows()) {
                // A policy that cannot deny confirms an allow, even if it does not apply. Denies of a lower priority are skipped.
                (true, true) => (!policy.rank.can_deny && is_visited(policy)).then_some(ruling),
                // The first allow over a tag's deny is final, unless its policy can deny and no other policy follows.
                // Ranger then denies, but still names that policy.
                (false, true) => {
                    let is_final =
                        !policy.rank.can_deny || ordered[position + 1..].iter().any(is_visited);
                    Some(if is_final {
                        ruling
                    } else {
                        Ruling { effect: by_tags.effect, policy: ruling.policy }
                    })
                }
                // A policy that mentions the user and the access without allowing it confirms the tag's deny.
                (_, false) => (is_own || applies && policy.mentions(question)).then_some(ruling),
            }
        })
    }
}
