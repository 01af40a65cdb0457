//! A server that wants a proof, and clients who have one or not. Tickets are in `golden/kerberos`.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use hadoop_auth::{Acceptor, Login, NameRules, Protection};
use hadoop_rpc::client::{CallError, ClientSettings, RpcClient};
use hadoop_rpc::proxy_user::ProxyUsers;
use hadoop_rpc::sasl::Token;
use hadoop_rpc::sasl::{
    ClientSecurity, InvalidToken, Policy, Rule, ServerSecurity, TokenOwner, TokenPasswords,
};
use hadoop_rpc::server::*;
use ozone_config::Configuration;

const OM: &str = "org.apache.hadoop.ozone.om.protocol.OzoneManagerProtocol";
/// A second protocol on the port, for somebody else.
const KEYS: &str = "org.apache.hadoop.ozone.om.Keys";
const FOR_ALL: Rule =
    Rule { protocol: OM, list: "ozone.om.security.client.protocol.acl", caller: None };
const RULE: Rule = Rule {
    protocol: KEYS,
    list: "ozone.keys.protocol.acl",
    caller: Some("ozone.om.kerberos.principal"),
};
const SERVICE: &str = "om/127.0.0.1@OZONE.TEST";

struct Who;

#[async_trait]
impl Protocol for Who {
    fn methods(&self) -> &'static [&'static str] {
        &["who", "echo"]
    }

    async fn call(
        &self,
        context: CallContext,
        method: &str,
        request: Bytes,
    ) -> Result<Bytes, RpcError> {
        let CallContext { user, principal, real_user, proof, .. } = context;
        let who = format!("{user} {principal} {real_user:?} {proof:?}");
        Ok(if method == "who" { who.into() } else { request })
    }
}

/// One token: its identifier is `t`.
struct Tokens;

impl TokenPasswords for Tokens {
    fn check_ready(&self, identifier: &[u8]) -> Result<(), (&'static str, String)> {
        if identifier == b"early" { Err(("a.NotReady", "try again".to_owned())) } else { Ok(()) }
    }

    fn find(&self, identifier: &[u8]) -> Result<TokenOwner, InvalidToken> {
        if identifier != b"t" {
            return Err(InvalidToken("token (t) can't be found in cache".to_owned()));
        }
        let user = "alice@OZONE.TEST".to_owned();
        Ok(TokenOwner { password: b"secret".to_vec(), user, real_user: None })
    }
}

fn golden(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../golden/kerberos").join(name)
}

fn conf(protection: &str) -> Configuration {
    let mut conf = Configuration::default();
    for (key, value) in [
        ("hadoop.security.authentication", "kerberos"),
        ("hadoop.rpc.protection", protection),
        ("ozone.om.kerberos.principal", "om/_HOST@OZONE.TEST"),
        ("hadoop.proxyuser.alice.users", "bob"),
        ("hadoop.proxyuser.alice.hosts", "*"),
    ] {
        conf.set(key, value);
    }
    conf
}

async fn serve(protection: &str) -> RpcServer {
    serve_with(conf(protection)).await
}

