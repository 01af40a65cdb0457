//! The pages as a client sees them.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use http::{Request, Response, StatusCode};
use http_body_util::BodyExt;
use ozone_config::Configuration;
use ozone_db::digest::Digests;
use serde_json::{Value, json};
use tower::ServiceExt;

use crate::digests::{self, Comparison, Other, OzonideMembers};
use crate::suspension::Suspension;
use crate::{
    Bean, Daemon, HttpKeys, HttpServer, HttpSettings, PageClient, Ports, cluster, health, rivals,
};

/// Those of an Ozone Manager, without guard.
pub fn keys() -> HttpKeys {
    HttpKeys {
        address: "ozone.om.http-address".to_owned(),
        bind_host: "ozone.om.http-bind-host".to_owned(),
        https_address: "ozone.om.https-address".to_owned(),
        https_bind_host: "ozone.om.https-bind-host".to_owned(),
        enabled: "ozone.om.http.enabled",
        port: 0,
        auth: None,
    }
}

fn settings(conf: &Configuration) -> HttpSettings {
    HttpSettings::read(conf, &keys()).unwrap()
}

fn router(set: &[(&str, &str)]) -> Router {
    let (daemon, settings) = daemon(set);
    daemon.router(&settings, crate::Pages::default())
}

fn daemon(set: &[(&str, &str)]) -> (Daemon, HttpSettings) {
    let mut conf = Configuration::default();
    for (key, value) in set {
        conf.set(*key, *value);
    }
    let registry = crate::registry("OzoneManager", "h");
    registry.register(|records| {
        records.record("OMMetrics").counter("NumKeys", 3);
    });
    let settings = settings(&conf);
    let bean = Bean {
        name: "Hadoop:service=OzoneManager,name=OzoneManagerInfo,component=ServerRuntime"
            .to_owned(),
        modeler: "x",
        attributes: [("RpcPort".to_owned(), json!("9862"))].into_iter().collect(),
    };
    let beans = Arc::new(move || vec![bean.clone()]);
    let readiness = crate::health::probe(|| Err("no leader".to_owned()).into());
    (Daemon { title: "Ozone Manager", conf: Arc::new(conf), registry, beans, readiness }, settings)
}

async fn ask(
    router: &Router,
    method: &str,
    uri: &str,
    headers: &[(&str, &str)],
) -> Response<String> {
    let mut request = Request::builder().method(method).uri(uri);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let answer = router.clone().oneshot(request.body(Body::empty()).unwrap()).await.unwrap();
    let (parts, body) = answer.into_parts();
    let bytes = body.collect().await.unwrap().to_bytes();
    Response::from_parts(parts, String::from_utf8(bytes.to_vec()).unwrap())
}

async fn get(router: &Router, uri: &str) -> Response<String> {
    ask(router, "GET", uri, &[]).await
}

#[tokio::test]
async fn every_page_carries_the_headers_of_java_ozone() {
    let router = router(&[]);
    for uri in ["/", "/conf", "/jmx", "/prom", "/logLevel", "/stacks", "/nope"] {
        let answer = get(&router, uri).await;
        let expected = if uri == "/nope" { StatusCode::NOT_FOUND } else { StatusCode::OK };
        assert_eq!(answer.status(), expected, "{uri}");
        assert_eq!(answer.headers()["x-content-type-options"], "nosniff", "{uri}");
        assert_eq!(answer.headers()["x-frame-options"], "SAMEORIGIN", "{uri}");
        assert_eq!(answer.headers()["cache-control"], "no-cache", "{uri}");
    }
}

#[tokio::test]
async fn other_methods_are_rejected_and_options_are_reported() {
    let router = router(&[]);
    let rejected = ask(&router, "POST", "/prom", &[]).await;
    assert_eq!(rejected.status(), StatusCode::METHOD_NOT_ALLOWED);
    assert!(rejected.headers().contains_key("allow"));
    // Hadoop's tools begin so.
    let options = ask(&router, "OPTIONS", "/logLevel?log=om&user.name=me", &[]).await;
    assert_eq!(options.status(), StatusCode::OK);
}

