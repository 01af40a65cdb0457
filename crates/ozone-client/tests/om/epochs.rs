//! Writers while the Ozone Manager is restored.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use hdds_proto::recovery::{Epoch, Sender};
use om_proto::GetKeyInfoResponse;
use om_proto::gateways::{Gateway, HEARTBEAT, HEARTBEAT_INTERVAL};
use ozone_client::key::KeyWriter;

use super::*;

/// An Ozone Manager that has only the open key `kept` after a restore.
struct Restorable {
    keys: Arc<FakeOm>,
    epoch: AtomicU64,
}

#[async_trait]
impl Protocol for Restorable {
    fn methods(&self) -> &'static [&'static str] {
        &["submitRequest", HEARTBEAT]
    }

    async fn call(&self, call: CallContext, method: &str, body: Bytes) -> Result<Bytes, RpcError> {
        let number = self.epoch.load(Relaxed);
        if method == HEARTBEAT {
            let epoch = Some(Epoch { number, ..Epoch::default() });
            return Ok(Sender { epoch }.encode_to_vec().into());
        }
        let commit = OmRequest::decode(body.clone()).unwrap().commit_key_request;
        if number > 0 && commit.is_some_and(|it| it.key_args.key_name != "kept") {
            let lost = OmResponse { status: Status::KeyNotFound.into(), ..ok(Type::CommitKey) };
            return Ok(lost.encode_to_vec().into());
        }
        self.keys.call(call, method, body).await
    }
}

async fn sync(writer: &mut KeyWriter) -> Result<(), ClientError> {
    writer.write(Bytes::from_static(b"record")).await?;
    writer.hsync().await
}

#[tokio::test]
async fn the_first_hsync_in_a_new_epoch_asks_the_om_and_fails_for_a_lost_key() {
    let cluster = FakeCluster::start(3).await;
    let (keys, _) = om_with_blocks(vec![wire(&cluster)]).await;
    let om = Arc::new(Restorable { keys, epoch: AtomicU64::new(0) });
    let protocols = vec![(PROTOCOL, Arc::clone(&om) as Arc<dyn Protocol>)];
    let address = "127.0.0.1:0".parse().unwrap();
    let server = RpcServer::start(address, ServerSettings::default(), protocols).await.unwrap();
    let gateway = client(&[&server]);
    gateway.datanodes().install_raft_group(cluster.pipeline.id, cluster.raft_group.clone());
    let heartbeat = async || {
        gateway.om().report_gateway(&gateway.om().members()[0], &Gateway::default()).await.unwrap();
    };
    let commits = || {
        let calls = om.keys.calls.lock();
        calls.iter().filter(|(_, request)| request.commit_key_request.is_some()).count()
    };

    heartbeat().await;
    let alice = gateway.for_simple_user("alice");
    let mut kept = alice.create_key("vol1", "buck1", "kept", NewKey::default()).await.unwrap();
    let mut lost = alice.create_key("vol1", "buck1", "lost", NewKey::default()).await.unwrap();
    for _ in 0..3 {
        sync(&mut kept).await.unwrap();
        sync(&mut lost).await.unwrap();
        heartbeat().await;
    }
    assert_eq!(commits(), 2);

    // The last epoch is a return to the former members.
    for (epoch, expected) in [(7, 3), (9, 4), (0, 5)] {
        om.epoch.store(epoch, Relaxed);
        for _ in 0..3 {
            heartbeat().await;
            if epoch > 0 {
                assert_eq!(sync(&mut lost).await.unwrap_err().status(), Some(Status::KeyNotFound));
            }
            sync(&mut kept).await.unwrap();
        }
        assert_eq!(commits(), expected);
    }
}

/// What an Ozone Manager has of the key of a writer that is no gateway.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Stored {
    Reported,
    Unreachable,
    WithoutLastBlock,
    OfAnotherWriter,
    Missing,
}

fn respond(stored: Stored, request: &OmRequest) -> Result<OmResponse, RpcError> {
    let (writer, data_size) = match (request.cmd_type(), stored) {
        (_, Stored::Unreachable) => return Err(RpcError::new(NOT_READY, "not ready")),
        (Type::CommitKey, Stored::Reported) => return Ok(ok(Type::CommitKey)),
        (Type::GetKeyInfo, Stored::Reported) => (SESSION, 6),
        (Type::GetKeyInfo, Stored::WithoutLastBlock) => (SESSION, 5),
        (Type::GetKeyInfo, Stored::OfAnotherWriter) => (SESSION + 1, 6),
        (kind, _) => return Ok(OmResponse { status: Status::KeyNotFound.into(), ..ok(kind) }),
    };
    let writer = hdds::KeyValue { key: "hsyncClientId".into(), value: Some(writer.to_string()) };
    let key_info = Some(KeyInfo { data_size, metadata: vec![writer], ..Default::default() });
    let found = GetKeyInfoResponse { key_info, ..Default::default() };
    Ok(OmResponse { get_key_info_response: Some(Box::new(found)), ..ok(Type::GetKeyInfo) })
}

#[tokio::test]
async fn hsync_outlasts_an_outage_of_the_om_and_fails_once_it_has_lost_the_key() {
    for lost in [Stored::WithoutLastBlock, Stored::OfAnotherWriter, Stored::Missing] {
        let cluster = FakeCluster::start(3).await;
        let (keys, _) = om_with_blocks(vec![wire(&cluster)]).await;
        let stored = Arc::new(Mutex::new(Stored::Reported));
        let (om, server) = om({
            let stored = Arc::clone(&stored);
            move |request, nth| match request.cmd_type() {
                Type::CreateKey | Type::AllocateBlock => (keys.script)(request, nth),
                _ => respond(*stored.lock(), request),
            }
        })
        .await;
        let client = client(&[&server]);
        client.datanodes().install_raft_group(cluster.pipeline.id, cluster.raft_group.clone());
        let count = |kind| om.calls.lock().iter().filter(|it| it.1.cmd_type() == kind).count();
        let mut writer = client.create_key("vol1", "buck1", "k", NewKey::default()).await.unwrap();
        sync(&mut writer).await.unwrap();

        for state in [Stored::Reported, Stored::Unreachable, Stored::Reported, lost] {
            *stored.lock() = state;
            let lookups = count(Type::GetKeyInfo);
            tokio::time::pause();
            tokio::time::advance(HEARTBEAT_INTERVAL).await;
            tokio::time::resume();
            let checked = async {
                while count(Type::GetKeyInfo) == lookups || state == lost {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                    sync(&mut writer).await?;
                }
                sync(&mut writer).await
            };
            let outcome = tokio::time::timeout(HEARTBEAT_INTERVAL, checked).await;
            let status = outcome.expect("the key is looked up").map_err(|it| it.status());
            let expected = if state == lost { Err(Some(Status::KeyNotFound)) } else { Ok(()) };
            assert_eq!(status, expected, "{state:?}");
            assert_eq!(count(Type::CommitKey), 1 + usize::from(state == lost), "{state:?}");
        }
    }
}
