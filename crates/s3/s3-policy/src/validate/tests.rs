//! Which policies can be set.

use serde_json::json;

use super::*;

/// A Deny of reads in the bucket `films`, with some elements replaced; `null` removes one.
fn policy(changes: &Value) -> String {
    let mut statement = json!({
        "Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::films/*"
    });
    let elements = statement.as_object_mut().unwrap();
    elements.extend(changes.as_object().unwrap().clone());
    elements.retain(|_, value| !value.is_null());
    json!({"Version": "2012-10-17", "Statement": [statement]}).to_string()
}

/// Earlier releases accepted each of these, so it must still load.
#[track_caller]
fn assert_rejected(changes: &Value, message: &str) {
    let text = policy(changes);
    let error = validate_bucket_policy(&text, "films").expect_err(&text);
    assert!(error.contains(message), "{text}: {error}");
    Policy::read(&text, false).expect(&text);
}

#[test]
fn a_principal_that_is_no_user_or_role_is_rejected() {
    for principal in [
        "arn:aws:iam::999999999999:role/bob",
        "arn:aws:iam:::role/",
        "arn:aws:iam:::role/b*",
        "arn:aws:iam:::group/bob",
        "arn:aws:iam::999999999999:user/bob",
        "arn:aws:iam::999999999999:root",
        "999999999999",
        "arn:aws:sts::999999999999:assumed-role/bob/session",
        "arn:aws:sts:::assumed-role/bob",
        "arn:aws:iam:::user/*",
        "arn:aws:iam:::user/",
        "b?b",
        "",
    ] {
        assert_rejected(&json!({"Principal": {"AWS": ["alice", principal]}}), "Invalid principal");
    }
    assert_rejected(&json!({"Principal": {"Service": "s3.amazonaws.com"}}), "Invalid principal");
    for empty in [json!({}), json!([]), json!({"AWS": []})] {
        assert_rejected(&json!({"Principal": empty}), "Missing required field Principal");
    }
    assert_rejected(&json!({"Principal": null, "NotPrincipal": "*"}), "leaves no principal");
}

#[test]
fn an_unknown_action_is_rejected() {
    for action in
        ["s3:GetObjekt", "s3:DeleteObjects", "GetObject", "s3:Fetch*", "iam:*", "kms:*", ""]
    {
        assert_rejected(&json!({"Action": ["s3:GetObject", action]}), "invalid action");
        assert_rejected(&json!({"Action": null, "NotAction": action}), "invalid action");
    }
    assert_rejected(&json!({"Action": []}), "Missing required field Action");
}

#[test]
fn an_action_that_fits_no_resource_of_its_statement_is_rejected() {
    let bucket = "arn:aws:s3:::films";
    for changes in [
        json!({"Action": "s3:DeleteObject", "Resource": bucket}),
        json!({"Action": "s3:PutObject", "Resource": bucket}),
        json!({"Action": ["s3:DeleteBucket", "s3:DeleteObject"], "Resource": bucket}),
        json!({"Effect": "Allow", "Resource": bucket}),
        json!({"Action": "s3:ListBucket"}),
        json!({"Action": null, "NotAction": "s3:*"}),
    ] {
        assert_rejected(&changes, "does not apply to any resource");
    }
    assert_rejected(&json!({"Resource": []}), "Missing required field Resource");
    assert_rejected(&json!({"Resource": null, "NotResource": "*"}), "leaves no resource");
    for resource in ["arn:aws:s3:::films/", "arn:aws:s3:::other/*", "arn:aws:s3:eu:1:films/*"] {
        assert_rejected(&json!({"Resource": resource}), "invalid resource");
    }
}

#[test]
fn an_unsupported_variable_is_rejected() {
    for variable in
        ["${aws:usrname}", "${aws:username", "${aws:username, x}", "${}", "${jwt:repository}"]
    {
        assert_rejected(&json!({"Resource": format!("{ARN}films/{variable}/*")}), "variable");
        assert_rejected(
            &json!({"Condition": {"StringLike": {"aws:Referer": variable}}}),
            "variable",
        );
    }
    let old =
        policy(&json!({"Resource": "arn:aws:s3:::films/${aws:username}"})).replace("2012", "2008");
    assert!(validate_bucket_policy(&old, "films").unwrap_err().contains("requires Version"));
}