#[tokio::test]
async fn settings_are_reported_without_secrets() {
    let router = router(&[
        ("ozone.om.address", "h:1<2"),
        ("ssl.server.keystore.password", "hush"),
        ("fs.loop", "${fs.loop}"),
    ]);
    let all = get(&router, "/conf").await.into_body();
    assert!(all.contains("<name>ozone.om.address</name><value>h:1&lt;2</value>"));
    assert!(
        all.contains("<name>ssl.server.keystore.password</name><value>&lt;redacted&gt;</value>")
    );
    assert!(!all.contains("hush"));
    let json_headers = [("accept", "application/json")];
    let one = ask(&router, "GET", "/conf?name=ozone.om.address", &json_headers).await;
    let one: Value = serde_json::from_str(one.body()).unwrap();
    assert_eq!(one["property"]["value"], "h:1<2");
    assert_eq!(get(&router, "/conf?name=no.such.key").await.status(), StatusCode::NOT_FOUND);
    assert_eq!(get(&router, "/conf?cmd=nope").await.status(), StatusCode::NOT_FOUND);
    let tags = get(&router, "/conf?cmd=getPropertyByTag&tags=OM,SCM").await;
    let tags: Value = serde_json::from_str(tags.body()).unwrap();
    assert_eq!(tags["OM"]["ozone.om.address"]["value"], "h:1<2");
    assert!(tags["SCM"].as_object().unwrap().len() > 20);
}

#[tokio::test]
async fn beans_are_found_by_pattern_and_by_attribute() {
    let router = router(&[]);
    let beans = |answer: Response<String>| -> Vec<Value> {
        let value: Value = serde_json::from_str(answer.body()).unwrap();
        value["beans"].as_array().unwrap().clone()
    };
    let found = beans(get(&router, "/jmx?qry=Hadoop:service=*,name=OM*").await);
    assert_eq!(found.len(), 1);
    assert_eq!(
        (&found[0]["name"], &found[0]["NumKeys"]),
        (&json!("Hadoop:service=OzoneManager,name=OMMetrics"), &json!(3))
    );
    assert!(beans(get(&router, "/jmx?qry=No:x=y").await).is_empty());
    let one = "/jmx?get=Hadoop:service=OzoneManager,name=OzoneManagerInfo,component=ServerRuntime::RpcPort";
    assert_eq!(beans(get(&router, one).await)[0]["RpcPort"], "9862");
    for wrong in ["/jmx?qry=x", "/jmx?get=x", "/jmx?get=%ff%zz&&="] {
        assert!(get(&router, wrong).await.body().contains("ERROR"), "{wrong}");
    }
}

#[tokio::test]
async fn metrics_want_their_token_when_one_is_set() {
    let open = get(&router(&[]), "/prom").await;
    assert_eq!(open.headers()["content-type"], "text/plain;charset=utf-8");
    assert!(open.body().contains("om_metrics_num_keys{hostname=\"h\"} 3\n"));
    let closed = router(&[("hdds.prometheus.endpoint.token", "t0k")]);
    assert_eq!(get(&closed, "/prom").await.status(), StatusCode::FORBIDDEN);
    for (token, expected) in [("Bearer t0x", 403), ("Bearer t0k", 200), ("t0k", 403)] {
        let answer = ask(&closed, "GET", "/prom", &[("authorization", token)]).await;
        assert_eq!(answer.status(), expected, "{token}");
    }
    let off = router(&[("hdds.prometheus.endpoint.enabled", "false")]);
    assert_eq!(get(&off, "/prom").await.status(), StatusCode::NOT_FOUND);
}

#[tokio::test]
async fn log_levels_are_reported_in_marked_lines_and_markup_is_escaped() {
    let router = router(&[]);
    let page = get(&router, "/logLevel?log=%3Cscript%3E&level=%ff").await.into_body();
    assert!(page.contains("<!-- OUTPUT -->Submitted Class Name: <b>&lt;script&gt;</b><br />\n"));
    assert!(page.contains("<!-- OUTPUT -->Bad Level : <b>\u{fffd}</b><br />\n"));
    let page = get(&router, "/logLevel?log=org.apache.hadoop.ozone.om").await.into_body();
    assert!(page.contains("<!-- OUTPUT -->Log Targets: <b>om om_core</b><br />\n"), "{page}");
    assert!(page.contains("<!-- OUTPUT -->Effective Level: <b>"));
}

/// The sums of a member whose only row has this value.
fn digests_of(value: &[u8]) -> Digests {
    let mut digests = Digests::default();
    digests.begin(7);
    digests.add("keyTable", b"key", Some(value));
    digests
}

