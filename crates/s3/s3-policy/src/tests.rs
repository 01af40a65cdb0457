//! Reading and evaluating policies.

use super::*;
use serde_json::{Value, json};

fn evaluate(
    policy: &str,
    caller: Option<&str>,
    action: &str,
    key: &str,
    context: &[(&str, &str)],
) -> Verdict {
    let policy = Policy::read(policy, false).unwrap();
    let context = context.iter().map(|(key, value)| ((*key).to_owned(), vec![(*value).to_owned()]));
    let resource = format!("{ARN}films{key}");
    let question =
        AccessRequest { action, resource: &resource, caller, context: &context.collect() };
    policy.evaluate(&question)
}

fn policy(effect: &str, principal: &str, more: &str) -> String {
    format!(
        r#"{{"Version":"2012-10-17","Statement":{{"Effect":"{effect}","Principal":{principal},
            "Action":["s3:Get*","s3:ListBucket"],"Resource":["arn:aws:s3:::films/open/*","arn:aws:s3:::films"]{more}}}}}"#
    )
}

const ALL: &str = r#"{"AWS":"*"}"#;

#[test]
fn a_policy_allows_what_it_names_to_those_that_it_names() {
    let open = policy("Allow", ALL, "");
    assert_eq!(evaluate(&open, None, "s3:GetObject", "/open/a/b", &[]), Verdict::Allow);
    for (action, key) in
        [("s3:GetObject", "/a"), ("s3:PutObject", "/open/a"), ("s3:GetObject", "x/open/a")]
    {
        assert_eq!(evaluate(&open, None, action, key, &[]), Verdict::Silent, "{action} {key}");
    }
    for principal in [
        "\"alice\"",
        r#"{"AWS":["arn:aws:iam::1:user/team/alice"]}"#,
        r#"{"AWS":"arn:aws:iam::alice:root"}"#,
    ] {
        let mine = policy("Allow", principal, "");
        assert_eq!(
            evaluate(&mine, Some("alice"), "s3:ListBucket", "", &[]),
            Verdict::Allow,
            "{principal}"
        );
        assert_eq!(
            evaluate(&mine, Some("bob"), "s3:ListBucket", "", &[]),
            Verdict::Silent,
            "{principal}"
        );
        assert_eq!(evaluate(&mine, None, "s3:ListBucket", "", &[]), Verdict::Silent, "{principal}");
    }
    assert_eq!(
        evaluate(&policy("Deny", ALL, ""), Some("alice"), "s3:ListBucket", "", &[]),
        Verdict::Deny
    );
}

