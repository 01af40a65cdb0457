use super::*;

fn set(name: &str, document: Option<&str>) -> OmRequest {
    let body = SetUserPolicyRequest {
        access_id: "bob".into(),
        name: name.into(),
        document: document.map(str::to_owned),
        ..Default::default()
    };
    OmRequest { set_user_policy_request: Some(Box::new(body)), ..kind(Type::SetUserPolicy) }
}

fn secret(om: &mut Om) {
    let body = GetS3SecretRequest { kerberos_id: "bob".into(), ..Default::default() };
    om.ok(OmRequest { get_s3_secret_request: Some(Box::new(body)), ..kind(Type::GetS3Secret) });
}

fn policies(om: &Om) -> Vec<String> {
    let body = SignForS3Request {
        access_id: "bob".into(),
        text: Some(String::new()),
        ..Default::default()
    };
    let reply =
        om.read(OmRequest { sign_for_s3_request: Some(Box::new(body)), ..kind(Type::SignForS3) });
    let found = reply.sign_for_s3_response.unwrap().policies.unwrap_or_default().policies;
    found.into_iter().map(|pair| pair.key).collect()
}

#[test]
fn a_user_gets_rid_of_a_policy_by_no_new_secret() {
    let mut om = Om::new();
    om.rules.admins.users.push(USER.into());
    om.rules.s3_admins.users.push(USER.into());
    assert_eq!(om.rejected(set("a", Some("{}"))).0, Status::AccessIdNotFound);
    secret(&mut om);
    om.ok(set("a", Some("{}")));
    om.ok(set("b", Some("{}")));
    om.ok(set("a", Some("{ }")));
    assert_eq!(policies(&om), ["b", "a"]);
    let revoke = RevokeS3SecretRequest { kerberos_id: "bob".into() };
    om.ok(OmRequest {
        revoke_s3_secret_request: Some(Box::new(revoke)),
        ..kind(Type::RevokeS3Secret)
    });
    secret(&mut om);
    assert_eq!(policies(&om), ["b", "a"]);
    om.ok(set("b", None));
    assert_eq!(om.rejected(set("b", None)).0, Status::KeyNotFound);
    assert_eq!(om.rejected(set("c", Some(&" ".repeat(40_000)))).0, Status::InvalidRequest);
    om.ok(set("a", None));
    assert_eq!(om.ns().get(&tables::USER_POLICY, b"bob").unwrap(), None);
}

#[test]
fn only_administrators_set_policies() {
    let mut om = Om::new();
    om.rules.admins.users.push(USER.into());
    om.rules.s3_admins.users.push(USER.into());
    secret(&mut om);
    let reply = om.write_as("bob", &OnlyRoot, set("a", Some("{}")));
    assert_eq!(reply.status(), Status::PermissionDenied);
}

#[test]
fn administrators_see_who_has_a_secret_page_by_page() {
    let mut om = Om::new();
    om.rules.admins.users.push(USER.into());
    let list = |after: Option<&str>| {
        let body =
            ListS3UsersRequest { after: after.map(str::to_owned), count: Some(2), groups: None };
        OmRequest { list_s3_users_request: Some(Box::new(body)), ..kind(Type::ListS3Users) }
    };
    assert_eq!(om.read(list(None)).status, i32::from(Status::PermissionDenied));
    om.rules.s3_admins.users.push(USER.into());
    for user in ["ann", "bob", "cid"] {
        let body = GetS3SecretRequest { kerberos_id: user.into(), ..Default::default() };
        om.ok(OmRequest { get_s3_secret_request: Some(Box::new(body)), ..kind(Type::GetS3Secret) });
    }
    om.ok(set("reads", Some("{}")));
    let page = |after| {
        let users = om.read(list(after)).list_s3_users_response.unwrap().users;
        let policies = |user: &S3User| user.policies.as_ref().map_or(0, |it| it.policies.len());
        users.iter().map(|user| (user.access_id.clone(), policies(user))).collect::<Vec<_>>()
    };
    assert_eq!(page(None), [("ann".to_owned(), 0), ("bob".to_owned(), 1)]);
    assert_eq!(page(Some("bob")), [("cid".to_owned(), 0)]);
    assert_eq!(page(Some("cid")), []);
}
