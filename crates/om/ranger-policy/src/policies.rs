//! A service's download of policies, compiled.

use std::collections::BTreeSet;
use std::fmt;

use serde_json::Value;

use crate::audit::Filters;
use crate::definition::{Definition, Notes, TAG};
use crate::document::{self, Map, ParseError, ServicePolicies, option};
use crate::index::Index;
use crate::policy::Policy;
use crate::principals::Principals;
use crate::zones::Zones;

const ADMIN_TAG_SOURCE: &str = "org.apache.ranger.plugin.contextenricher.RangerAdminTagRetriever";

/// Something in Ranger's documents that cannot be evaluated.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Unsupported {
    /// Where the feature is used, such as `the policy 7 (sales)`.
    pub place: String,
    /// The feature, such as `the condition _expression`.
    pub feature: String,
}

impl Unsupported {
    pub(crate) fn all(place: &str, notes: Notes) -> impl Iterator<Item = Self> {
        notes.into_iter().map(move |feature| Self { place: place.to_owned(), feature })
    }
}

impl fmt::Display for Unsupported {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} has {}", self.place, self.feature)
    }
}

/// Policies in the order of their evaluation.
#[derive(Default, Debug)]
pub(crate) struct PolicyList {
    pub ordered: Vec<Policy>,
    pub index: Index,
}

impl PolicyList {
    pub fn new<'a>(
        documents: impl IntoIterator<Item = &'a document::Policy>,
        definition: &Definition,
        unsupported: &mut Vec<Unsupported>,
    ) -> Self {
        let compile = |document| {
            let mut notes = Notes::new();
            let policy = Policy::new(document, definition, &mut notes)?;
            // Ranger drops a tag policy that is only for other services, even if it denies all else.
            if definition.levels[0].0 == TAG && !policy.has_items() && !policy.is_audited {
                return None;
            }
            unsupported.extend(Unsupported::all(&format!("the {}", policy.reference), notes));
            Some(policy)
        };
        let mut ordered: Vec<Policy> = documents.into_iter().filter_map(compile).collect();
        ordered.sort_by(|a, b| {
            (a.rank.key(), &a.reference.name).cmp(&(b.rank.key(), &b.reference.name))
        });
        let mut index = Index::default();
        for (position, policy) in ordered.iter().enumerate() {
            policy.resources.iter().for_each(|it| index.insert(position, it, usize::MAX));
        }
        Self { ordered, index }
    }
}

/// The tag service that is linked to a service.
#[derive(Debug)]
pub(crate) struct TagService {
    pub definition: Definition,
    pub policies: PolicyList,
    pub filters: Filters,
    /// Whether the tags come from Ranger Admin. No other source is supported.
    pub has_tags_in_admin: bool,
}

impl TagService {
    fn new(service: &ServicePolicies, unsupported: &mut Vec<Unsupported>) -> Self {
        let (mut definition, mut notes) = (Definition::of_tags(), Notes::new());
        if let Some(def) = &service.service_def {
            definition = definition.with(def);
            let sources = def.context_enrichers.iter();
            let sources =
                sources.filter_map(|it| option(&it.enricher_options, "tagRetrieverClassName"));
            notes.extend(
                sources
                    .filter(|it| it != ADMIN_TAG_SOURCE)
                    .map(|it| format!("the tag source {it}")),
            );
        }
        let has_tags_in_admin = notes.is_empty();
        let filters = Filters::new(&service.service_config, &definition, &mut notes);
        unsupported.extend(Unsupported::all("the tag service", notes));
        let policies = PolicyList::new(service.policies.iter().flatten(), &definition, unsupported);
        Self { definition, policies, filters, has_tags_in_admin }
    }
}

/// The policies of a service, with its zones, its tag policies and its settings. The default has no policy, and so allows nothing.
#[derive(Debug)]
pub struct Policies {
    version: Option<i64>,
    service_name: String,
    service_type_id: Option<i64>,
    pub(crate) definition: Definition,
    pub(crate) zones: Zones,
    pub(crate) tag_service: Option<TagService>,
    pub(crate) superusers: Principals,
    pub(crate) unaudited: Principals,
    /// Whether decisions are recorded, unless that is left to the policies.
    pub(crate) audit_mode: Option<bool>,
    pub(crate) filters: Filters,
    pub(crate) role_names: BTreeSet<String>,
    pub(crate) unsupported: Vec<Unsupported>,
}

impl Default for Policies {
    fn default() -> Self {
        Self::new(ServicePolicies::default())
    }
}

impl Policies {
    /// Reads a download or a plugin's cache file.
    ///
    /// # Errors
    /// The JSON is malformed, or is not the complete policies of an Ozone service.
    pub fn parse(json: &[u8]) -> Result<Self, ParseError> {
        Self::of_download(document::parse(json)?)
    }

