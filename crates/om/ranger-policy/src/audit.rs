//! A service's settings for its audit: which decisions are recorded.

use serde_json::Value;

use crate::definition::{Definition, Notes};
use crate::document::{self, Map, option};
use crate::policy::Question;
use crate::principals::Principals;
use crate::resource::{Path, Resources};
use crate::truth::Truth;

const FILTERS: &str = "ranger.plugin.audit.filters";

/// The result of a request, as filters name it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Outcome {
    Allowed,
    Denied,
    /// The request is denied in a zone that has no policy at all.
    NotDetermined,
}

#[derive(Debug)]
struct Filter {
    /// The resources that the filter applies to; `None` for any.
    resources: Option<Resources>,
    /// The result that the filter applies to; `None` for any.
    outcome: Option<Outcome>,
    principals: Principals,
    /// The access types that the filter applies to; empty for any.
    accesses: Vec<String>,
    is_audited: bool,
}

impl Filter {
    /// Returns `None` for a filter that affects no decision.
    fn new(
        filter: document::AuditFilter,
        definition: &Definition,
        notes: &mut Notes,
    ) -> Option<Self> {
        Some(Self {
            resources: match filter.resources.is_empty() {
                true => None,
                false => Some(Resources::new(&filter.resources, definition, notes)?),
            },
            outcome: match filter.access_result.as_deref() {
                None => None,
                Some("ALLOWED") => Some(Outcome::Allowed),
                Some("DENIED") => Some(Outcome::Denied),
                Some("NOT_DETERMINED") => Some(Outcome::NotDetermined),
                Some(_) => return None,
            },
            principals: Principals::of_item(&filter.users, &filter.groups, &filter.roles),
            accesses: [filter.actions.0, filter.access_types.0].concat(),
            is_audited: filter.is_audited?,
        })
    }

    /// Whether the filter applies. If that is unknown, only a filter that enables the audit applies, so that no record is missed.
    fn applies(&self, path: &Path<'_>, question: Question<'_>, outcome: Outcome) -> bool {
        let Question { request, roles, .. } = question;
        let has_access = || self.accesses.iter().any(|it| it == request.access.name());
        let applies = Truth::from(self.outcome.is_none_or(|wanted| wanted == outcome))
            .and(|| (self.accesses.is_empty() || has_access()).into())
            .and(|| {
                Truth::from(self.principals.is_empty())
                    .or(|| self.principals.include(request, roles))
            })
            .and(|| self.resources.as_ref().map_or(Truth::Yes, |it| it.include(path)));
        applies == Truth::Yes || applies == Truth::Unknown && self.is_audited
    }
}

/// The audit filters of a service. The first that applies decides.
#[derive(Default, Debug)]
pub(crate) struct Filters(Vec<Filter>);

impl Filters {
    pub fn new(config: &Map<Value>, definition: &Definition, notes: &mut Notes) -> Self {
        let text = option(config, FILTERS).filter(|text| !text.trim().is_empty());
        let json = with_double_quotes(text.as_deref().unwrap_or("[]"));
        let filters: Vec<document::AuditFilter> =
            document::parse(json.as_bytes()).unwrap_or_else(|error| {
                notes.insert(format!("{FILTERS}, which are ignored ({error})"));
                Vec::new()
            });
        Self(filters.into_iter().filter_map(|it| Filter::new(it, definition, notes)).collect())
    }

    pub fn verdict(
        &self,
        path: &Path<'_>,
        question: Question<'_>,
        outcome: Outcome,
    ) -> Option<bool> {
        let filter = self.0.iter().find(|filter| filter.applies(path, question, outcome));
        filter.map(|filter| filter.is_audited)
    }
}

/// Converts filters to JSON. Ranger Admin writes their strings in single quotes.
fn with_double_quotes(text: &str) -> String {
    let (mut json, mut quote, mut characters) = (String::new(), None, text.chars());
    while let Some(character) = characters.next() {
        match (quote, character) {
            (Some(_), '\\') => match characters.next() {
                Some('\'') => json.push('\''),
                escaped => json.extend(std::iter::once('\\').chain(escaped)),
            },
            (None, '\'' | '"') => {
                quote = Some(character);
                json.push('"');
            }
            (Some(open), _) if open == character => {
                quote = None;
                json.push('"');
            }
            (Some(_), '"') => json.push_str("\\\""),
            _ => json.push(character),
        }
    }
    json
}
