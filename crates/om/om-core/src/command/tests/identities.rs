use om_proto::extended::Extended;
use om_proto::identity::{
    AccessKey, Action, Attachment, Change, Holder, KeyChange, NamedPolicy, Provider, Query, Signer,
    Signing, Subject, UserChange, signer,
};

use super::*;
use crate::command::identity;

fn key(number: u8) -> AccessKey {
    let mut random = [number; 32];
    random[0] = number / 32;
    let id = om_proto::identity::id("AKIA", random);
    AccessKey { id, user: "bob".into(), secret: "a-long-secret".into(), ..AccessKey::default() }
}

fn change(action: Action) -> OmRequest {
    Extended::ChangeIdentity(Change { action: Some(action), ..Change::default() }).into_request()
}

fn with_bob() -> Om {
    let mut om = Om::new();
    om.rules.admins.users.push(USER.into());
    om.rules.s3_admins.users.push(USER.into());
    let body = GetS3SecretRequest { kerberos_id: "bob".into(), ..Default::default() };
    om.ok(OmRequest { get_s3_secret_request: Some(Box::new(body)), ..kind(Type::GetS3Secret) });
    om
}

fn signs(om: &Om, id: &str) -> bool {
    let signers = vec![Signer { kind: Some(signer::Kind::Key(id.into())) }];
    let subject =
        Subject::Signing(Signing { signers, text: Some(String::new()), ..Signing::default() });
    identity::read(&Query { subject: Some(subject) }, &om.ns(), &om.caller()).is_ok()
}

#[test]
fn a_key_that_is_overtaken_by_the_removal_of_its_user_is_not_created() {
    let mut om = with_bob();
    let late = om.prepared(change(Action::CreateKey(key(1))));
    om.ok(change(Action::DeleteUser("bob".into())));
    assert_eq!(om.append(late).status(), Status::AccessIdNotFound);
    assert!(!signs(&om, &key(1).id));
}

#[test]
fn no_change_is_accepted_while_a_member_would_skip_it() {
    let mut om = with_bob();
    om.rules.agreed.level = crate::FeatureLevel::INTEGRITY;
    assert_eq!(
        om.rejected(change(Action::DeleteUser("bob".into()))).0,
        Status::NotSupportedOperation
    );
}

#[test]
fn revoking_the_secret_revokes_every_key() {
    let mut om = with_bob();
    om.ok(change(Action::CreateKey(key(1))));
    om.ok(change(Action::CreateKey(AccessKey { is_for_login: true, ..key(2) })));
    assert!(signs(&om, &key(1).id) && signs(&om, &key(2).id));
    let revoke = RevokeS3SecretRequest { kerberos_id: "bob".into() };
    om.ok(OmRequest {
        revoke_s3_secret_request: Some(Box::new(revoke)),
        ..kind(Type::RevokeS3Secret)
    });
    assert!(!signs(&om, &key(1).id) && !signs(&om, &key(2).id));
}

#[test]
fn a_disabled_first_key_signs_for_no_gateway() {
    let mut om = with_bob();
    om.ok(change(Action::UpdateKey(KeyChange {
        user: "bob".into(),
        id: "bob".into(),
        is_disabled: true,
    })));
    let body = SignForS3Request {
        access_id: "bob".into(),
        text: Some("text".into()),
        ..Default::default()
    };
    let request = OmRequest { sign_for_s3_request: Some(Box::new(body)), ..kind(Type::SignForS3) };
    assert_eq!(om.read(request).status(), Status::AccessIdNotFound);
    assert!(!signs(&om, "bob"));
}

#[test]
fn a_key_for_a_login_ends_by_itself_and_makes_room_for_later_ones() {
    let mut om = with_bob();
    for number in 1..=33 {
        let login = change(Action::CreateKey(AccessKey { is_for_login: true, ..key(number) }));
        assert_eq!(om.write_as("bob", &OnlyRoot, login).status(), Status::Ok);
    }
    assert_eq!([1, 2, 33].map(|number| signs(&om, &key(number).id)), [false, true, true]);
    om.now += om_proto::identity::LOGIN_KEY_MS_MAX;
    assert!(!signs(&om, &key(33).id));
}

#[test]
fn a_user_chooses_neither_the_id_of_a_key_nor_another_owner() {
    let mut om = with_bob();
    for wrong in
        [AccessKey { id: "carol".into(), ..key(1) }, AccessKey { user: USER.into(), ..key(1) }]
    {
        assert_ne!(
            om.write_as("bob", &OnlyRoot, change(Action::CreateKey(wrong))).status(),
            Status::Ok
        );
    }
}

