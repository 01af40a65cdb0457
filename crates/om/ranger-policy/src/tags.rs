//! The tags of volumes, buckets and keys. What is below a tagged resource has its tags too.

use std::sync::Arc;

use jiff::civil::Date;
use jiff::tz::TimeZone;

use crate::definition::{Definition, Notes};
use crate::document::{self, ParseError, option};
use crate::index::Index;
use crate::resource::{Path, Relation, Resources};
use crate::schedule::Validity;
use crate::truth::Truth;
use crate::{Policies, Request, Unsupported};

/// The attribute `expiry_date` of a tag.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Expiry {
    /// In milliseconds since 1970.
    At(i64),
    Unknown,
}

#[derive(Debug)]
pub(crate) struct Tag {
    pub name: String,
    pub expiry: Expiry,
    validity: Validity,
}

impl Tag {
    fn new(tag: &document::Tag, notes: &mut Notes) -> Self {
        let periods = option(&tag.options, "TAG_VALIDITY_PERIODS");
        let validity = match periods.filter(|_| tag.validity_periods.is_empty()) {
            None => Validity::new(&tag.validity_periods, notes),
            Some(json) => match document::parse::<Vec<_>>(json.as_bytes()) {
                Ok(periods) => Validity::new(&periods, notes),
                Err(_) => {
                    notes.insert(format!("the validity period {json}"));
                    Validity::unknown()
                }
            },
        };
        let expiry = match option(&tag.attributes, "expiry_date") {
            // For Ranger, a tag without the date has always been expired.
            None => Expiry::At(i64::MIN),
            Some(text) => start_of_day(&text).map_or_else(
                || {
                    notes.insert(format!("the expiry_date {text}"));
                    Expiry::Unknown
                },
                Expiry::At,
            ),
        };
        Self { name: tag.name.clone(), expiry, validity }
    }
}

/// Ranger reads `yyyy/MM/dd`, and ignores what follows.
fn start_of_day(text: &str) -> Option<i64> {
    let date = Date::strptime("%Y/%m/%d", text.split_whitespace().next()?).ok()?;
    Some(TimeZone::UTC.to_timestamp(date.into()).ok()?.as_millisecond())
}

/// The tagged resources of a service. The default has none.
#[derive(Default, Debug)]
pub struct Tags {
    version: Option<i64>,
    tagged: Vec<(Resources, Vec<Arc<Tag>>)>,
    index: Index,
    pub(crate) unsupported: Vec<Unsupported>,
}

impl Tags {
    /// Reads a download or a cache file of tags. The service definition of `policies` says how names are compared.
    ///
    /// # Errors
    /// The JSON is malformed, or is not a complete list of tags.
    pub fn parse(json: &[u8], policies: &Policies) -> Result<Self, ParseError> {
        let document: document::ServiceTags = document::parse(json)?;
        if document.service_name.is_empty() {
            return Err(ParseError("the JSON has no serviceName".to_owned()));
        }
        if *document.is_delta {
            return Err(ParseError("the JSON has only the changes of tags".to_owned()));
        }
        Ok(Self::new(&document, &policies.definition))
    }

    fn new(document: &document::ServiceTags, definition: &Definition) -> Self {
        let (mut all, mut notes) = (Self::default(), Notes::new());
        let tags = document.tags.iter().map(|(id, tag)| (*id, Arc::new(Tag::new(tag, &mut notes))));
        let tags: rustc_hash::FxHashMap<_, _> = tags.collect();
        for resource in document.service_resources.iter() {
            let ids = resource.id.and_then(|id| document.resource_to_tag_ids.get(&id));
            let resources = Resources::new(&resource.resource_elements, definition, &mut notes);
            let Some((ids, resources)) = ids.zip(resources) else { continue };
            all.index.insert(all.tagged.len(), &resources, usize::MAX);
            all.tagged
                .push((resources, ids.iter().filter_map(|id| tags.get(id)).cloned().collect()));
        }
        all.version = document.tag_version;
        all.unsupported = Unsupported::all("a tag", notes).collect();
        all
    }

    /// The `tagVersion` of the document.
    pub fn version(&self) -> Option<i64> {
        self.version
    }

    /// The tags that the path has or may have.
    pub(crate) fn of(&self, path: &Path<'_>, request: &Request<'_>) -> Vec<(&Tag, Truth)> {
        let positions =
            if path.is_prefix { (0..self.tagged.len()).collect() } else { self.index.find(path) };
        let mut found = Vec::new();
        for (resources, tags) in positions.into_iter().map(|position| &self.tagged[position]) {
            let is_tagged = Truth::from(resources.relation(path) != Relation::Descendant)
                .and(|| resources.agree_with(path));
            let tags = tags
                .iter()
                .map(|tag| (&**tag, is_tagged.and(|| tag.validity.holds(&request.time_ms))));
            found.extend(tags.filter(|(_, has_it)| *has_it != Truth::No));
        }
        found
    }
}