#[tokio::test]
async fn only_a_member_with_other_rows_than_the_majority_has_diverged() {
    let mut others = Vec::new();
    let mut servers = Vec::new();
    for name in ["om1", "om2"] {
        let (daemon, settings) = daemon(&[("ozone.om.http-address", "127.0.0.1:0")]);
        let ports = Ports::open(&settings).await.unwrap();
        let port = ports.plain_address().unwrap().port();
        others.push(Other { name: name.to_owned(), address: format!("127.0.0.1:{port}") });
        let page = digests::page(|| digests_of(b"right"));
        servers.push(HttpServer::serve(ports, &settings, daemon, page));
    }
    let conf = Configuration::default();
    let mut comparison = Comparison::new(
        PageClient::read(&conf, None).unwrap(),
        others,
        OzonideMembers::default(),
        Suspension::read(&conf).unwrap(),
    );
    assert_eq!(comparison.compare(|| digests_of(b"right")).await, None);
    let reason = comparison.compare(|| digests_of(b"wrong")).await.unwrap();
    assert!(reason.contains("keyTable differ from those of om1"), "{reason}");
    assert!(reason.contains("between 0 and 7"), "{reason}");
    // Nobody can tell who is wrong while one is away.
    servers.remove(0).shutdown().await;
    assert_eq!(comparison.compare(|| digests_of(b"wrong")).await, None);
}

#[tokio::test(start_paused = true)]
async fn a_rebuilt_member_compares_no_rows_until_it_has_peers() {
    for (members, compares) in [(1, false), (2, true)] {
        let (conf, has_compared) = (Configuration::default(), std::cell::Cell::new(false));
        let (client, suspension) =
            (PageClient::read(&conf, None).unwrap(), Suspension::read(&conf).unwrap());
        let comparison = Comparison::new(client, Vec::new(), OzonideMembers::default(), suspension);
        let own = || {
            has_compared.set(true);
            digests_of(b"rebuilt")
        };
        let leader = || Some(crate::rivals::Leader::new("scm", (9_000, members)));
        let running = comparison.until_diverged(own, leader);
        assert!(tokio::time::timeout(Duration::from_mins(1), running).await.is_err());
        assert_eq!(has_compared.get(), compares);
    }
}

#[tokio::test]
async fn a_member_that_the_majority_contradicts_serves_nothing_from_then_on() {
    let (mut others, mut servers) = (Vec::new(), Vec::new());
    for name in ["om2", "om3"] {
        let (daemon, settings) = daemon(&[("ozone.om.http-address", "127.0.0.1:0")]);
        let ports = Ports::open(&settings).await.unwrap();
        let address = ports.plain_address().unwrap().to_string();
        others.push(Other { name: name.to_owned(), address });
        let page = digests::page(|| digests_of(b"right"));
        servers.push(HttpServer::serve(ports, &settings, daemon, page));
    }
    let conf = Configuration::default();
    let (client, suspension) =
        (PageClient::read(&conf, None).unwrap(), Suspension::read(&conf).unwrap());
    let mut comparison =
        Comparison::new(client, others, OzonideMembers::default(), suspension.clone());
    assert!(comparison.compare(|| digests_of(b"wrong")).await.is_some());
    assert_eq!(suspension.condition(), Some(health::Condition::Diverged));
}

#[tokio::test]
async fn a_member_counts_as_ours_until_another_program_answers_in_its_place() {
    let (client, ours) =
        (PageClient::read(&Configuration::default(), None).unwrap(), OzonideMembers::default());
    for (page, is_ours) in
        [(digests::page(|| digests_of(b"right")), true), (crate::Pages::default(), false)]
    {
        let (daemon, settings) = daemon(&[("ozone.om.http-address", "127.0.0.1:0")]);
        let ports = Ports::open(&settings).await.unwrap();
        let address = ports.plain_address().unwrap().to_string();
        let other = Other { name: "om1".to_owned(), address };
        let server = HttpServer::serve(ports, &settings, daemon, page);
        assert_eq!(digests::silent(&client, vec![other.clone()], &ours).await.is_empty(), is_ours);
        assert_eq!(ours.has(&other), is_ours);
        server.shutdown().await;
        assert_eq!(digests::silent(&client, vec![other.clone()], &ours).await, ["om1"]);
        assert_eq!(ours.has(&other), is_ours, "that it is down says nothing");
    }
}

