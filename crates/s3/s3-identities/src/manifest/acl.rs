//! The S3 ACL of a bucket in a manifest: the name of a canned ACL, or a list of grants.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::settings::{OWNER_ENFORCED, write_element};
use super::{Properties, Setting};

/// The canned ACL that grants nothing, which is the same as having no ACL.
pub(super) const PRIVATE: &str = "private";
const ALL_USERS: &str = "AllUsers";

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Grantee {
    User(String),
    /// A predefined group, named by the last part of its URI.
    Group(String),
}

/// Returns the grants of a bucket's ACL as pairs of grantee and permission. The owner's grant in a canned ACL is omitted.
pub(super) fn grants(properties: &Properties) -> BTreeSet<(Grantee, String)> {
    let value = Setting::Acl.stored_in(properties).unwrap_or_default();
    let canned: &[(&str, &str)] = match value.as_str() {
        Some("public-read") => &[(ALL_USERS, "READ")],
        Some("public-read-write") => &[(ALL_USERS, "READ"), (ALL_USERS, "WRITE")],
        Some("authenticated-read") => &[("AuthenticatedUsers", "READ")],
        _ => &[],
    };
    let canned = canned
        .iter()
        .map(|&(group, permission)| (Grantee::Group(group.to_owned()), permission.to_owned()));
    let listed = value.as_array().into_iter().flatten().filter_map(|grant| {
        let grantee = match grant["Grantee"]["URI"].as_str() {
            Some(uri) => Grantee::Group(uri.rsplit('/').next()?.to_owned()),
            None => Grantee::User(grant["Grantee"]["ID"].as_str()?.to_owned()),
        };
        Some((grantee, grant["Permission"].as_str()?.to_owned()))
    });
    canned.chain(listed).collect()
}

/// Whether Object Ownership disables ACLs, which a single account does by default.
pub(super) fn are_disabled(properties: &Properties, is_single_account: bool) -> bool {
    Setting::Ownership.stored_in(properties).map_or(is_single_account, |it| it == OWNER_ENFORCED)
}

/// Returns a grant whose grantee has only its identifying field, `URI` or `ID`, and the `xsi:type` of that grantee in XML.
fn reduced(grant: &Value) -> Option<(Value, &'static str)> {
    let grantee = grant.get("Grantee")?;
    let (field, kind) =
        if grantee.get("URI").is_some() { ("URI", "Group") } else { ("ID", "CanonicalUser") };
    let (name, permission) = (grantee.get(field)?, grant.get("Permission")?);
    Some((json!({"Grantee": {field: name}, "Permission": permission}), kind))
}

pub(super) fn to_xml(value: &Value) -> Result<String, String> {
    if let Some(canned) = value.as_str() {
        return Ok(canned.to_owned());
    }
    let malformed = || {
        "expected a canned ACL, or a list of grants with a Permission and a Grantee that has an ID or a URI".to_owned()
    };
    let mut list = String::new();
    for grant in value.get("Grants").unwrap_or(value).as_array().ok_or_else(malformed)? {
        let (grant, kind) = reduced(grant).ok_or_else(malformed)?;
        let mut xml = String::new();
        write_element("Grant", &grant, &mut xml)?;
        let typed = format!(
            r#"<Grantee xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="{kind}">"#
        );
        list += &xml.replace("<Grantee>", &typed);
    }
    Ok(format!(
        "<AccessControlPolicy><AccessControlList>{list}</AccessControlList></AccessControlPolicy>"
    ))
}

/// Converts the content of an `AccessControlPolicy` element to its value in a manifest.
pub(super) fn value_of(content: &Value) -> Value {
    let grants = content["AccessControlList"]["Grants"].as_array().into_iter().flatten();
    let grants: Vec<_> = grants.filter_map(|grant| Some(reduced(grant)?.0)).collect();
    if grants.is_empty() { PRIVATE.into() } else { grants.into() }
}
