//! An OM fails closed when a service that it depends on gives no result.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_om_does_not_start_if_scm_cannot_tell_whether_data_exist() {
    let (directory, scm) = (tempfile::tempdir().unwrap(), FakeScm::start().await);
    let conf = conf(directory.path(), &scm);
    om::init(&conf).await.unwrap();
    assert!(matches!(om::choose_start(&conf, false).await, Ok(om::Start::Member)));

    scm.deny_listing_containers();
    let error = format!("{:#}", om::choose_start(&conf, false).await.map(drop).unwrap_err());
    assert!(error.contains("ozone om --empty") && error.contains("Access denied"), "{error}");
    assert!(matches!(om::choose_start(&conf, true).await, Ok(om::Start::Member)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn group_blacklists_deny_while_ldap_is_down() {
    // It never responds.
    let ldap = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("ldap://{}", ldap.local_addr().unwrap());
    for (list, write, read) in [
        ("ozone.blacklist.users", Status::Ok, Status::Ok),
        ("ozone.read.blacklist.groups", Status::Ok, Status::PermissionDenied),
        ("ozone.blacklist.groups", Status::PermissionDenied, Status::PermissionDenied),
    ] {
        let (directory, scm) = (tempfile::tempdir().unwrap(), FakeScm::start().await);
        let mut conf = conf(directory.path(), &scm);
        for (key, value) in [
            ("hadoop.security.group.mapping", "org.apache.hadoop.security.LdapGroupsMapping"),
            ("hadoop.security.group.mapping.ldap.url", url.as_str()),
            ("hadoop.security.group.mapping.ldap.read.timeout.ms", "20"),
            ("ozone.acl.enabled", "true"),
            ("ozone.test.authorization.enabled", "true"),
            (
                "ozone.acl.authorizer.class",
                "org.apache.hadoop.ozone.security.acl.OzoneNativeAuthorizer",
            ),
            ("ozone.administrators", "root"),
            (list, "banned"),
        ] {
            conf.set(key, value);
        }
        om::init(&conf).await.unwrap();
        let om = Om::start(&conf).await.unwrap();
        let client = Client::new(om.rpc_address());
        assert_eq!(client.send(create_volume("vol")).await.status(), write, "{list}");
        let body = Some(Box::new(InfoVolumeRequest { volume_name: "s3v".into() }));
        let reply =
            client.send(OmRequest { info_volume_request: body, ..kind(Type::InfoVolume) }).await;
        assert_eq!(reply.status(), read, "{list}");
        assert_eq!(reply.message().contains("check the LDAP server"), read != Status::Ok);
        om.shutdown().await.unwrap();
    }
}
