//! Sends every request of the OM to a secure cluster as each kind of caller, and compares the outcome with the table in
//! `docs/deploy/security.md`. A request that the table lacks fails the test.

#![cfg(feature = "daemons")]

use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};

use hadoop_rpc::client::{CallError, ClientSettings, RpcClient};
use hdds_client::security::{ScmSecurityClient, Service};
use om_proto::extended::{self, Extended};
use om_proto::{OmRequest, OmResponse, S3Authentication, Status, Type};
use ozone_client::{OmAddress, OzoneClient};
use ozone_config::Configuration;
use ozone_transport::{Credentials, Dialer, Peers};
use prost::Message;
use s3_identities::Identities;
use s3_signature::SigningKey;

use crate::authorization::{all, rule};
use crate::harness::cluster::Cluster;

const OM: &str = "org.apache.hadoop.ozone.om.protocol.OzoneManagerProtocol";
const ADMIN: &str = "org.apache.hadoop.ozone.om.protocol.OMAdminProtocol";
const MEMBERS: &str = "org.apache.hadoop.ozone.om.protocol.OMInterServiceProtocol";
const METHODS: [(&str, &str); 3] = [
    (OM, "getClusterId getClusterTime getUtcOffset gatewayHeartbeat listGateways"),
    (
        ADMIN,
        "getOMConfiguration decommission compactDB triggerSnapshotDefrag scanBlockReferences getEpoch recordProtections archive acceptClock lowerFeatureLevel",
    ),
    (MEMBERS, "bootstrap archivedIndex"),
];
/// Parts of the messages with which the OM rejects a sender, as opposed to what the request names.
const REJECTIONS: [&str; 10] = [
    "is not authorized for protocol",
    "requires authentication",
    "cannot be sent",
    "are not accepted from clients",
    "Only Ozone admins",
    "Superuser privilege",
    "is disabled",
    "may forward a signature",
    "accepts no S3 signatures",
    "signatures do NOT match",
];
/// The requests that Java Ozone 2.2.2 denies to users, and those that it denies to all clients.
const RESTRICTED_IN_JAVA: &str = "DBUpdates ListOpenFiles Prepare CancelPrepare FinalizeUpgrade TransferLeadership RefetchSecretKey \
    EchoRPC StartQuotaRepair GetQuotaRepairStatus getOMConfiguration decommission compactDB triggerSnapshotDefrag bootstrap PurgeKeys \
    PurgeDirectories DeleteOpenKeys AbortExpiredMultiPartUploads QuotaRepair";
/// The requests in which Java Ozone 2.2.2 does not take a signature for the caller.
const UNSIGNED_IN_JAVA: &str = "GetS3Secret SetS3Secret RevokeS3Secret GetDelegationToken RenewDelegationToken CancelDelegationToken \
    CreateTenant DeleteTenant TenantAssignUserAccessId TenantAssignAdmin TenantRevokeAdmin";
const SIGNATURE: &str = "gateways with a signature";
const REALM_VARIABLE: &str = "OZONIDE_TEST_REALM";
const PRINCIPALS: [&str; 7] =
    ["admin", "alice", "bob", "om/127.0.0.1", "scm/127.0.0.1", "dn/127.0.0.1", "s3g/127.0.0.1"];

/// A secure cluster, and how its users log in.
struct Site {
    cluster: Cluster,
    realm: &'static str,
}

impl Site {
    fn conf_of(&self, principal: &str) -> Configuration {
        let mut conf = self.cluster.conf();
        if self.realm == "KEYS" {
            conf.set(
                hadoop_auth::keys::KEY_FILE,
                self.cluster.data.join("cluster.keys").to_str().unwrap(),
            );
        }
        conf.set(hadoop_auth::LOGIN_PRINCIPAL, format!("{principal}@{}", self.realm));
        conf
    }

    fn address(&self) -> SocketAddr {
        self.cluster.conf().get("ozone.om.address").unwrap().unwrap().parse().unwrap()
    }