#[test]
fn a_condition_that_cannot_work_is_rejected() {
    for (operator, key, value, message) in [
        ("Null", "s3:x-amz-server-side-encrytion", json!("true"), "invalid condition key"),
        ("StringEquals", "s3:ExistingObjectTag/", json!("a"), "invalid condition key"),
        ("NullIfExists", "aws:username", json!("true"), "use Null"),
        ("ForAnyValue:StringLikeIfExists", "aws:Referer", json!("a"), "ambiguous"),
        ("StringEquals", "aws:username", json!([]), "no value"),
        ("IpAddress", "aws:Referer", json!("10.0.0.0/8"), "cannot compare"),
        ("NumericLessThan", "aws:CurrentTime", json!(5), "cannot compare"),
        ("IpAddress", "aws:SourceIp", json!("10.0.0.0/33"), "longer than"),
        ("StringEquals", "aws:SourceIp", json!("10.0.0.0/8"), "use IpAddress"),
        ("NumericLessThan", "aws:EpochTime", json!("NaN"), "finite"),
        ("DateLessThan", "aws:CurrentTime", json!("20300131"), "seconds since 1970"),
        ("StringLike", "s3:prefix", json!("secret/*"), "only listings"),
    ] {
        assert_rejected(&json!({"Condition": {operator: {key: value}}}), message);
    }
}

#[test]
fn an_element_that_appears_twice_is_rejected() {
    let text = policy(&json!({})).replace(r#""Effect""#, r#""Action":"s3:PutObject","Effect""#);
    assert!(validate_bucket_policy(&text, "films").unwrap_err().contains("Action appears twice"));
}

#[test]
fn a_usual_bucket_policy_is_stored_as_it_came() {
    for changes in [
        json!({}),
        json!({"Action": "*", "Resource": "*", "Condition": {}}),
        json!({"Action": ["S3:getobject", "s3:List*"], "Resource": "arn:aws:s3:::fi*"}),
        json!({"Action": null, "NotAction": ["s3:Get*", "s3:ListBucket"]}),
        json!({"Resource": null, "NotResource": "arn:aws:s3:::films/${aws:username}/*"}),
        json!({"Principal": {"AWS": ["bob", "arn:aws:iam:::user/t/ann", "arn:aws:iam::eve:root"]}}),
        json!({"Principal": {"CanonicalUser": "999999999999"}}),
        json!({"Action": "s3:PutObject", "Condition": {"Bool": {"aws:SecureTransport": false}, "Null": {"s3:x-amz-meta-a": true}}}),
        json!({"Effect": "Allow", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::films"}),
    ] {
        let text = policy(&changes);
        assert_eq!(validate_bucket_policy(&text, "films"), Ok(text));
    }
}

#[test]
fn a_user_policy_may_allow_spare_actions_but_not_deny_them() {
    let is_valid = |effect: &str, action: &[&str], resource: &str| {
        let changes =
            json!({"Principal": null, "Effect": effect, "Action": action, "Resource": resource});
        validate_user_policy(&policy(&changes)).is_ok()
    };
    for spare in ["s3:ListAllMyBuckets", "s3:ListBucket", "kms:Decrypt", "sts:AssumeRole"] {
        assert!(is_valid("Allow", &["s3:GetObject", spare], "arn:aws:s3:::a/*"), "{spare}");
        assert!(!is_valid("Deny", &["s3:GetObject", spare], "arn:aws:s3:::a/*"), "{spare}");
    }
    assert!(is_valid("Deny", &["s3:ListAllMyBuckets", "s3:GetObject"], "arn:aws:s3:::*"));
    assert!(is_valid("Allow", &["iam:PutUserPolicy"], "arn:aws:iam:::user/bob"));
    assert!(is_valid("Allow", &["kms:Decrypt"], "arn:aws:kms:eu:1:key/first"));
    for resource in ["arn:aws:s3:::a", "arn:aws:s3:::Films/*", "arn:aws:s3:::", "arn:aws:s4:::a/*"]
    {
        assert!(!is_valid("Allow", &["s3:GetObject"], resource), "{resource}");
    }
}
