//! Whether a change of a policy may have revoked something. Such a policy is taken in its later form.

use std::collections::BTreeMap;

use serde_json::Value;

fn statements(policy: Option<&str>, effect: &str) -> Vec<Value> {
    let document: Value = policy
        .and_then(|it| serde_json::from_str(s3_policy::document(it)).ok())
        .unwrap_or_default();
    let all = &document["Statement"];
    let all = all.as_array().map_or(std::slice::from_ref(all), Vec::as_slice);
    all.iter()
        .filter(|statement| {
            statement["Effect"].as_str().is_some_and(|text| text.eq_ignore_ascii_case(effect))
        })
        .cloned()
        .collect()
}

/// Whether `later` lacks an Allow statement of `old`, or has another Deny statement.
pub(crate) fn restricts(old: Option<&str>, later: Option<&str>) -> bool {
    let has_more = |one, other, effect| {
        let known = statements(other, effect);
        statements(one, effect).iter().any(|it| !known.contains(it))
    };
    old != later && (has_more(old, later, "Allow") || has_more(later, old, "Deny"))
}

/// Restricts a list of policies. `parts` returns the name and the document of one.
pub(super) fn restrict_all<T: Clone>(old: &mut Vec<T>, later: &[T], parts: fn(&T) -> (&str, &str)) {
    let before = old.clone();
    let [then, now] =
        [&before[..], later].map(|all| all.iter().map(parts).collect::<BTreeMap<_, _>>());
    let is_restricted = |policy: &T| {
        let name = parts(policy).0;
        restricts(then.get(name).copied(), now.get(name).copied())
    };
    old.retain(|it| !is_restricted(it));
    old.extend(later.iter().filter(|it| is_restricted(it)).cloned());
}
