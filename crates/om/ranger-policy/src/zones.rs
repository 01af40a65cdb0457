//! Security zones: parts of the namespace in which only the zone's own policies count.

use std::collections::BTreeMap;

use smallvec::SmallVec;

use crate::definition::{Definition, Notes};
use crate::document::{self, OrEmpty, Values};
use crate::index::Index;
use crate::policies::{PolicyList, Unsupported};
use crate::resource::{Path, Relation, Resources};
use crate::truth::Truth;

#[derive(Default, Debug)]
pub(crate) struct Zone {
    /// Empty for the default zone, which has what no other zone has.
    pub name: Box<str>,
    pub policies: PolicyList,
    /// Whether the zone has tag policies of its own. If not, those of the default zone apply in it.
    pub has_tag_policies: bool,
    /// Whether this is a named zone without any policy, even a disabled one.
    pub is_empty: bool,
}

#[derive(Default, Debug)]
pub(crate) struct Zones {
    default: Zone,
    named: Vec<Zone>,
    /// The resources of all zones, each with the position of its zone in `named`.
    resources: Vec<(Resources, usize)>,
    /// An index of `resources` by volume only, so that it also finds the resources below a path.
    index: Index,
}

impl Zones {
    pub fn new(
        default: PolicyList,
        named: BTreeMap<String, document::Zone>,
        definition: &Definition,
        unsupported: &mut Vec<Unsupported>,
    ) -> Self {
        let default = Zone { policies: default, ..Zone::default() };
        let mut zones = Self { default, ..Self::default() };
        let plain = definition.without_tokens();
        for (name, zone) in named {
            let mut notes = Notes::new();
            for levels in zone.resources.0 {
                let levels = levels.into_iter();
                let levels =
                    levels.map(|(level, values)| (level, Values { values, ..Values::default() }));
                if let Some(resources) =
                    Resources::new(&OrEmpty(levels.collect()), &plain, &mut notes)
                {
                    zones.index.insert(zones.resources.len(), &resources, 1);
                    zones.resources.push((resources, zones.named.len()));
                }
            }
            unsupported.extend(Unsupported::all(&format!("the zone {name}"), notes));
            zones.named.push(Zone {
                name: name.into(),
                policies: PolicyList::new(&*zone.policies, definition, unsupported),
                has_tag_policies: *zone.contains_associated_tag_service,
                is_empty: zone.policies.is_empty(),
            });
        }
        zones
    }

    pub fn all(&self) -> impl Iterator<Item = &Zone> {
        std::iter::once(&self.default).chain(&self.named)
    }

    /// The zone of a path, or else every zone that it may be in. A path that several zones have, or that has a zone's resource below
    /// it, is in the default zone.
    pub fn of(&self, path: &Path<'_>) -> SmallVec<[&Zone; 2]> {
        let (mut certain, mut possible) = (SmallVec::<[_; 2]>::new(), SmallVec::<[_; 2]>::new());
        for (resources, zone) in self.index.find(path).into_iter().map(|it| &self.resources[it]) {
            let zone = match resources.relation(path) {
                Relation::Descendant => &self.default,
                Relation::Same | Relation::Ancestor => &self.named[*zone],
            };
            match resources.agree_with(path) {
                Truth::Yes => certain.push(zone),
                Truth::Unknown => possible.push(zone),
                Truth::No => {}
            }
        }
        let is_other = |one: &Zone, other: &Zone| one.name != other.name;
        let mut zones = match certain.first() {
            None => possible,
            Some(zone) if certain.iter().any(|other| is_other(zone, other)) => SmallVec::new(),
            Some(zone) if possible.iter().any(|other| is_other(zone, other)) => {
                [*zone].into_iter().collect()
            }
            Some(zone) => return [*zone].into_iter().collect(),
        };
        zones.push(&self.default);
        zones
    }
}
