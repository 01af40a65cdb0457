//! An OM fails closed when a service that it depends on gives no result.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_om_does_not_start_if_scm_cannot_report_whether_data_exist() {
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_group_lookup_delays_only_its_caller_and_overrides_need_none() {
    let ldap = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("ldap://{}", ldap.local_addr().unwrap());
    let (directory, scm) = (tempfile::tempdir().unwrap(), FakeScm::start().await);
    let mut conf = conf(directory.path(), &scm);
    let own = nix::unistd::User::from_uid(nix::unistd::geteuid()).unwrap().unwrap().name;
    let overrides = format!("{own}=;root=staff;mallory=banned");
    for (key, value) in [
        ("hadoop.security.group.mapping", "org.apache.hadoop.security.LdapGroupsMapping"),
        ("hadoop.security.group.mapping.ldap.url", &url),
        ("hadoop.security.group.mapping.ldap.num.attempts", "1"),
        ("hadoop.user.group.static.mapping.overrides", &overrides),
        ("ozone.acl.enabled", "true"),
        ("ozone.test.authorization.enabled", "true"),
        ("ozone.acl.authorizer.class", "OzoneNativeAuthorizer"),
        ("ozone.administrators", "*"),
        ("ozone.blacklist.groups", "banned"),
    ] {
        conf.set(key, value);
    }
    om::init(&conf).await.unwrap();
    let om = Om::start(&conf).await.unwrap();
    let address = om.rpc_address();
    let read = move |user: &'static str| async move {
        let rpc = RpcClient::new(ClientSettings::default(), user);
        let body = Some(Box::new(InfoVolumeRequest { volume_name: "s3v".into() }));
        let request = OmRequest { info_volume_request: body, ..kind(Type::InfoVolume) };
        Client { rpc, ..Client::new(address) }.send(request).await.status()
    };
    assert_eq!(read("mallory").await, Status::PermissionDenied);

    let slow = ["alice", "bob"].map(|user| tokio::spawn(read(user)));
    let lookups = (ldap.accept().await.unwrap(), ldap.accept().await.unwrap());
    assert_eq!(read("root").await, Status::Ok);
    assert!(slow.iter().all(|call| !call.is_finished()));
    drop(lookups);
    for call in slow {
        assert_eq!(call.await.unwrap(), Status::PermissionDenied);
    }
    om.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_om_without_authentication_does_not_ignore_a_service_acl() {
    let (directory, scm) = (tempfile::tempdir().unwrap(), FakeScm::start().await);
    let mut conf = conf(directory.path(), &scm);
    conf.set("hadoop.security.authorization", "true");
    om::init(&conf).await.unwrap();
    Om::start(&conf).await.unwrap().shutdown().await.unwrap();
    conf.set("security.service.authorization.default.acl.blocked", "mallory");
    let error = format!("{:#}", Om::start(&conf).await.map(drop).unwrap_err());
    assert!(error.contains("a service ACL restricts access"), "{error}");
}
