//! S3 lifecycle rules: computes when objects expire or transition to `STANDARD_IA`.
//!
//! All times are milliseconds since 1970. As at AWS, a period that a rule counts in days is rounded
//! up to the next midnight, so one pass after midnight covers the whole day.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The bucket property that holds the enabled lifecycle rules as JSON.
pub const PROPERTY: &str = "s3.lifecycle.rules";
/// The length of a day in milliseconds.
pub const DAY: u64 = 24 * 60 * 60 * 1000;
/// The minimum object size in bytes for a transition, unless the rule has its own size filter.
const TRANSITION_BYTES_MIN: u64 = 128 << 10;

/// One lifecycle rule: a filter on objects, and the actions to apply to them. An unknown field
/// makes all rules unreadable, because it could be a filter that must not be ignored.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Rule {
    /// The rule's ID from the lifecycle configuration.
    pub id: String,
    /// The key prefix that an object must have to match.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub prefix: String,
    /// The tags that an object must all have to match.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, String>,
    /// Only objects larger than this number of bytes match.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub larger_than: Option<u64>,
    /// Only objects smaller than this number of bytes match.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub smaller_than: Option<u64>,
    /// The number of days after its last write at which a current version expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_after_days: Option<u64>,
    /// The time from which all matching current versions expire, in milliseconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_from: Option<u64>,
    /// Whether expired delete markers, which have no noncurrent versions left, are removed.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub removes_markers: bool,
    /// The number of days after it became noncurrent at which a version expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub versions_expire_after_days: Option<u64>,
    /// The number of newest noncurrent versions that are kept regardless of their age.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub versions_kept: Option<usize>,
    /// The number of days after its initiation at which an incomplete multipart upload is aborted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub uploads_end_after_days: Option<u64>,
    /// The number of days after its last write at which a current version transitions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transitions_after_days: Option<u64>,
    /// The time from which all matching current versions transition, in milliseconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transitions_from: Option<u64>,
    /// The number of days after it became noncurrent at which a version transitions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub versions_transition_after_days: Option<u64>,
    /// The number of newest noncurrent versions that do not transition.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub versions_not_transitioned: Option<usize>,
}

/// The attributes of an object that the filters of lifecycle rules match against.
#[derive(Clone, Copy, Default, Debug)]
pub struct Object<'a> {
    /// The object key.
    pub name: &'a str,
    /// The object's size in bytes.
    pub size: u64,
    /// The object's tags, as pairs of key and value.
    pub tags: &'a [(&'a str, &'a str)],
}

/// The lifecycle rules of a bucket.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Rules {
    /// The enabled rules. Disabled rules are not included.
    pub rules: Vec<Rule>,
    /// The length in milliseconds of the day in which the rules count, normally [`DAY`].
    pub day: u64,
}

impl Rule {
    /// Whether the rule transitions current or noncurrent versions to `STANDARD_IA`.
    #[must_use]
    pub fn has_transition(&self) -> bool {
        let of_current = self.transitions_after_days.or(self.transitions_from);
        of_current.or(self.versions_transition_after_days).is_some()
    }

    fn concerns(&self, object: Object<'_>) -> bool {
        object.name.starts_with(&self.prefix)
            && self.larger_than.is_none_or(|size| object.size > size)
            && self.smaller_than.is_none_or(|size| object.size < size)
            && self
                .tags
                .iter()
                .all(|(name, value)| object.tags.contains(&(name.as_str(), value.as_str())))
    }
}

impl Rules {
    /// Parses the rules from the JSON in a bucket property. `day` is the length of a day in
    /// milliseconds.
    ///
    /// # Errors
    /// The text is not a valid JSON list of rules, or has an unknown field.
    pub fn read(text: &str, day: u64) -> Result<Self, serde_json::Error> {
        Ok(Self { rules: serde_json::from_str(text)?, day: day.max(1) })
    }

    /// Serializes the rules as JSON, to be stored in the bucket property.
    #[must_use]
    pub fn to_text(&self) -> String {
        serde_json::to_string(&self.rules).unwrap_or_default()
    }

    /// Returns the time `days` days after `since`, rounded up to the next midnight.
    fn end(&self, since: u64, days: u64) -> u64 {
        let end = since.saturating_add(days.saturating_mul(self.day));
        end.checked_next_multiple_of(self.day).unwrap_or(u64::MAX)
    }

