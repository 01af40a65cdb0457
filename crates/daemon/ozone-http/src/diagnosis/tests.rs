use axum::body::Body;
use http::Request;
use http_body_util::BodyExt;
use tower::ServiceExt;

use super::monitor::{CHECK_INTERVAL_MIN, History};
use super::*;

async fn findings(router: &crate::Pages) -> Vec<Finding> {
    let request = Request::get(PATH).body(Body::empty()).unwrap();
    let body = router
        .unchecked(crate::Callers::Users)
        .oneshot(request)
        .await
        .unwrap()
        .into_body()
        .collect()
        .await;
    let all = serde_json::from_slice::<Diagnosis>(&body.unwrap().to_bytes()).unwrap().findings;
    // The disk of the machine that runs the tests may really be slow.
    all.into_iter().filter(|it| it.kind != Kind::DiskSlow).collect()
}

#[tokio::test(start_paused = true)]
async fn a_finding_is_dated_although_no_request_saw_it_begin() {
    let router = routes(|| async { Observation::new(&Err(String::new()).into(), Vec::new()) });
    tokio::time::sleep(Duration::from_secs(62)).await;
    let expected = Finding::new(Kind::NotReady, "").lasting(Duration::from_secs(57));
    assert_eq!(findings(&router).await, [expected]);
}

#[tokio::test(start_paused = true)]
async fn a_finding_that_returns_is_dated_again() {
    let mut history = History::default();
    let silent = Finding::new(Kind::Unreachable, "om2").lasting(Duration::from_secs(2));
    history.record(vec![silent.clone()], 0);
    tokio::time::advance(Duration::from_secs(10)).await;
    let twice = history.record(vec![silent.clone(); 2], 10);
    assert_eq!(twice.findings, [silent.clone().lasting(Duration::from_secs(12))]);
    history.record(Vec::new(), 10);
    assert_eq!(history.record(vec![silent.clone()], 10).findings, [silent]);
}

#[tokio::test(start_paused = true)]
async fn a_clock_jump_is_dated() {
    let mut history = History::default();
    for (time, expected) in [(100, None), (110, None), (90, Some(0)), (100, Some(10))] {
        assert_eq!(history.record(Vec::new(), time).seconds_since_clock_jump, expected);
        tokio::time::advance(Duration::from_secs(10)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_directory_is_reported_until_it_is_back_and_the_test_leaves_no_file() {
    let root = tempfile::tempdir().unwrap();
    let disk = root.path().join("disk");
    let checks = vec![Check::Directory(disk.clone())];
    let router = routes(move || {
        std::future::ready(Observation {
            findings: Vec::new(),
            checks: checks.clone(),
            cluster_id: None,
            archive: None,
            no_archive: None,
        })
    });
    let [lost] = &findings(&router).await[..] else { panic!("expected one finding") };
    assert_eq!((lost.kind, Some(&*lost.object)), (Kind::DiskError, disk.to_str()));
    std::fs::create_dir(&disk).unwrap();
    assert_eq!(findings(&router).await.len(), 1, "the test is not repeated for every request");
    tokio::time::advance(CHECK_INTERVAL_MIN).await;
    assert_eq!(findings(&router).await, []);
    assert_eq!(std::fs::read_dir(&disk).unwrap().count(), 0);
}

#[tokio::test]
async fn a_port_is_unreachable_until_it_listens() {
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let check = Check::Connection(socket.local_addr().unwrap().to_string());
    assert_eq!(check.run().await.unwrap().kind, Kind::Unreachable);
    let _listener = socket.listen(1).unwrap();
    assert_eq!(check.run().await, None);
}