    async fn grpc(&self) -> Port {
        let scm =
            ScmSecurityClient::from_conf(&self.conf_of("dn/127.0.0.1"), Service::Datanode).unwrap();
        let credentials = Credentials::default();
        credentials.set_roots(scm.roots().await.unwrap());
        let port = self.cluster.conf().get("ozone.om.grpc.port").unwrap().unwrap();
        let endpoint =
            tonic::transport::Endpoint::from_shared(format!("http://127.0.0.1:{port}")).unwrap();
        Port::Grpc(Dialer::secure(credentials.client(Peers::Anybody).unwrap()).channel(&endpoint))
    }

    fn rpc(&self, principal: &str) -> Port {
        let settings = ClientSettings::read(&self.conf_of(principal)).unwrap();
        Port::Rpc(RpcClient::new(settings, format!("{principal}@{}", self.realm)), self.address())
    }
}

enum Port {
    Rpc(RpcClient, SocketAddr),
    Grpc(ozone_transport::Channel),
}

impl Port {
    async fn call(
        &self,
        protocol: &'static str,
        method: &'static str,
        request: Vec<u8>,
    ) -> Result<bytes::Bytes, String> {
        let Self::Rpc(client, address) = self else { return Err(REJECTIONS[0].to_owned()) };
        match client.call(*address, protocol, method, client.next_call(), request.into()).await {
            Err(CallError::Remote { class, message, .. }) => Err(format!("{class}: {message}")),
            response => Ok(response.unwrap()),
        }
    }

    async fn submit(&self, request: OmRequest) -> Result<(), String> {
        let method = if request.agreed.is_some() { extended::METHOD } else { "submitRequest" };
        let response = match self {
            Self::Grpc(channel) if request.agreed.is_none() => {
                let mut client = tonic::client::Grpc::new(channel.clone());
                client.ready().await.unwrap();
                let path = "/hadoop.ozone.OzoneManagerService/submitRequest".parse().unwrap();
                let response = client.unary(
                    tonic::Request::new(request),
                    path,
                    tonic_prost::ProstCodec::default(),
                );
                response.await.map_err(|status| status.to_string())?.into_inner()
            }
            _ => OmResponse::decode(self.call(OM, method, request.encode_to_vec()).await?).unwrap(),
        };
        if response.status() == Status::Ok { Ok(()) } else { Err(response.message().to_owned()) }
    }
}

/// Every request, without arguments.
fn requests() -> Vec<(&'static str, OmRequest)> {
    let plain = all::<Type>().map(|kind| {
        (kind.as_str_name(), OmRequest { cmd_type: kind.into(), ..OmRequest::default() })
    });
    let all = plain.chain(Extended::all().map(|it| (it.kind().1, it.into_request())));
    all.map(|(name, request)| {
        (name, OmRequest { client_id: "test".to_owned(), version: Some(3), ..request })
    })
    .collect()
}

/// What follows from the text of a link that the administrator has signed `days` ago.
fn link(id: &str, secret: &str, days: i64) -> S3Authentication {
    let time = chrono::Utc::now() - chrono::TimeDelta::days(days);
    let day = time.format("%Y%m%d").to_string();
    let text = format!(
        "AWS4-HMAC-SHA256\n{}\n{day}/here/s3/aws4_request\n{}",
        time.format("%Y%m%dT%H%M%SZ"),
        "0".repeat(64)
    );
    let signature = Some(hex::encode(SigningKey::derive(secret, &day, "here", "s3").sign(&text)));
    S3Authentication {
        s3_action: None,
        access_id: Some(id.to_owned()),
        string_to_sign: Some(text),
        signature,
        proven: None,
    }
}

