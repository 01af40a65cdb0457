//! A gateway's writers while the Ozone Manager is restored.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use hdds_proto::recovery::{Epoch, Sender};
use om_proto::gateways::{Gateway, HEARTBEAT};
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

    let alice = gateway.for_simple_user("alice");
    let mut kept = alice.create_key("vol1", "buck1", "kept", NewKey::default()).await.unwrap();
    let mut lost = alice.create_key("vol1", "buck1", "lost", NewKey::default()).await.unwrap();
    for _ in 0..3 {
        sync(&mut kept).await.unwrap();
        sync(&mut lost).await.unwrap();
        heartbeat().await;
    }
    assert_eq!(commits(), 2);

    // The last is a return to the former members.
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