    fn of(&self, object: Object<'_>) -> impl Iterator<Item = &Rule> {
        self.rules.iter().filter(move |rule| rule.concerns(object))
    }

    /// Returns when a current version that was written at `written` expires, and the id of the rule
    /// that expires it first.
    #[must_use]
    pub fn expiry(&self, object: Object<'_>, written: u64) -> Option<(u64, &str)> {
        let ends = self.of(object).filter_map(|rule| {
            let after = rule.expires_after_days.map(|days| self.end(written, days));
            Some((after.into_iter().chain(rule.expires_from).min()?, rule.id.as_str()))
        });
        ends.min_by_key(|(end, _)| *end)
    }

    /// Returns when a version that became noncurrent at `replaced` expires. `newer` is the number
    /// of newer noncurrent versions of its key.
    #[must_use]
    pub fn version_expiry(&self, object: Object<'_>, replaced: u64, newer: usize) -> Option<u64> {
        let rules = self.of(object).filter(|rule| newer >= rule.versions_kept.unwrap_or(0));
        rules.filter_map(|rule| Some(self.end(replaced, rule.versions_expire_after_days?))).min()
    }

    /// Whether any rule moves objects to `STANDARD_IA`.
    #[must_use]
    pub fn has_transitions(&self) -> bool {
        self.rules.iter().any(Rule::has_transition)
    }

    fn transitions_of(&self, object: Object<'_>) -> impl Iterator<Item = &Rule> {
        self.of(object).filter(move |rule| {
            object.size >= TRANSITION_BYTES_MIN || rule.larger_than.or(rule.smaller_than).is_some()
        })
    }

    /// Returns when a current version that was written at `written` transitions to `STANDARD_IA`.
    #[must_use]
    pub fn transition(&self, object: Object<'_>, written: u64) -> Option<u64> {
        let times = self.transitions_of(object).flat_map(|rule| {
            [rule.transitions_after_days.map(|days| self.end(written, days)), rule.transitions_from]
        });
        times.flatten().min()
    }

    /// When a noncurrent version transitions. The arguments are those of [`Self::version_expiry`].
    #[must_use]
    pub fn version_transition(
        &self,
        object: Object<'_>,
        replaced: u64,
        newer: usize,
    ) -> Option<u64> {
        let rules = self.transitions_of(object);
        let rules = rules.filter(|rule| newer >= rule.versions_not_transitioned.unwrap_or(0));
        rules
            .filter_map(|rule| Some(self.end(replaced, rule.versions_transition_after_days?)))
            .min()
    }

    /// Returns when a delete marker that was created at `written` and has no noncurrent versions
    /// left is removed.
    #[must_use]
    pub fn marker_expiry(&self, name: &str, written: u64) -> Option<u64> {
        let rules = self.of(Object { name, ..Object::default() });
        let ends = rules.filter_map(|rule| match rule.expires_after_days {
            _ if rule.removes_markers => Some(0),
            days => Some(self.end(written, days?)),
        });
        ends.min()
    }

    /// Returns when an incomplete multipart upload that was initiated at `begun` is aborted.
    #[must_use]
    pub fn upload_end(&self, name: &str, begun: u64) -> Option<u64> {
        self.upload_abort(name, begun).map(|(end, _)| end)
    }

