//! Several SCMs on loopback.

use std::path::Path;
use std::time::{Duration, Instant};

use bytes::Bytes;
use hdds_client::scm::{ScmClient, ScmClientSettings};
use ozone_config::Configuration;
use scm_core::ReplicatedCall;
use tempfile::TempDir;
use test_support::reserve_port;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::sync::watch;

use crate::replicate::{RaftReplicator, Replicator};
use crate::{Scm, begins_service, bootstrap, init, tests};

const DEADLINE: Duration = Duration::from_secs(30);

struct Service {
    settings: Vec<(String, String)>,
    directories: [TempDir; 3],
}

impl Service {
    fn new() -> Self {
        let mut settings = vec![
            ("ozone.scm.service.ids".to_owned(), "s".to_owned()),
            ("ozone.scm.nodes.s".to_owned(), "scm1,scm2,scm3".to_owned()),
            ("ozone.scm.ha.ratis.leader.election.timeout".to_owned(), "400ms".to_owned()),
            ("ozone.scm.ha.ratis.log.purge.enabled".to_owned(), "true".to_owned()),
            ("ozone.scm.ha.ratis.log.purge.gap".to_owned(), "1".to_owned()),
            ("ozone.scm.ha.ratis.snapshot.threshold".to_owned(), "20".to_owned()),
            ("ozone.scm.ha.ratis.segment.size".to_owned(), "4KB".to_owned()),
            ("ozone.scm.ha.ratis.segment.preallocated.size".to_owned(), "4KB".to_owned()),
        ];
        for node in ["scm1", "scm2", "scm3"] {
            settings.push((format!("ozone.scm.address.s.{node}"), "127.0.0.1".to_owned()));
            for port in ["client", "datanode", "block.client", "security.service", "ratis", "grpc"]
            {
                settings
                    .push((format!("ozone.scm.{port}.port.s.{node}"), reserve_port().to_string()));
            }
        }
        Self { settings, directories: [(); 3].map(|()| tempfile::tempdir().unwrap()) }
    }

    /// Of the SCM with this number, from 0.
    fn conf(&self, number: usize) -> Configuration {
        let mut conf = Configuration::default();
        for (key, value) in &self.settings {
            conf.set(key, value.as_str());
        }
        let directory = self.directories[number].path().display().to_string();
        conf.set("ozone.metadata.dirs", directory);
        conf.set("ozone.scm.node.id", format!("scm{}", number + 1));
        conf.set("ozone.scm.http.enabled", "false");
        conf
    }

    async fn start(&self) -> [Scm; 3] {
        init(&self.conf(0)).unwrap();
        let first = Scm::start(&self.conf(0)).await.unwrap();
        let mut others = Vec::new();
        for number in 1..3 {
            let conf = self.conf(number);
            let joining = bootstrap(&conf).await.unwrap();
            assert_eq!(joining.cluster_id, first.cluster_id());
            others.push(Scm::start(&conf).await.unwrap());
        }
        let [second, third] = <[Scm; 2]>::try_from(others).ok().unwrap();
        wait_until("three members", || first.ha().peers().len() == 3).await;
        [first, second, third]
    }

    fn client(&self) -> ScmClient {
        let settings =
            ScmClientSettings { retry_interval: Duration::from_millis(50), ..Default::default() };
        let nodes = hdds_client::addresses::scm_nodes(&self.conf(0)).unwrap();
        let nodes = nodes.iter().map(|node| node.client.clone().unwrap()).collect();
        ScmClient::new(nodes, settings, "admin")
    }
}

