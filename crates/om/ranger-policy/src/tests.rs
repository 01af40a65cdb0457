//! What Ranger's own engine cannot judge (see `tests/ranger/test_engine.py`): unknown facts, whole subtrees and bad documents.

use std::sync::Arc;

use serde_json::{Value, json};

use crate::{Access, Engine, Ground, Policies, Request, Resource, Roles};

const KEY: Resource<'static> = Resource::Key("sales", "reports", "hr/pay.csv");

fn item(kind: &str, name: &str) -> Value {
    json!([{kind: [name], "accesses": [{"type": "all", "isAllowed": true}]}])
}

/// A policy for `key` in every bucket. `items` is the list that has its one item.
fn policy(key: &str, items: &str, item: Value) -> Value {
    let resources =
        json!({"volume": {"values": ["*"]}, "bucket": {"values": ["*"]}, "key": {"values": [key]}});
    json!({"id": 1, "name": key, "resources": resources, items: item})
}

fn open() -> Value {
    policy("*", "policyItems", item("groups", "public"))
}

fn engine(policies: &[Value]) -> Engine {
    let export = json!({"policies": policies}).to_string();
    let policies = Arc::new(Policies::parse_export(export.as_bytes()).unwrap());
    Engine { policies, ..Engine::default() }
}

fn deletion(resource: Resource<'_>) -> Request<'_> {
    Request::new("bob", Access::Delete, resource, 0)
}

#[test]
fn an_engine_without_policies_denies() {
    assert_eq!(Engine::default().decide(&deletion(KEY)).ground, Ground::NoPolicy);
}

#[test]
fn a_failed_group_lookup_grants_nothing_and_lifts_no_deny() {
    let unknown = Request { groups: None, ..deletion(KEY) };
    let allowing = engine(&[policy("*", "policyItems", item("groups", "staff"))]);
    assert!(!allowing.decide(&unknown).ground.allows());

    let denying = engine(&[open(), policy("hr/*", "denyPolicyItems", item("groups", "interns"))]);
    assert!(denying.decide(&deletion(KEY)).ground.allows());
    assert!(matches!(denying.decide(&unknown).ground, Ground::PossibleDeny(_)));
}

#[test]
fn a_deny_for_a_role_applies_to_everybody_until_its_members_are_known() {
    let mut engine = engine(&[open(), policy("hr/*", "denyPolicyItems", item("roles", "guests"))]);
    assert_eq!(engine.missing_roles(), ["guests"]);
    assert!(matches!(engine.decide(&deletion(KEY)).ground, Ground::PossibleDeny(_)));

    let roles = json!({"rangerRoles": [{"name": "guests", "users": [{"name": "eve"}]}]});
    engine.roles = Arc::new(Roles::parse(roles.to_string().as_bytes()).unwrap());
    assert!(engine.decide(&deletion(KEY)).ground.allows());
}

#[test]
fn an_unknown_condition_in_an_exception_lifts_no_deny_and_is_named() {
    let mut deny = policy("hr/*", "denyPolicyItems", item("groups", "public"));
    deny["denyExceptions"] = item("users", "bob");
    assert!(engine(&[open(), deny.clone()]).decide(&deletion(KEY)).ground.allows());

    deny["denyExceptions"][0]["conditions"] = json!([{"type": "moon-phase", "values": ["full"]}]);
    let engine = engine(&[open(), deny]);
    assert!(!engine.decide(&deletion(KEY)).ground.allows());
    assert!(format!("{:?}", engine.unsupported()).contains("moon-phase"));
}

#[test]
fn a_prefix_is_allowed_only_if_every_key_with_it_would_be() {
    let allows = |policies: &[Value], prefix| {
        let keys = Resource::KeysWithPrefix("sales", "reports", prefix);
        engine(policies).decide(&deletion(keys)).ground.allows()
    };
    let denying = [open(), policy("hr/pay/*", "denyPolicyItems", item("users", "bob"))];
    assert!(!allows(&denying, "hr/"));
    assert!(allows(&denying, "hr/plans/"));
    assert!(!allows(&[policy("hr/*.csv", "policyItems", item("users", "bob"))], "hr/"));
    assert!(allows(&[policy("hr/*", "policyItems", item("users", "bob"))], "hr/pay/"));
}

#[test]
fn no_truncation_of_a_document_is_accepted() {
    let export = json!({"policies": [open()]}).to_string();
    for length in 0..export.len() {
        assert!(Policies::parse_export(&export.as_bytes()[..length]).is_err(), "{length}");
    }
    assert!(Policies::parse(b"{}").is_err() && Roles::parse(b"{}").is_err());
}
