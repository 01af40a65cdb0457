use serde_json::{Value, json};

use crate::role_tests::federated;
use crate::trust::{ASSUME_ROLE_WITH_WEB_IDENTITY, Applicant, TrustPolicy};
use crate::{Verdict, claim_keys, validate_trust_policy};

const GITHUB: &str = "token.actions.githubusercontent.com";
const GOOGLE: &str = "accounts.google.com";
const TURBONOMIC: &str = "oidc.op1.openshiftapps.com/2f785sojlpb85i7402pk3qogugim5nfb";

fn is_valid(provider: &str, condition: &Value) -> bool {
    let result = validate_trust_policy(&federated(provider, condition));
    result.inspect_err(|error| assert!(error.contains("other customers"), "{error}")).is_ok()
}

fn like(provider: &str, claim: &str, pattern: &str) -> Value {
    json!({"StringLike": {format!("{provider}:{claim}"): pattern}})
}

#[test]
fn the_name_of_the_customer_must_be_spelled_out() {
    for (provider, claim, pattern) in [
        (GITHUB, "sub", "repo:acme/*"),
        (GITHUB, "sub", "repo:acme@12/app@34:*"),
        (GITHUB, "sub", "environment:prod:repository_owner:acme"),
        (GITHUB, "job_workflow_ref", "acme/ci/.github/workflows/*"),
        (GITHUB, "repository_owner", "acme"),
        ("gitlab.com", "sub", "project_path:acme/*"),
        ("agent.buildkite.com", "sub", "organization:acme:pipeline:*"),
        ("app.terraform.io", "sub", "organization:acme:project:*:workspace:*"),
        ("scalr.io", "sub", "account:acme:*"),
        (TURBONOMIC, "sub", "system:serviceaccount:acme:*"),
        ("api.pulumi.com/oidc", "sub", "pulumi:deploy:org:acme:*"),
        ("api.pulumi.com/oidc/v2", "sub", "pulumi:org:acme:env:*"),
        ("oidc.modal.com", "sub", "modal:workspace_id:acme:*"),
        ("oidc.deno.com", "sub", "deployment:acme/*"),
        ("login.app.env0.com/", "sub", "auth0|acme"),
        ("oidc.vercel.com", "aud", "https://vercel.com/acme"),
        ("cognito-identity.amazonaws.com", "aud", "us-east-1:acme"),
        (GOOGLE, "email", "*@acme.com"),
    ] {
        assert!(is_valid(provider, &like(provider, claim, pattern)), "{pattern}");
        for open in ["*", "acme*", "*acme", "acm?", "${jwt:actor}"] {
            let pattern = pattern.replace("acme", open);
            assert!(!is_valid(provider, &like(provider, claim, &pattern)), "{pattern}");
        }
    }
}

#[test]
fn what_a_stranger_can_choose_names_no_customer() {
    for condition in [
        json!({"StringEquals": {"jwt:aud": "storage", "jwt:ref": "refs/heads/main"}}),
        json!({"StringEquals": {"jwt:sub": "environment:prod"}}),
        json!({"StringEquals": {"aws:RequestTag/team": "acme"}}),
        json!({"StringLike": {"jwt:sub": ["repo:acme/*", "repo:*"]}}),
        json!({"StringLike": {"jwt:sub": "*repo:acme/*"}}),
        json!({"StringNotLike": {"jwt:sub": "repo:acme/*"}}),
        json!({"StringEqualsIfExists": {"jwt:enterprise": "acme"}}),
        json!({"ForAllValues:StringEquals": {"jwt:enterprise": "acme"}}),
        json!({"NumericGreaterThan": {"jwt:repository_id": "1"}}),
    ] {
        assert!(!is_valid(GITHUB, &condition), "{condition}");
    }
    assert!(!is_valid(GOOGLE, &like(GOOGLE, "oaud", "1001")));
}

#[test]
fn the_issuer_of_one_enterprise_is_not_shared() {
    let audience = like("jwt", "aud", "storage");
    assert!(is_valid(&format!("{GITHUB}/acme"), &audience));
    assert!(!is_valid(&format!("{}/", GITHUB.to_uppercase()), &audience));
}

#[test]
fn sentinel_names_its_customer_in_the_session() {
    let sentinel = "sts.windows.net/33e01921-4d64-4f8c-a055-5bdaffd5e33d/";
    assert!(is_valid(sentinel, &like("sts", "RoleSessionName", "MicrosoftSentinel_1")));
    assert!(!is_valid(sentinel, &like(sentinel, "aud", "api://1")));
}

#[test]
fn a_stored_statement_without_a_customer_admits_nobody_but_still_denies() {
    let verdict = |effect: &str, pattern: &str| {
        let stored = federated(GITHUB, &like(GITHUB, "sub", pattern)).replace("Allow", effect);
        let context = claim_keys(GITHUB, "sub").map(|key| (key, vec!["repo:acme/a".to_owned()]));
        let trust = TrustPolicy::read(&stored).unwrap();
        trust.evaluate(Applicant::Federated(GITHUB), ASSUME_ROLE_WITH_WEB_IDENTITY, &context.into())
    };
    assert_eq!(verdict("Allow", "repo:acme/*"), Verdict::Allow);
    assert_eq!(verdict("Allow", "repo:*"), Verdict::Silent);
    assert_eq!(verdict("Deny", "repo:*"), Verdict::Deny);
}
