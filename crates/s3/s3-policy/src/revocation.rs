//! Recognizes a change of a bucket policy that only revokes access. Such a change must be accepted even if the rest of the policy fails validation.

use crate::Policy;
use crate::dialect::document;
use crate::principal::Principals;
use crate::statement::Statement;

/// Whether `new` is `old`, or an Allow that differs from it only by fewer principals.
fn is_within(new: &Statement, old: &Statement) -> bool {
    match (&new.principals, &old.principals) {
        (Principals::These(kept), Principals::These(named)) if new.allows => {
            kept.iter().all(|name| named.contains(name))
                && Statement { principals: old.principals.clone(), ..new.clone() } == *old
        }
        _ => new == old,
    }
}

fn only_removes(new: &[Statement], old: &[Statement]) -> bool {
    new.iter().all(|statement| old.iter().any(|it| is_within(statement, it)))
        && old.iter().all(|statement| statement.allows || new.contains(statement))
}

/// The text to store, if `text` is the `stored` bucket policy without some Allow statements or some of their principals.
pub fn as_revocation(text: &str, stored: &str) -> Option<String> {
    // The stored policy's dialect mark is kept, because the remaining statements could mean something else in another dialect.
    let text = document(text).to_owned() + &stored[document(stored).len()..];
    let (new, old) = (Policy::read(&text, false).ok()?, Policy::read(stored, false).ok()?);
    let [new_legacy, old_legacy] =
        [&new, &old].map(|it| it.legacy.as_ref().unwrap_or(&it.statements));
    let is_revocation = new.statements != old.statements
        && only_removes(&new.statements, &old.statements)
        && only_removes(new_legacy, old_legacy);
    is_revocation.then_some(text)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn statement(effect: &str, users: Value, action: &str) -> Value {
        json!({ "Effect": effect, "Principal": { "AWS": users }, "Action": action, "Resource": "arn:aws:s3:::b/*" })
    }

    #[test]
    fn only_the_removal_of_an_allow_or_of_its_principals_is_a_revocation() {
        let text = |statements: &[&Value]| json!({ "Statement": statements }).to_string();
        let allow = |users| statement("Allow", users, "s3:GetObject");
        let (public, team) = (allow(json!("*")), allow(json!(["ann", "bob"])));
        let deny = statement("Deny", json!(["eve", "joe"]), "s3:Misspelt");
        let stored = text(&[&public, &team, &deny]);
        assert!(crate::validate_bucket_policy(&text(&[&team, &deny]), "b").is_err());
        for narrower in [text(&[&team, &deny]), text(&[&deny, &public, &allow(json!("bob"))])] {
            assert_eq!(as_revocation(&narrower, &stored), Some(narrower));
        }
        for other in [
            stored.clone(),
            text(&[&team]),
            text(&[&deny, &allow(json!(["bob", "cid"]))]),
            text(&[&deny, &statement("Allow", json!("bob"), "s3:PutObject")]),
            text(&[&team, &statement("Deny", json!("eve"), "s3:Misspelt")]),
        ] {
            assert_eq!(as_revocation(&other, &stored), None, "{other}");
        }
    }
}