async fn wait_until(what: &str, mut done: impl FnMut() -> bool) {
    let end = Instant::now() + DEADLINE;
    while !done() {
        assert!(Instant::now() < end, "{what}: not within {DEADLINE:?}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Has the SCMs agree on a value; through `scm`, if it leads.
async fn agree(scm: &Scm, value: u32) -> bool {
    let replicator = RaftReplicator::new(scm.ha().raft().clone(), scm.ha().group());
    let value = Bytes::from(value.to_string());
    replicator
        .submit(&ReplicatedCall::SaveConfiguration { service: "x".to_owned(), value })
        .await
        .is_ok()
}

fn agreed(scm: &Scm) -> Option<Bytes> {
    scm.shared.read(|core| core.ledger.setting("x").cloned())
}

/// The first entry that a log still has.
fn log_start(directory: &Path, scm: &Scm) -> u64 {
    let log = directory.join(format!("scm.ratis/{}/current", scm.ha().group()));
    let names = std::fs::read_dir(log).unwrap().map(|entry| entry.unwrap().file_name());
    let start = |name: std::ffi::OsString| {
        let name = name.into_string().ok()?;
        let numbers = name.strip_prefix("log_")?.trim_start_matches("inprogress_");
        numbers.split('-').next()?.parse().ok()
    };
    names.filter_map(start).min().unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_that_was_away_for_long_takes_over_the_tables_of_the_leader() {
    let service = Service::new();
    let [first, second, third] = service.start().await;
    assert!(agree(&first, 0).await);
    wait_until("the value at the third", || agreed(&third) == Some("0".into())).await;
    third.shutdown().await.unwrap();
    for value in 1..=300 {
        assert!(agree(&first, value).await);
    }
    let third = Scm::start(&service.conf(2)).await.unwrap();
    wait_until("the last value at the third", || agreed(&third) == Some("300".into())).await;
    assert!(agree(&first, 301).await);
    wait_until("what comes after it", || agreed(&third) == Some("301".into())).await;
    // Had the log reached it, it would still have its first entries.
    let directory = service.directories[2].path();
    wait_until("a log that begins anew", || log_start(directory, &third) > 100).await;
    assert!(!directory.join("scm.db.replaced").exists());
    wait_until("the same sums", || third.digests().compare(&first.digests()) == Ok(true)).await;
    for scm in [third, second, first] {
        scm.shutdown().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_find_the_leader_and_members_can_be_changed() {
    let service = Service::new();
    let [first, second, third] = service.start().await;
    let client = service.client();
    let roles = client.get_scm_info().await.unwrap().peer_roles;
    let leaders = roles.iter().filter(|role| role.contains(":LEADER:")).count();
    assert_eq!((roles.len(), leaders), (3, 1), "{roles:?}");

    // Who does not know yet that it was taken in would not notice that it was let go.
    wait_until("the third knows that it is a member", || third.ha().peers().len() == 3).await;
    let answer = client.decommission_scm(third.scm_id()).await.unwrap();
    assert!(answer.success, "{answer:?}");
    tokio::time::timeout(DEADLINE, third.removed()).await.unwrap();
    third.shutdown().await.unwrap();
    client.transfer_leadership(second.scm_id()).await.unwrap();
    wait_until("the other one leads", || second.shared.read(|core| core.leader_term.is_some()))
        .await;
    assert!(agree(&second, 7).await && !agree(&first, 8).await);
    assert_eq!(client.get_scm_info().await.unwrap().scm_id, second.scm_id());
    second.shutdown().await.unwrap();
    first.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_that_was_alone_is_joined_by_others() {
    let service = Service::new();
    let directory = service.directories[0].path();
    let lone = tests::configuration(directory);
    init(&lone).unwrap();
    let scm = Scm::start(&lone).await.unwrap();
    assert!(agree(&scm, 5).await);
    scm.shutdown().await.unwrap();

    let first = Scm::start(&service.conf(0)).await.unwrap();
    let conf = service.conf(1);
    bootstrap(&conf).await.unwrap();
    let second = Scm::start(&conf).await.unwrap();
    wait_until("what was agreed before", || agreed(&second) == Some("5".into())).await;
    wait_until("two members", || first.ha().peers().len() == 2).await;
    assert!(agree(&first, 6).await);
    wait_until("what comes after it", || agreed(&second) == Some("6".into())).await;
    second.shutdown().await.unwrap();
    first.shutdown().await.unwrap();
}

#[test]
fn one_scm_begins_where_the_configuration_names_it_by_id_or_host() {
    let mut service = Service::new();
    assert_eq!(begins_service(&service.conf(0)).unwrap(), None);
    service.settings.push(("ozone.scm.primordial.node.id".to_owned(), "scm2".to_owned()));
    let begin: Vec<_> = (0..3).map(|n| begins_service(&service.conf(n)).unwrap()).collect();
    assert_eq!(begin, [Some(false), Some(true), Some(false)]);
    service.settings.push(("ozone.scm.primordial.node.id".to_owned(), "127.0.0.1".to_owned()));
    assert_eq!(begins_service(&service.conf(2)).unwrap(), Some(true));
}

#[tokio::test]
async fn joining_a_cluster_that_is_not_there_fails() {
    let directory = tempfile::tempdir().unwrap();
    let rejection = bootstrap(&tests::configuration(directory.path())).await.unwrap_err();
    assert!(rejection.to_string().contains("lists no other SCM to join"), "{rejection}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_without_a_quorum_answers_no_read_after_its_lease() {
    let service = Service::new();
    let [first, second, third] = service.start().await;
    let settings =
        ScmClientSettings { retry_timeout: Duration::ZERO, retries_min: 0, ..Default::default() };
    let nodes = hdds_client::addresses::scm_nodes(&service.conf(0)).unwrap();
    let client = ScmClient::new(vec![nodes[0].client.clone().unwrap()], settings, "admin");
    client.list_pipelines().await.unwrap();
    second.shutdown().await.unwrap();
    third.shutdown().await.unwrap();
    let ha = first.ha();
    wait_until("the end of the lease", || !ha.raft().can_read_locally(ha.group())).await;
    let error = client.list_pipelines().await.unwrap_err();
    assert!(error.to_string().contains("is not the leader"), "{error}");
    first.shutdown().await.unwrap();
}

/// Stands in for the HTTP port of another member, which shows these digests.
async fn show_digests(listener: tokio::net::TcpListener, text: watch::Receiver<String>) {
    while let Ok((stream, _)) = listener.accept().await {
        let mut lines = BufReader::new(stream).lines();
        while lines.next_line().await.ok().flatten().is_some_and(|line| !line.is_empty()) {}
        let response = format!("HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n{}", *text.borrow());
        let _ = lines.get_mut().write_all(response.as_bytes()).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_scm_does_not_act_as_leader_while_it_differs_and_no_majority_agrees() {
    let service = Service::new();
    let second = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut conf = service.conf(0);
    conf.set("ozone.scm.http-address.s.scm2", second.local_addr().unwrap().to_string());
    conf.set("ozone.scm.http-address.s.scm3", format!("127.0.0.1:{}", reserve_port()));
    let (shown, text) = watch::channel(String::new());
    tokio::spawn(show_digests(second, text));
    init(&conf).unwrap();
    let scm = Scm::start(&conf).await.unwrap();
    let leads = || scm.shared.read(|core| core.leader_term.is_some());
    wait_until("leadership", leads).await;
    // A lone leader compares nothing. This member has no web port, so it makes no majority.
    bootstrap(&service.conf(2)).await.unwrap();
    let third = Scm::start(&service.conf(2)).await.unwrap();
    wait_until("two members", || scm.ha().peers().len() == 2).await;
    assert!(agree(&scm, 1).await);

    for (what, agrees) in [("the suspension", false), ("its end", true)] {
        let has_happened = || {
            let mut digests = scm.digests();
            if !agrees {
                digests.add("containers", b"other", None);
            }
            shown.send_replace(digests.to_text());
            leads() == agrees
        };
        // A suspended leader gives way.
        let returning_leadership = async {
            loop {
                let _ = third.ha().transfer_leadership("").await;
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
        };
        tokio::select! {
            () = wait_until(what, has_happened) => {}
            () = returning_leadership => {}
        }
    }
    scm.shutdown().await.unwrap();
    third.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_automatic_init_creates_a_cluster_only_beside_peers_that_are_empty() {
    let service = Service::new();
    let confs = [0, 1, 2].map(|number| service.conf(number));
    let mut init = crate::prepare(&confs[0], crate::Preparation::AutomaticInit);
    let early = tokio::time::timeout(Duration::from_millis(500), &mut init).await;
    assert!(early.is_err(), "the peers are unreachable");

    let second = crate::Uninitialized::announce(&confs[1]).await;
    let third = crate::Uninitialized::announce(&confs[2]).await;
    let created = tokio::time::timeout(DEADLINE, init).await.unwrap().unwrap().unwrap();
    assert!(created.created && created.first_scm == created.scm_id);
    tokio::join!(second.close(), third.close());
}