#[tokio::test]
async fn a_difference_suspends_only_if_the_third_member_is_known_to_differ_too() {
    let other_release = || {
        let text = digests_of(b"third").to_text().replace("\"program\":0", "\"program\":1");
        serde_json::from_str(&text).unwrap()
    };
    for (third, page, serves) in [
        ("agrees", digests::page(|| digests_of(b"own")), true),
        ("runs Java Ozone", crate::Pages::default(), true),
        ("runs another release", digests::page(other_release), true),
        ("differs from both", digests::page(|| digests_of(b"third")), false),
    ] {
        let (mut others, mut servers) = (Vec::new(), Vec::new());
        for (name, page) in [("om2", digests::page(|| digests_of(b"second"))), ("om3", page)] {
            let (daemon, settings) = daemon(&[("ozone.om.http-address", "127.0.0.1:0")]);
            let ports = Ports::open(&settings).await.unwrap();
            let address = format!("127.0.0.1:{}", ports.plain_address().unwrap().port());
            others.push(Other { name: name.to_owned(), address });
            servers.push(HttpServer::serve(ports, &settings, daemon, page));
        }
        let conf = Configuration::default();
        let (client, suspension) =
            (PageClient::read(&conf, None).unwrap(), Suspension::read(&conf).unwrap());
        let mut comparison =
            Comparison::new(client, others, OzonideMembers::default(), suspension.clone());
        for _ in 0..4 {
            assert_eq!(comparison.compare(|| digests_of(b"own")).await, None);
        }
        assert_eq!(suspension.check().is_ok(), serves, "the third member {third}");
    }
}

#[tokio::test]
async fn a_rival_suspends_a_leader_until_it_is_restarted() {
    let alone = || Some(rivals::Leader::new("om", (5, 1)));
    for (own, other, page, is_suspended) in [
        (alone(), "leads", rivals::page(alone), true),
        (None, "leads", rivals::page(alone), false),
        (alone(), "does not lead", rivals::page(|| None), false),
        (alone(), "runs Java Ozone", crate::Pages::default(), false),
        (alone(), "is of another cluster", cluster::only_for("CID-2", rivals::page(alone)), false),
    ] {
        let (daemon, settings) = daemon(&[("ozone.om.http-address", "127.0.0.1:0")]);
        let ports = Ports::open(&settings).await.unwrap();
        let address = format!("127.0.0.1:{}", ports.plain_address().unwrap().port());
        let _server = HttpServer::serve(ports, &settings, daemon, page);
        let conf = Configuration::default();
        let client = PageClient::read(&conf, None).unwrap().of_cluster("CID-1");
        let (suspension, others) =
            (Suspension::read(&conf).unwrap(), [Other { name: "om2".to_owned(), address }]);
        // The second question follows the responses.
        let (asked, second_round) = (std::cell::Cell::new(0), tokio::sync::Notify::new());
        let leader = || {
            if asked.replace(asked.get() + 1) == 1 {
                second_round.notify_one();
            }
            own.clone()
        };
        tokio::select! {
            biased;
            () = rivals::watch(&client, &others, leader, &suspension) => {}
            () = second_round.notified() => {}
        }
        (0..5).for_each(|_| suspension.update(&[], true));
        let expected = is_suspended.then_some(health::Condition::Rival);
        assert_eq!(suspension.condition(), expected, "the other member {other}");
    }
}

#[tokio::test]
async fn without_spnego_a_secure_cluster_gives_checkpoints_only_to_the_machines_of_its_servers() {
    for (is_secure, client, status) in
        [("true", "192.0.2.1", 200), ("true", "192.0.2.2", 403), ("false", "192.0.2.2", 200)]
    {
        let mut conf = Configuration::default();
        conf.set("ozone.security.enabled", is_secure);
        let callers = crate::Callers::Administrators;
        let page =
            crate::Pages::one("/dbCheckpoint", callers, axum::routing::get(async || "secrets"));
        let guarded = settings(&conf).only_from(|| vec!["192.0.2.1".to_owned()], page);
        let from_client = guarded
            .unchecked(callers)
            .layer(axum::Extension(crate::Remote(client.parse().unwrap())));
        assert_eq!(get(&from_client, "/dbCheckpoint").await.status(), status, "{client}");
    }
}