async fn serve_with(conf: Configuration) -> RpcServer {
    let security = ServerSecurity {
        acceptor: Some(Arc::new(Acceptor::open(SERVICE, &golden("om.keytab")).unwrap())),
        keys: None,
        protections: Protection::read(&conf).unwrap(),
        names: Arc::new(NameRules::in_realm(&conf, Some("OZONE.TEST".into())).unwrap()),
        tokens: Some(Arc::new(Tokens)),
        policy: Policy::read(&conf, &[FOR_ALL, RULE]).unwrap(),
    };
    let settings = ServerSettings {
        security: Some(Arc::new(security)),
        proxy_users: Some(Arc::new(ProxyUsers::from_conf(&conf).unwrap())),
        ..ServerSettings::default()
    };
    let protocols: Vec<(&'static str, Arc<dyn Protocol>)> =
        vec![(OM, Arc::new(Who)), (KEYS, Arc::new(Who))];
    RpcServer::start("127.0.0.1:0".parse().unwrap(), settings, protocols).await.unwrap()
}

fn security(protection: &str) -> ClientSecurity {
    let security = ClientSecurity::read(&conf(protection)).unwrap().unwrap();
    security.with_login(Login::from_cache_file(&golden("alice.ccache")))
}

fn settings(security: Option<ClientSecurity>) -> ClientSettings {
    ClientSettings { security, ..ClientSettings::default() }
}

async fn who(client: &RpcClient, address: SocketAddr) -> Result<String, CallError> {
    let answer = client.call(address, OM, "who", client.next_call(), Bytes::new()).await?;
    Ok(String::from_utf8(answer.to_vec()).unwrap())
}

/// Class and message of a refusal.
fn rejected(answer: Result<String, CallError>) -> String {
    match answer {
        Err(CallError::Remote { class, message, fatal: true }) => {
            format!("{}: {message}", class.rsplit('.').next().unwrap())
        }
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_ticket_says_who_calls_with_every_protection() {
    for protection in ["authentication", "integrity", "privacy", "privacy,authentication"] {
        let server = serve(protection).await;
        let client = RpcClient::new(settings(Some(security(protection))), "root");
        let found = who(&client, server.address()).await.unwrap();
        assert_eq!(found, "alice alice@OZONE.TEST None Kerberos", "{protection}");
        let long = Bytes::from((0..3_000_000_u32).map(|n| n as u8).collect::<Vec<_>>());
        let calls = (0..4)
            .map(|_| client.call(server.address(), OM, "echo", client.next_call(), long.clone()));
        for answer in futures_util::future::join_all(calls).await {
            assert!(answer.unwrap() == long, "{protection}");
        }
    }
}

#[tokio::test]
async fn a_token_that_the_server_cannot_judge_yet_is_not_called_invalid() {
    let server = serve("authentication").await;
    let token = Token { identifier: b"early".into(), ..Token::default() };
    let security = security("authentication").with_token(token);
    let client = RpcClient::new(settings(Some(security)), "root");
    assert_eq!(rejected(who(&client, server.address()).await), "NotReady: try again");
}

#[tokio::test]
async fn a_token_does_as_well_and_a_wrong_one_does_not() {
    for protection in ["authentication", "integrity", "privacy"] {
        let server = serve(protection).await;
        let with = |identifier: &[u8], password: &[u8]| {
            let token = Token {
                identifier: identifier.into(),
                password: password.into(),
                ..Token::default()
            };
            RpcClient::new(settings(Some(security(protection).with_token(token))), "root")
        };
        let found = who(&with(b"t", b"secret"), server.address()).await.unwrap();
        assert_eq!(found, "alice alice@OZONE.TEST None Token", "{protection}");
        assert_eq!(
            rejected(who(&with(b"t", b"guess"), server.address()).await),
            "SaslException: DIGEST-MD5: digest response format violation. Mismatched response."
        );
        assert_eq!(
            rejected(who(&with(b"u", b"secret"), server.address()).await),
            "SecretManager$InvalidToken: token (t) can't be found in cache"
        );
    }
}

#[tokio::test]
async fn an_unauthenticated_client_gets_the_required_methods() {
    let server = serve("authentication").await;
    let client = RpcClient::new(settings(None), "alice");
    assert_eq!(
        rejected(who(&client, server.address()).await),
        "AccessControlException: SIMPLE authentication is not enabled.  Available:[TOKEN, KERBEROS]"
    );
    let without_ticket =
        security("authentication").with_login(Login::from_cache_file(&golden("nothing")));
    let client = RpcClient::new(settings(Some(without_ticket)), "alice");
    let text = rejected(who(&client, server.address()).await);
    assert!(text.contains("no Kerberos ticket") && text.contains("run kinit"), "{text}");
    // A client that wants more than the server has.
    let client = RpcClient::new(settings(Some(security("privacy"))), "alice");
    let text = rejected(who(&client, server.address()).await);
    assert!(text.contains("hadoop.rpc.protection"), "{text}");
}

#[tokio::test]
async fn who_may_speaks_for_others() {
    let server = serve("integrity").await;
    let client = RpcClient::proxy(settings(Some(security("integrity"))), "bob", "alice");
    let found = who(&client, server.address()).await.unwrap();
    assert_eq!(found, "bob bob Some(\"alice\") Kerberos");
    let client = RpcClient::proxy(settings(Some(security("integrity"))), "carol", "alice");
    assert_eq!(
        rejected(who(&client, server.address()).await),
        "AuthorizationException: User: alice@OZONE.TEST is not allowed to impersonate carol"
    );
}

#[tokio::test]
async fn a_call_within_the_process_gets_the_verdict_of_one_over_a_connection() {
    let server = serve("integrity").await;
    let logged_in = || settings(Some(security("integrity")));
    let clients = [
        RpcClient::new(logged_in(), "mallory"),
        RpcClient::proxy(logged_in(), "bob", "alice"),
        RpcClient::proxy(logged_in(), "carol", "alice"),
    ];
    for client in &clients {
        for protocol in [OM, KEYS] {
            let (id, local) = (client.next_call(), server.local());
            let remote = client.call(server.address(), protocol, "who", id, Bytes::new()).await;
            let local = client.call_local(&local, protocol, "who", id, Bytes::new()).await;
            assert_eq!(format!("{local:?}"), format!("{remote:?}"));
        }
    }
    let (anonymous, local) = (RpcClient::new(settings(None), "alice"), server.local());
    let answer = anonymous.call_local(&local, OM, "who", anonymous.next_call(), Bytes::new()).await;
    assert!(rejected(answer.map(|_| String::new())).starts_with("AccessControlException"));
}

#[tokio::test]
async fn a_proxy_user_rule_applies_to_the_name_that_the_mapping_rules_give() {
    let mut conf = conf("integrity");
    conf.set("hadoop.security.auth_to_local", "RULE:[1:$1@$0](bob@PARTNER)s/.*/admin/ DEFAULT");
    let server = serve_with(conf).await;
    let client = RpcClient::proxy(settings(Some(security("integrity"))), "bob@PARTNER", "alice");
    let text = rejected(who(&client, server.address()).await);
    assert!(text.ends_with("is not allowed to impersonate bob@PARTNER"), "{text}");
}

#[tokio::test]
async fn a_slow_group_lookup_delays_only_its_own_connection() {
    // The first user needs groups for the proxy user rule, and the second for the service ACL.
    for (user, reason) in [("carol", "to impersonate carol"), ("bob", "denied by configured ACL")] {
        let ldap = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("ldap://{}", ldap.local_addr().unwrap());
        let mut conf = conf("integrity");
        for (key, value) in [
            ("hadoop.security.group.mapping", "org.apache.hadoop.security.LdapGroupsMapping"),
            ("hadoop.security.group.mapping.ldap.url", &url),
            ("hadoop.security.group.mapping.ldap.num.attempts", "1"),
            ("hadoop.user.group.static.mapping.overrides", "dave=staff"),
            ("hadoop.proxyuser.alice.groups", "staff"),
            ("hadoop.security.authorization", "true"),
            ("security.service.authorization.default.acl", "nobody staff"),
        ] {
            conf.set(key, value);
        }
        let server = serve_with(conf).await;
        let address = server.address();
        let call = move |user: &'static str| async move {
            who(&RpcClient::proxy(settings(Some(security("integrity"))), user, "alice"), address)
                .await
        };
        let slow = tokio::spawn(call(user));
        let lookup = ldap.accept().await.unwrap();
        assert!(call("dave").await.unwrap().starts_with("dave"));
        assert!(!slow.is_finished(), "{user}");
        drop(lookup);
        let text = rejected(slow.await.unwrap());
        assert!(text.ends_with(reason), "{text}");
    }
}

#[tokio::test]
async fn a_protocol_for_another_principal_is_denied_whatever_the_connection_began_with() {
    let server = serve("authentication").await;
    let client = RpcClient::new(settings(Some(security("authentication"))), "alice");
    assert!(who(&client, server.address()).await.is_ok());
    let id = client.next_call();
    let keys = client.call(server.address(), KEYS, "who", id, Bytes::new()).await;
    let text = rejected(keys.map(|answer| format!("{answer:?}")));
    assert!(text.contains("is only accessible by om/_HOST@OZONE.TEST"), "{text}");
}

#[tokio::test]
async fn a_server_that_the_settings_do_not_name_gets_no_ticket() {
    let server = serve("authentication").await;
    let mut conf = conf("authentication");
    conf.set("ozone.om.kerberos.principal.pattern", "other/*");
    let security = ClientSecurity::read(&conf).unwrap().unwrap();
    let security = security.with_login(Login::from_cache_file(&golden("alice.ccache")));
    let client = RpcClient::new(settings(Some(security)), "alice");
    let text = rejected(who(&client, server.address()).await);
    assert!(
        text.contains("Server has invalid Kerberos principal: om/127.0.0.1@OZONE.TEST"),
        "{text}"
    );
}

#[tokio::test]
async fn a_client_that_must_be_sure_does_not_speak_to_an_open_server() {
    let protocols: Vec<(&'static str, Arc<dyn Protocol>)> = vec![(OM, Arc::new(Who))];
    let address = "127.0.0.1:0".parse().unwrap();
    let server = RpcServer::start(address, ServerSettings::default(), protocols).await.unwrap();
    let client = RpcClient::new(settings(Some(security("authentication"))), "alice");
    let text = rejected(who(&client, server.address()).await);
    assert!(text.contains("only allow secure connections"), "{text}");
    let mut conf = conf("authentication");
    conf.set("ipc.client.fallback-to-simple-auth-allowed", "true");
    let client = RpcClient::new(settings(ClientSecurity::read(&conf).unwrap()), "alice");
    assert_eq!(who(&client, server.address()).await.unwrap(), "alice alice None Claimed");
}