    /// Returns when a multipart upload that was initiated at `begun` is aborted, and the id of the
    /// rule that aborts it.
    #[must_use]
    pub fn upload_abort(&self, name: &str, begun: u64) -> Option<(u64, &str)> {
        let rules = self.rules.iter().filter(|rule| name.starts_with(&rule.prefix));
        let ends = rules.filter_map(|rule| {
            Some((self.end(begun, rule.uploads_end_after_days?), rule.id.as_str()))
        });
        ends.min_by_key(|(end, _)| *end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules(rules: &[Rule]) -> Rules {
        let written = Rules { rules: rules.to_vec(), day: DAY };
        let read = Rules::read(&written.to_text(), DAY).unwrap();
        assert_eq!(read, written);
        read
    }

    fn named(name: &str) -> Object<'_> {
        Object { name, ..Object::default() }
    }

    #[test]
    fn an_object_goes_with_the_end_of_its_last_day_by_the_first_rule_that_wants_it() {
        let slow = Rule { id: "slow".into(), expires_after_days: Some(30), ..Rule::default() };
        let logs = Rule {
            id: "logs".into(),
            prefix: "logs/".into(),
            expires_after_days: Some(1),
            ..Rule::default()
        };
        let rules = rules(&[slow, logs]);
        assert_eq!(rules.expiry(named("logs/a"), 10 * DAY + 1), Some((12 * DAY, "logs")));
        assert_eq!(rules.expiry(named("logs/a"), 10 * DAY), Some((11 * DAY, "logs")));
        assert_eq!(rules.expiry(named("a"), 5), Some((31 * DAY, "slow")));
        assert_eq!(rules.version_expiry(named("a"), 5, 9), None);
        assert_eq!(rules.upload_end("a", 5), None);
    }

    #[test]
    fn a_rule_concerns_what_has_all_that_it_names() {
        let tags =
            BTreeMap::from([("a".to_owned(), "1".to_owned()), ("b".to_owned(), "2".to_owned())]);
        let rules = rules(&[Rule {
            tags,
            larger_than: Some(5),
            smaller_than: Some(8),
            expires_from: Some(DAY),
            ..Rule::default()
        }]);
        let both = [("b", "2"), ("c", "3"), ("a", "1")];
        for (size, tags, is_concerned) in [
            (6, &both[..], true),
            (5, &both, false),
            (8, &both, false),
            (6, &both[..2], false),
            (6, &[("a", "2"), ("b", "2")], false),
        ] {
            let object = Object { name: "x", size, tags };
            assert_eq!(rules.expiry(object, 3 * DAY).is_some(), is_concerned, "{object:?}");
        }
    }

    #[test]
    fn the_newest_of_the_older_versions_can_stay() {
        let rule =
            Rule { versions_expire_after_days: Some(2), versions_kept: Some(3), ..Rule::default() };
        let rules = rules(&[rule]);
        let ends: Vec<_> = (0..5).map(|newer| rules.version_expiry(named("a"), 1, newer)).collect();
        assert_eq!(ends, [None, None, None, Some(3 * DAY), Some(3 * DAY)]);
    }

    #[test]
    fn a_mark_that_hides_nothing_goes_at_once_or_as_an_object_would() {
        let at_once = rules(&[Rule { removes_markers: true, ..Rule::default() }]);
        assert_eq!(at_once.marker_expiry("a", 5 * DAY), Some(0));
        let later = rules(&[Rule { expires_after_days: Some(2), ..Rule::default() }]);
        assert_eq!(later.marker_expiry("a", 5 * DAY), Some(7 * DAY));
    }

    #[test]
    fn rules_with_conditions_that_are_not_known_are_not_obeyed() {
        assert!(
            Rules::read(r#"[{"id":"a","expires-after-days":1,"only-on":"Sundays"}]"#, DAY).is_err()
        );
        assert!(Rules::read("", DAY).is_err());
    }

    #[test]
    fn small_objects_transition_only_by_a_rule_that_names_a_size() {
        let rule = Rule {
            transitions_after_days: Some(0),
            versions_transition_after_days: Some(2),
            versions_not_transitioned: Some(1),
            ..Rule::default()
        };
        let sized = |size| Object { size, ..named("a") };
        let any_size = rules(&[Rule { larger_than: Some(0), ..rule.clone() }]);
        assert_eq!(any_size.transition(sized(1), 5), Some(DAY));
        let unfiltered = rules(&[rule]);
        assert_eq!(unfiltered.transition(sized(TRANSITION_BYTES_MIN - 1), 5), None);
        let large = sized(TRANSITION_BYTES_MIN);
        assert_eq!(
            (unfiltered.transition(large, 5), unfiltered.expiry(large, 5)),
            (Some(DAY), None)
        );
        assert_eq!(
            [0, 1].map(|newer| unfiltered.version_transition(large, 5, newer)),
            [None, Some(3 * DAY)]
        );
    }

    #[test]
    fn days_without_end_end_never() {
        let rules = rules(&[Rule { expires_after_days: Some(u64::MAX), ..Rule::default() }]);
        assert_eq!(rules.expiry(named("a"), 5), Some((u64::MAX, "")));
    }
}