fn update_bob(of: UserChange) -> OmRequest {
    change(Action::UpdateUser(UserChange { name: "bob".into(), ..of }))
}

#[test]
fn no_change_of_accounts_is_accepted_while_a_member_would_skip_it() {
    let mut om = with_bob();
    om.rules.agreed.level = crate::FeatureLevel::IDENTITIES;
    let url = "https://id.example.com".to_owned();
    for request in [
        update_bob(UserChange { is_disabled: Some(true), ..UserChange::default() }),
        change(Action::Attach(Attachment::new("readonly", Holder::user("bob")))),
        change(Action::UseKey("bob".into())),
        change(Action::CreateProvider(Provider {
            url,
            policy_claim: Some("policy".into()),
            ..Provider::default()
        })),
    ] {
        assert_eq!(om.rejected(request).0, Status::NotSupportedOperation);
    }
    om.ok(change(Action::CreateKey(key(1))));
}

#[test]
fn an_attachment_that_is_overtaken_by_a_removal_is_not_made() {
    let document = r#"{"Statement":{"Effect":"Allow","Action":"s3:*","Resource":"*"}}"#;
    for removal in [Action::DeletePolicy("all".into()), Action::DeleteUser("bob".into())] {
        let mut om = with_bob();
        om.ok(change(Action::CreatePolicy(NamedPolicy::new("all", document))));
        let late = om.prepared(change(Action::Attach(Attachment::new("all", Holder::user("bob")))));
        om.ok(change(removal));
        assert_ne!(om.append(late).status(), Status::Ok);
        assert_eq!(identity::newer_restriction(&om.ns()).unwrap(), None);
    }
}

#[test]
fn ending_the_sessions_ends_the_logins() {
    let mut om = with_bob();
    let login = |number| change(Action::CreateKey(AccessKey { is_for_login: true, ..key(number) }));
    om.ok(change(Action::CreateKey(key(1))));
    om.ok(login(2));
    om.ok(update_bob(UserChange { ends_sessions: true, ..UserChange::default() }));
    om.ok(login(3));
    assert_eq!([1, 2, 3].map(|number| signs(&om, &key(number).id)), [true, false, true]);
    om.ok(update_bob(UserChange { is_disabled: Some(true), ..UserChange::default() }));
    assert!(!signs(&om, &key(3).id));
    assert_eq!(om.rejected(login(4)).0, Status::PermissionDenied);
}

#[test]
fn a_user_is_disabled_and_bound_under_every_name() {
    #[derive(Debug)]
    struct WithoutRealm;
    impl crate::rights::UserNames for WithoutRealm {
        fn short(&self, principal: &str) -> String {
            principal.trim_end_matches("@REALM").to_owned()
        }
    }
    let mut om = with_bob();
    om.rules.names = Some(std::sync::Arc::new(WithoutRealm));
    for (number, user) in [(1, "bob@REALM"), (2, "bob@OTHER")] {
        let action = Some(Action::CreateKey(AccessKey { user: user.into(), ..key(number) }));
        om.ok(Extended::ChangeIdentity(Change { action, creates_user: true, ..Change::default() })
            .into_request());
    }
    om.ok(change(Action::Attach(Attachment::new("readonly", Holder::user("bob@REALM")))));
    let policies =
        |id| crate::rules::rights::users::all_policies(&om.ns(), &om.rules, id).unwrap().len();
    assert_eq!(["bob", "bob@REALM", "bob@OTHER"].map(policies), [1, 1, 0]);
    om.ok(update_bob(UserChange { is_disabled: Some(true), ..UserChange::default() }));
    assert_eq!([1, 2].map(|number| signs(&om, &key(number).id)), [false, true]);
}

#[test]
fn a_delegate_creates_no_user_among_more_objects_than_are_searched() {
    let mut om = Om::with_bucket(BucketLayoutProto::ObjectStore);
    om.put("one", 1);
    om.put("two", 1);
    let passes = |rows_max, name: &str| {
        let newcomer = identity::grants::Newcomer { name: name.to_owned(), is_delegated: true };
        identity::grants::check_first_objects(rows_max, &newcomer, &om.ns(), &om.rules).is_ok()
    };
    assert_eq!([passes(2, "ann"), passes(1, "ann"), passes(2, USER)], [true, false, false]);
}