#[test]
fn statements_have_names_of_their_own_or_none() {
    let of = |sids: [&str; 2]| {
        let statements = sids.map(|sid| {
                format!(
                    r#"{{"Sid":"{sid}","Effect":"Allow","Principal":"*","Action":"s3:*","Resource":"{ARN}films"}}"#
                )
            });
        Policy::read(&format!(r#"{{"Statement":[{}]}}"#, statements.join(",")), false).is_ok()
    };
    assert!(of(["a", "b"]) && of(["", ""]));
    assert!(!of(["a", "a"]));
}

#[test]
fn conditions_are_held_against_the_request() {
    let holds = |condition: &str, context: &[(&str, &str)]| {
        let policy = policy("Allow", ALL, &format!(",\"Condition\":{{{condition}}}"));
        evaluate(&policy, Some("alice"), "s3:ListBucket", "", context) == Verdict::Allow
    };
    for (condition, right, wrong) in [
        (r#""StringEquals":{"s3:prefix":["a/","${aws:username}/"]}"#, "alice/", "b/"),
        (r#""StringLike":{"s3:prefix":"a*"}"#, "abc", "b"),
        (r#""StringNotLike":{"s3:prefix":"a*"}"#, "b", "abc"),
        (r#""StringEqualsIgnoreCase":{"s3:prefix":"Ab"}"#, "aB", "b"),
        (r#""NumericLessThanEquals":{"s3:prefix":"10"}"#, "9", "11"),
        (
            r#""DateLessThan":{"s3:prefix":"2026-12-22"}"#,
            "2026-12-21T10:00:00Z",
            "2026-12-22T00:00:00Z",
        ),
        (r#""IpAddress":{"s3:prefix":"10.1.0.0/16"}"#, "10.1.2.3", "10.2.0.1"),
        (r#""NotIpAddress":{"s3:prefix":"2001:db8::/32"}"#, "::1", "2001:db8::5"),
        (r#""Bool":{"s3:prefix":"true"}"#, "true", "false"),
    ] {
        assert!(holds(condition, &[("s3:prefix", right)]), "{condition} {right}");
        assert!(!holds(condition, &[("s3:prefix", wrong)]), "{condition} {wrong}");
    }
    assert!(!holds(r#""StringEquals":{"s3:prefix":"a"}"#, &[]));
    assert!(holds(r#""StringEqualsIfExists":{"s3:prefix":"a"}"#, &[]));
    assert!(holds(r#""StringNotEquals":{"s3:prefix":"a"}"#, &[]));
    assert!(holds(r#""Null":{"s3:prefix":true}"#, &[]));
    assert!(!holds(r#""Null":{"s3:prefix":"true"}"#, &[("s3:prefix", "a")]));
    assert!(holds(
        r#""StringEquals":{"S3:ExistingObjectTag/Team":"x"}"#,
        &[("s3:existingobjecttag/Team", "x")]
    ));
}

#[test]
fn a_malformed_or_unsupported_policy_cannot_be_read() {
    let good = policy("Allow", ALL, "");
    assert!(Policy::read(&good, false).is_ok() && Policy::read(&good, true).is_err());
    for (old, new) in [
        ("\"Allow\"", "\"Perhaps\""),
        ("\"Action\"", "\"Act\""),
        ("\"Principal\"", "\"NotPrincipal\""),
        ("arn:aws:s3:::films\"", "films\""),
        ("\"Version\"", "\"Versions\""),
        ("\"Effect\"", "\"Condition\":{\"StringEqual\":{\"s3:prefix\":\"a\"}},\"Effect\""),
        (
            "\"Effect\"",
            "\"Condition\":{\"StringEquals\":{\"aws:PrincipalOrgID\":\"a\"}},\"Effect\"",
        ),
        ("\"Effect\"", "\"Condition\":{\"IpAddress\":{\"aws:SourceIp\":\"here\"}},\"Effect\""),
    ] {
        assert!(Policy::read(&good.replace(old, new), false).is_err(), "{new}");
    }
    for text in ["", "[]", "{", r#"{"Statement":[]}"#] {
        assert!(Policy::read(text, false).is_err(), "{text}");
    }
    let within = |policy: &str| Policy::read(policy, false).unwrap().is_within("films");
    assert!(within(&good) && within(&good.replace(":::films", ":::*")));
    assert!(!within(&good.replace(":::films\"", ":::films2\"")));
}

#[test]
fn a_policy_is_public_if_it_allows_something_to_any_principal() {
    let is_public = |policy: &str| Policy::read(policy, false).unwrap().is_public();
    assert!(is_public(&policy("Allow", ALL, "")));
    assert!(!is_public(&policy("Deny", ALL, "")) && !is_public(&policy("Allow", "\"alice\"", "")));
    let from =
        |range: &str| format!(r#","Condition":{{"IpAddress":{{"aws:SourceIp":"{range}"}}}}"#);
    assert!(!is_public(&policy("Allow", ALL, &from("10.0.0.0/32"))));
    assert!(is_public(&policy("Allow", ALL, &from("0.0.0.0/0"))));
}

#[test]
fn stars_and_question_marks_stand_for_letters() {
    for (pattern, text) in
        [("*", ""), ("a*c", "abcbc"), ("a?c*", "abc"), ("s3:*Object", "s3:GetObject")]
    {
        assert!(fits(pattern, text), "{pattern} {text}");
    }
    for (pattern, text) in [("a", "ab"), ("a*c", "abcb"), ("?", ""), ("a*b*c", "acb")] {
        assert!(!fits(pattern, text), "{pattern} {text}");
    }
    let hostile = "*a".repeat(2000);
    assert!(!fits(&hostile, &"a".repeat(1000)));
}

/// One statement for everybody and every action, as an earlier release stored it.
fn stored(effect: &str, key: &str, condition: &Value) -> String {
    let statement = json!({
        "Effect": effect, "Principal": "*", "Action": "s3:*", "Resource": format!("{ARN}films/{key}"), "Condition": condition
    });
    json!({"Statement": statement}).to_string()
}

fn set(text: &str) -> String {
    let stored = validate_bucket_policy(text, "films").unwrap();
    assert_eq!(document(&stored), text);
    stored
}

#[test]
fn a_condition_that_any_client_can_meet_leaves_a_policy_public() {
    for (operator, key, value, is_public) in [
        ("StringEqualsIfExists", "aws:username", json!("bob"), true),
        ("ForAllValues:StringEquals", "aws:username", json!("bob"), true),
        ("Null", "aws:username", json!("true"), true),
        ("Null", "aws:SourceIp", json!("false"), true),
        ("StringLike", "aws:userid", json!("???"), true),
        ("StringEquals", "aws:username", json!("${aws:username}"), true),
        ("NumericGreaterThan", "aws:userid", json!(0), true),
        ("IpAddress", "aws:SourceIp", json!(["0.0.0.0/1", "128.0.0.0/1"]), true),
        ("IpAddress", "aws:SourceIp", json!(["10.0.0.1", "8.0.0.0/7"]), true),
        ("IpAddress", "aws:SourceIp", json!("2000::/16"), true),
        ("IpAddressIfExists", "aws:SourceIp", json!("10.0.0.1"), true),
        ("IpAddress", "aws:SourceIp", json!(["10.0.0.0/8", "2001:db8::/32"]), false),
        ("ForAnyValue:StringEquals", "aws:username", json!("bob"), false),
        ("StringLike", "aws:userid", json!("bob"), false),
    ] {
        let text = stored("Allow", "*", &json!({operator: {key: value}}));
        assert_eq!(Policy::read(&text, false).unwrap().is_public(), is_public, "{text}");
    }
}

#[test]
fn policy_variables_ignore_case_and_have_defaults_and_escapes() {
    for (pattern, caller, matching, other) in [
        ("${aws:UserName}/*", Some("bob"), "/bob/a", "/ann/a"),
        ("${aws:username, 'x'}/*", Some("bob"), "/bob/a", "/x/a"),
        ("${aws:username, 'x'}/*", None, "/x/a", "/bob/a"),
        ("a${*}b/*", None, "/a*b/c", "/axb/c"),
        ("${?}${$}{a}", None, "/?${a}", "/x${a}"),
        ("${aws:Referer}", None, "/é*", "/éa"),
    ] {
        let policy = set(&stored("Deny", pattern, &json!({})));
        let verdict =
            |key| evaluate(&policy, caller, "s3:GetObject", key, &[("aws:referer", "é*")]);
        assert_eq!(
            [verdict(matching), verdict(other)],
            [Verdict::Deny, Verdict::Silent],
            "{pattern}"
        );
    }
}

fn evaluate_tags(policy: &str, keys: &[&str]) -> Verdict {
    let keys = keys.iter().map(ToString::to_string).collect();
    let context = &Context::from([("s3:requestobjecttagkeys".to_owned(), keys)]);
    let question = AccessRequest {
        action: "s3:PutObject",
        resource: "arn:aws:s3:::films/a",
        caller: None,
        context,
    };
    Policy::read(policy, false).unwrap().evaluate(&question)
}

#[test]
fn set_operators_apply_a_negation_to_each_value() {
    let requests: [&[&str]; 4] = [&[], &["team"], &["team", "x"], &["x"]];
    for (operator, expected) in [
        ("ForAnyValue:StringNotEquals", [false, false, true, true]),
        ("ForAllValues:StringNotEquals", [true, false, false, true]),
        ("ForAnyValue:StringEquals", [false, true, true, false]),
        ("ForAllValues:StringEquals", [true, true, false, false]),
    ] {
        let policy =
            set(&stored("Deny", "*", &json!({operator: {"s3:RequestObjectTagKeys": "team"}})));
        let denied = requests.map(|keys| evaluate_tags(&policy, keys) == Verdict::Deny);
        assert_eq!(denied, expected, "{operator}");
    }
}

#[test]
fn arn_equals_has_wildcards() {
    let key = "s3:x-amz-server-side-encryption-aws-kms-key-id";
    let policy = set(&stored("Allow", "*", &json!({"ArnEquals": {key: "arn:aws:kms:*:1:key/a"}})));
    let verdict = |id| evaluate(&policy, None, "s3:PutObject", "/a", &[(key, id)]);
    assert_eq!(verdict("arn:aws:kms:eu:1:key/a"), Verdict::Allow);
    assert_eq!(verdict("arn:aws:kms:eu:1:key/b"), Verdict::Silent);
}

#[test]
fn a_policy_of_an_earlier_release_allows_no_more_until_it_is_set_again() {
    let read = |policy: &str| evaluate(policy, Some("bob"), "s3:GetObject", "/bob/a", &[]);
    let home = stored("Allow", "${aws:UserName}/*", &json!({}));
    assert_eq!([read(&home), read(&set(&home))], [Verdict::Silent, Verdict::Allow]);
    assert_eq!(read(&home.replace("Allow", "Deny")), Verdict::Deny);
    assert_eq!(read(&home.replace("UserName", "username")), Verdict::Allow);

    let condition = json!({"ForAnyValue:StringNotEquals": {"s3:RequestObjectTagKeys": "team"}});
    let tags = stored("Deny", "*", &condition);
    assert_eq!(
        [evaluate_tags(&tags, &[]), evaluate_tags(&tags, &["team", "x"])],
        [Verdict::Deny; 2]
    );

    let of_role = |effect| {
        stored(effect, "*", &json!({})).replace(r#":"*""#, r#":"arn:aws:iam::1:role/bob""#)
    };
    assert_eq!([read(&of_role("Allow")), read(&of_role("Deny"))], [Verdict::Silent, Verdict::Deny]);
}

#[test]
fn a_time_may_have_any_iso_8601_zone() {
    let after = |time| stored("Allow", "*", &json!({"DateGreaterThan": {"aws:CurrentTime": time}}));
    for time in ["2020-03-04T00:00:00+0000", "2020-03-04T01:00:00.0+01", "2020-03-04T00:00Z"] {
        let policy = set(&after(time));
        let at = |now| evaluate(&policy, None, "s3:GetObject", "/a", &[("aws:currenttime", now)]);
        assert_eq!(at("2020-03-04T00:00:00Z"), Verdict::Silent, "{time}");
        assert_eq!(at("2020-03-04T00:00:01Z"), Verdict::Allow, "{time}");
    }
    assert!(Policy::read(&after("4 March"), false).unwrap_err().contains("2030-01-31T12:00:00Z"));
}

#[test]
fn a_folder_is_denied_if_anything_in_it_may_be_and_allowed_if_all_is() {
    for (effect, pattern, expected) in [
        ("Deny", "a/b/c", Verdict::Deny),
        ("Deny", "*/c", Verdict::Deny),
        ("Deny", "ab/*", Verdict::Silent),
        ("Allow", "a*", Verdict::Allow),
        ("Allow", "a/b*", Verdict::Silent),
    ] {
        let policy = Policy::read(&stored(effect, pattern, &json!({})), false).unwrap();
        let (resource, context) = ("arn:aws:s3:::films/a/", &Context::new());
        let question = AccessRequest { action: "s3:GetObject", resource, caller: None, context };
        assert_eq!(policy.evaluate_all_below(&question), expected, "{effect} {pattern}");
    }
}