    /// As [`Self::parse`], but also reads what Ranger Admin's Export writes. An export has no service definition and no resources of
    /// zones, so the policies of zones are only checked.
    ///
    /// # Errors
    /// The JSON is malformed, or has no policies.
    pub fn parse_export(json: &[u8]) -> Result<Self, ParseError> {
        let mut service: ServicePolicies = document::parse(json)?;
        let Some(policies) = service.policies.take_if(|_| service.service_def.is_none()) else {
            return Self::of_download(service);
        };
        for policy in policies {
            let list = match (policy.service_type.as_str(), policy.zone_name.as_str()) {
                _ if policy.resources.contains_key(TAG) => {
                    service.tag_policies.get_or_insert_default().policies.get_or_insert_default()
                }
                ("" | "ozone", "") => service.policies.get_or_insert_default(),
                ("" | "ozone", zone) => {
                    &mut service.security_zones.0.entry(zone.to_owned()).or_default().policies.0
                }
                _ => continue,
            };
            list.push(policy);
        }
        Ok(Self::new(service))
    }

    fn of_download(service: ServicePolicies) -> Result<Self, ParseError> {
        let problem = match &service.service_def {
            None => "the JSON has no serviceDef, so it is no download of policies".to_owned(),
            Some(def) if *def.name != "ozone" => {
                format!("the service is of the type {}, not ozone", *def.name)
            }
            Some(_) if !service.policy_deltas.is_empty() => {
                "the JSON has only the changes of policies".to_owned()
            }
            Some(_) => return Ok(Self::new(service)),
        };
        Err(ParseError(problem))
    }

    fn new(service: ServicePolicies) -> Self {
        let (mut unsupported, mut notes) = (Vec::new(), Notes::new());
        let definition = service.service_def.iter().fold(Definition::of_ozone(), Definition::with);
        let default =
            PolicyList::new(service.policies.iter().flatten(), &definition, &mut unsupported);
        let zones = Zones::new(default, service.security_zones.0, &definition, &mut unsupported);
        let tag_service = service.tag_policies.map(|it| TagService::new(&it, &mut unsupported));
        let config = &service.service_config;
        let filters = Filters::new(config, &definition, &mut notes);
        unsupported.extend(Unsupported::all("the service", notes));

        let lists = zones.all().map(|zone| &zone.policies);
        let policies =
            lists.chain(tag_service.iter().map(|it| &it.policies)).flat_map(|it| &it.ordered);
        let role_names = policies.flat_map(Policy::role_names).map(str::to_owned).collect();
        let has_no_policy =
            service.policies.is_none_or(|it| it.is_empty()) && tag_service.is_none();
        Self {
            version: service.policy_version,
            service_name: service.service_name.0,
            service_type_id: service.service_def.and_then(|def| def.id),
            definition,
            zones,
            tag_service,
            superusers: principals(config, "ranger.plugin.super"),
            unaudited: principals(config, "ranger.plugin.audit.exclude"),
            audit_mode: match service.audit_mode.as_str() {
                "audit-all" => Some(true),
                "audit-none" => Some(false),
                _ => has_no_policy.then_some(true),
            },
            filters,
            role_names,
            unsupported,
        }
    }

    /// The `policyVersion` of the document.
    pub fn version(&self) -> Option<i64> {
        self.version
    }

    /// The name of the service in Ranger; empty for an export.
    pub fn service_name(&self) -> &str {
        &self.service_name
    }

    /// The id of the service definition, which audit records have as `repoType`.
    pub fn service_type_id(&self) -> Option<i64> {
        self.service_type_id
    }

    /// Whether a tag service is linked, so that [`crate::Tags`] are needed.
    pub fn uses_tags(&self) -> bool {
        self.tag_service.is_some()
    }

    /// The number of policies that can affect a request.
    pub fn count(&self) -> usize {
        let of_tags = self.tag_service.as_ref().map_or(0, |it| it.policies.ordered.len());
        of_tags + self.zones.all().map(|zone| zone.policies.ordered.len()).sum::<usize>()
    }
}

/// The lists `PREFIX.users`, `PREFIX.groups` and `PREFIX.roles` of a service's settings. Roles are never superusers.
fn principals(config: &Map<Value>, prefix: &str) -> Principals {
    let [users, groups, roles] = ["users", "groups", "roles"].map(|kind| {
        let list = option(config, &format!("{prefix}.{kind}")).unwrap_or_default();
        let names = list.split(',').map(str::trim).filter(|name| !name.is_empty());
        names.map(str::to_owned).collect::<Vec<_>>()
    });
    Principals::new(&users, &groups, if prefix.ends_with("super") { &[] } else { &roles })
}