async fn walk(mut site: Site) {
    site.cluster.expect_errors(&["quota repair failed"]);
    site.cluster.skip_fsck("the administrator's requests leave the cluster in any state");
    let admin = OzoneClient::new(&site.conf_of("admin"), &OmAddress::Configured).unwrap();
    let id = format!("admin@{}", site.realm);
    let secret = admin.get_s3_secret(&id).await.unwrap().secret;
    admin.get_s3_secret("bob").await.unwrap();
    Identities(&admin).set_disabled("bob", true).await.unwrap();
    let (fresh, old) = (link(&id, &secret, 0), link(&id, &secret, 9));
    let proven =
        S3Authentication { access_id: Some(id), proven: Some(true), ..S3Authentication::default() };
    let gateway = "s3g/127.0.0.1";
    let senders = [
        ("nobody", site.grpc().await, None, &[][..]),
        ("the holder of a link", site.grpc().await, Some(fresh.clone()), &[]),
        ("a user with a link", site.rpc("alice"), Some(fresh.clone()), &[]),
        ("a user who poses as a gateway", site.rpc("alice"), Some(proven.clone()), &[]),
        ("a gateway with an old link", site.rpc(gateway), Some(old), &[]),
        ("a gateway with a link", site.rpc(gateway), Some(fresh), &[SIGNATURE]),
        (
            "a gateway for a user",
            site.rpc(gateway),
            Some(proven),
            &["S3 administrators for a user"],
        ),
        ("a disabled user", site.rpc("bob"), None, &[]),
        ("a user", site.rpc("alice"), None, &["all users"]),
        ("a datanode", site.rpc("dn/127.0.0.1"), None, &["all users"]),
        ("a gateway", site.rpc(gateway), None, &["all users"]),
        ("an administrator", site.rpc("admin"), None, &["all users", "administrators"]),
    ];
    let mut wrong = Vec::new();
    for (sender, port, signed, roles) in senders {
        let mut outcomes = Vec::new();
        for (protocol, methods) in METHODS.into_iter().filter(|_| signed.is_none()) {
            for method in methods.split(' ') {
                // Some methods have the rejection in their response.
                let response = port.call(protocol, method, Vec::new()).await;
                outcomes.push((
                    method,
                    response.and_then(|it| Err(String::from_utf8_lossy(&it).into_owned())),
                ));
            }
        }
        // As in Java Ozone, this request fails for everybody before it is looked at.
        for (name, request) in requests().into_iter().filter(|it| it.0 != "CheckVolumeAccess") {
            let request = OmRequest { s3_authentication: signed.clone().map(Box::new), ..request };
            outcomes.push((name, Box::pin(port.submit(request)).await));
        }
        for (name, outcome) in outcomes {
            let allowed = rule("9862", name);
            let is_believed = signed.is_none() || !roles.is_empty();
            let expected = allowed == ["anybody"] && is_believed
                || roles.iter().any(|role| allowed.contains(role));
            let is_rejected =
                outcome.as_ref().is_err_and(|why| REJECTIONS.iter().any(|it| why.contains(it)));
            if is_rejected == expected {
                wrong.push(format!("{name} from {sender}: expected {expected}, got {outcome:?}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

fn common_settings(has_acls: bool) -> Vec<String> {
    let user = ozone_client::user::current();
    vec![
        format!("ozone.administrators=admin,om,scm,{user}"),
        "ozone.s3.administrators=admin,s3g".to_owned(),
        format!("ozone.acl.enabled={has_acls}"),
    ]
}

fn start(builder: crate::harness::cluster::Builder, settings: &[String]) -> Cluster {
    builder.datanodes(1).settings(&settings.iter().map(String::as_str).collect::<Vec<_>>()).start()
}

/// With key files, a daemon does not start without ACLs.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_key_files_every_request_of_the_om_is_allowed_exactly_as_the_manual_says() {
    let cluster = start(Cluster::builder().secure(), &common_settings(true));
    Box::pin(walk(Site { cluster, realm: "KEYS" })).await;
}

/// Runs the calling test again, in a process whose environment names a new Kerberos realm.
fn again_in_a_realm(test: &str) {
    let directory = tempfile::tempdir().unwrap();
    let (root, port) = (
        directory.path().display(),
        std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap(),
    );
    let profile = format!(
        "[libdefaults]\ndefault_realm = TEST\nrdns = false\ndns_canonicalize_hostname = false\nudp_preference_limit = 1\n\
         [kdcdefaults]\nkdc_listen = {port}\nkdc_tcp_listen = {port}\n\
         [realms]\nTEST = {{\nkdc = {port}\ndatabase_name = {root}/principals\nkey_stash_file = {root}/stash\n}}\n"
    );
    let path = directory.path().join("krb5.conf");
    std::fs::write(&path, profile).unwrap();
    let command = |program: &Path, words: &[&str]| {
        let mut command = Command::new(program);
        command
            .args(words)
            .env("KRB5_CONFIG", &path)
            .env("KRB5_KDC_PROFILE", &path)
            .env(REALM_VARIABLE, directory.path());
        command
    };
    let tool = |name: &str, words: &[&str]| {
        let mut command = command(&Path::new("/usr/sbin").join(name), words);
        command.stdout(Stdio::null()).stderr(Stdio::null());
        command
    };
    if tool("kdb5_util", &["create", "-s", "-P", "password"]).status().is_err() {
        return eprintln!("skipped: Kerberos needs the packages krb5-kdc and krb5-admin-server");
    }
    for name in PRINCIPALS {
        for order in [format!("addprinc -randkey {name}"), format!("ktadd -k {root}/keytab {name}")]
        {
            assert!(tool("kadmin.local", &["-q", &order]).status().unwrap().success());
        }
    }
    let mut kdc = tool("krb5kdc", &["-n"]).spawn().unwrap();
    while std::net::TcpStream::connect(port).is_err() && kdc.try_wait().unwrap().is_none() {
        std::thread::sleep(std::time::Duration::from_millis(20));
    }
    let output =
        command(&std::env::current_exe().unwrap(), &["--exact", &format!("callers::{test}")])
            .output()
            .unwrap();
    kdc.kill().and_then(|()| kdc.wait()).unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(text.contains("ok. 1 passed"), "{text}");
}

async fn walk_with_kerberos(test: &str, has_acls: bool) {
    let Ok(root) = std::env::var(REALM_VARIABLE) else { return again_in_a_realm(test) };
    let mut settings = common_settings(has_acls);
    let switches = [
        "ozone.security.enabled",
        "hdds.grpc.tls.enabled",
        "hdds.block.token.enabled",
        "hdds.container.token.enabled",
    ];
    settings.extend(switches.map(|key| format!("{key}=true")));
    settings.push("hadoop.security.authentication=kerberos".to_owned());
    settings.push(format!("{}=admin@TEST", hadoop_auth::LOGIN_PRINCIPAL));
    settings.push(format!("{}={root}/keytab", hadoop_auth::LOGIN_KEYTAB));
    for (name, prefix) in
        [("om", "ozone.om"), ("scm", "hdds.scm"), ("dn", "hdds.datanode"), ("s3g", "ozone.s3g")]
    {
        settings.push(format!("{prefix}.kerberos.principal={name}/127.0.0.1@TEST"));
        settings.push(format!("{prefix}.kerberos.keytab.file={root}/keytab"));
    }
    Box::pin(walk(Site { cluster: start(Cluster::builder(), &settings), realm: "TEST" })).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_kerberos_and_acls_the_same_holds() {
    Box::pin(walk_with_kerberos("with_kerberos_and_acls_the_same_holds", true)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_kerberos_and_without_acls_the_same_holds() {
    Box::pin(walk_with_kerberos("with_kerberos_and_without_acls_the_same_holds", false)).await;
}

#[test]
fn the_table_admits_nobody_whom_java_ozone_denies() {
    for name in RESTRICTED_IN_JAVA.split_whitespace() {
        assert!(
            matches!(rule("9862", name)[..], ["administrators" | "OM" | "no client"]),
            "{name}"
        );
    }
    for name in UNSIGNED_IN_JAVA.split_whitespace() {
        assert!(!rule("9862", name).contains(&SIGNATURE), "{name}");
    }
}
