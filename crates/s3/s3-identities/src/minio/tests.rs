use s3_policy::PolicyKind;

use super::*;
use crate::manifest::tests::NoRules;

/// Translates one MinIO statement, and returns the result with the reported differences.
fn translated(effect: &str, actions: &[&str], resource: &str, condition: Value) -> (Value, String) {
    let statement = json!({"Effect": effect, "Action": actions, "Resource": [format!("arn:aws:s3:::{resource}")], "Condition": condition});
    let mut differences = Differences::default();
    let policy = policy::translate(
        &json!({"Statement": [statement]}),
        "policy p",
        PolicyKind::Named,
        &mut differences,
    );
    (policy.unwrap_or_default()["Statement"][0].clone(), differences.0.join("\n"))
}

#[test]
fn all_objects_of_a_bucket_include_the_bucket() {
    let (statement, differences) = translated("Deny", &["s3:*"], "pay/*", Value::Null);
    assert_eq!(
        statement,
        json!({"Effect": "Deny", "Action": ["s3:*"], "Resource": ["arn:aws:s3:::pay", "arn:aws:s3:::pay/*"]})
    );
    assert_eq!(differences, "");
    assert_eq!(
        translated("Allow", &["s3:*"], "pay/2027/*", Value::Null).0["Resource"],
        json!(["arn:aws:s3:::pay/2027/*"])
    );
}

#[test]
fn an_action_covers_the_versions_too() {
    let actions =
        |effect, action| translated(effect, &[action], "b/*", Value::Null).0["Action"].clone();
    assert_eq!(actions("Deny", "s3:GetObject"), json!(["s3:GetObject", "s3:GetObjectVersion"]));
    assert_eq!(actions("Deny", "s3:DeleteObjectVersion"), json!(["s3:DeleteObjectVersion"]));
    assert_eq!(actions("Allow", "s3:DeleteObjectVersion"), Value::Null);
}

#[test]
fn what_cannot_be_translated_is_named_and_allows_no_more() {
    let condition = json!({"StringEquals": {"aws:groups": ["interns"]}});
    let (allow, named) = translated("Allow", &["s3:GetObject"], "b/*", condition.clone());
    assert!(allow.is_null() && named.contains("an Allow is left out"), "{named}");
    let (deny, named) = translated("Deny", &["s3:GetObject"], "b/*", condition);
    assert!(
        deny["Effect"] == "Deny"
            && deny.get("Condition").is_none()
            && named.contains("lost its conditions"),
        "{named}"
    );
    let (deny, named) = translated("Deny", &["s3:GetObject"], "b/${ldap:username}/*", Value::Null);
    assert!(
        deny["Resource"] == json!(["arn:aws:s3:::b/*/*"]) && named.contains("ldap:username"),
        "{named}"
    );
}

#[test]
fn identities_that_cannot_be_moved_are_named_without_their_secrets() {
    let files = [
        ("users.json", json!({"zoë": {"secretKey": "a secret of hers", "status": "enabled"}})),
        (
            "svcaccts.json",
            json!({"job": {"parent": "uid=ann,dc=example", "secretKey": "a secret of it", "status": "on"}}),
        ),
        ("stsuser_mappings.json", json!({"uid=ann,dc=example\nusers:": {"policy": "readonly"}})),
        ("tokens.json", json!({})),
    ];
    let files = files.into_iter().map(|(name, json)| (name.to_owned(), json.to_string())).collect();
    let conversion =
        convert_folders([(IAM_FOLDER.to_owned(), files)].into(), None, &NoRules).unwrap();
    for subject in ["user zoë", "service account job", "identity uid=ann", "tokens.json"] {
        assert!(conversion.differences.iter().any(|it| it.starts_with(subject)), "{subject}");
    }
    assert!(
        !conversion.manifest.contains("a secret of") && !conversion.manifest.contains("\nusers:")
    );
}
