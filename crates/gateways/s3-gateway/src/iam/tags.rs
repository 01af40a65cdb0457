//! The tags of users, roles, policies and providers in responses.

use om_proto::identity::Entry;
use s3s::S3Result;

use super::form::Parameters;
use super::xml::{element, text};

fn fields(Entry { name, value }: &Entry) -> String {
    text("Key", name) + &text("Value", value)
}

/// The element `Tags` of a user, role, policy or provider.
pub(super) fn all(tags: &[Entry]) -> String {
    element("Tags", &tags.iter().map(|it| element("member", &fields(it))).collect::<String>())
}

/// As [`all`], but nothing if there are none.
pub(super) fn any(tags: &[Entry]) -> String {
    if tags.is_empty() { String::new() } else { all(tags) }
}

pub(super) fn page(parameters: &Parameters, tags: &[Entry]) -> S3Result<String> {
    parameters.page("Tags", tags.iter().map(|it| (it.name.clone(), fields(it))))
}
