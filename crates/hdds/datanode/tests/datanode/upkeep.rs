//! What becomes of a datanode over the years: late orders, upgrades, disks that die.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use container_store::Code;
use hdds_proto::hdds::container_replica_proto::State;
use hdds_proto::hdds::{
    DeleteContainerCommandProto, FinalizeNewLayoutVersionCommandProto, ScmCommandProto,
    scm_command_proto::Type as CommandType,
};
use hdds_types::{ContainerId, PipelineId};

use crate::cluster::{Cluster, eventually, send};
use crate::support::*;

const ID: ContainerId = ContainerId(CONTAINER as u64);

fn delete(deadline: Duration) -> ScmCommandProto {
    ScmCommandProto {
        command_type: CommandType::DeleteContainerCommand.into(),
        deadline_ms_since_epoch: Some(deadline.as_millis() as i64),
        delete_container_command_proto: Some(Box::new(DeleteContainerCommandProto {
            container_id: CONTAINER,
            cmd_id: 1,
            force: true,
            ..DeleteContainerCommandProto::default()
        })),
        ..ScmCommandProto::default()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_is_not_deleted_after_the_deadline_of_the_command() {
    let mut cluster = Cluster::new().await;
    cluster.add(&cluster.conf(0)).await;
    let datanode = &cluster.datanodes[0];
    assert_eq!(send(datanode, put_small_file(1, b"kept")).await[0].result(), Code::Success);
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    cluster.scm.send_command(&delete(now - Duration::from_secs(1)));
    let node = datanode.node().clone();
    eventually("the order is dropped", || node.commands.late.get() == 1).await;
    let store = node.services().unwrap().store.clone();
    assert!(store.get(ID).is_some());
    cluster.scm.send_command(&delete(now + Duration::from_secs(3600)));
    eventually("the replica is deleted", || store.get(ID).is_none()).await;
    assert_eq!(node.commands.late.get(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_older_layout_stays_as_it_is_until_scm_finalizes_the_upgrade() {
    let mut cluster = Cluster::new().await;
    let conf = cluster.conf(0);
    let version = cluster.dir.path().join("dn0/meta/dnlayoutversion/VERSION");
    std::fs::create_dir_all(version.parent().unwrap()).unwrap();
    std::fs::write(&version, "cTime=7\nnodeType=DATANODE\nlayoutVersion=3\n").unwrap();
    cluster.add(&conf).await;
    let scm = cluster.scm.clone();
    eventually("SCM hears of the old layout", || scm.all(|heard| heard.layout == 3)).await;
    let store = cluster.datanodes[0].node().services().unwrap().store.clone();
    let database = store.volumes()[0].database_path().to_owned();
    assert!(!database.exists(), "{}", database.display());

    scm.send_command(&ScmCommandProto {
        command_type: CommandType::FinalizeNewLayoutVersionCommand.into(),
        finalize_new_layout_version_command_proto: Some(Box::new(
            FinalizeNewLayoutVersionCommandProto {
                finalize_new_layout_version: true,
                ..Default::default()
            },
        )),
        ..ScmCommandProto::default()
    });
    eventually("SCM hears of the new layout", || scm.all(|heard| heard.layout == 10)).await;
    assert!(database.join("CURRENT").exists());
    let text = std::fs::read_to_string(version).unwrap();
    assert!(text.contains("layoutVersion=10") && text.contains("cTime=7"), "{text}");
    let written = send(&cluster.datanodes[0], put_small_file(1, b"new")).await;
    assert_eq!(written[0].result(), Code::Success);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_volume_that_is_gone_fails_once_and_the_others_go_on() {
    let mut cluster = Cluster::new().await;
    let mut conf = cluster.conf(0);
    let disk = |n: u32| cluster.dir.path().join(format!("dn0/disk{n}"));
    conf.set("hdds.datanode.dir", format!("{},{}", disk(1).display(), disk(2).display()));
    conf.set("ozonide.datanode.disk.fault.patience", "300ms");
    cluster.add(&conf).await;
    let pipeline = PipelineId::random();
    cluster.create_pipeline(pipeline);
    let datanode = cluster.datanodes[0].node().clone();
    let services = datanode.services().unwrap();
    eventually("the pipeline is here", || services.raft.info(pipeline.0).is_some()).await;
    let written = cluster.write(pipeline, put_small_file(1, b"lost")).await;
    assert_eq!(written.result(), Code::Success);

    let container = services.store.get(ID).unwrap();
    let gone = container.volume().root().to_owned();
    drop(container);
    std::fs::remove_dir_all(&gone).unwrap();
    // Whatever becomes of the next write, the disk is not asked for ever.
    let mut late = put_small_file(2, b"never");
    late.pipeline_id = Some(pipeline.to_string());
    let rejected = send(&cluster.datanodes[0], late).await;
    assert_ne!(rejected[0].result(), Code::Success);
    let scm = cluster.scm.clone();
    eventually("SCM hears of the disk, the container and the pipeline", || {
        scm.all(|heard| {
            heard.failed_disks == 1
                && heard.containers.get(&CONTAINER) == Some(&State::Deleted)
                && heard.closed_pipelines == [pipeline.to_string()]
        })
    })
    .await;
    let elsewhere = |local_id| {
        let mut other = put_small_file(local_id, b"elsewhere");
        other.container_id = CONTAINER + 1;
        if let Some(small) = &mut other.put_small_file {
            small.block.block_data.block_id.container_id = CONTAINER + 1;
        }
        other
    };
    let written = send(&cluster.datanodes[0], elsewhere(1)).await;
    assert_eq!(written[0].result(), Code::Success);
    assert!(!gone.exists(), "nothing is written where the disk was");

    let last = services.store.get(ContainerId(ID.0 + 1)).unwrap().volume().root().to_owned();
    std::fs::remove_dir_all(last).unwrap();
    let rejected = send(&cluster.datanodes[0], elsewhere(2)).await;
    assert_ne!(rejected[0].result(), Code::Success);
    // Now the process ends, and says why.
    let asked = ozone_daemon::stop::Stop::listen().unwrap().requested().await;
    assert_eq!(asked.exit_code, 255);
    let reason = cluster.datanodes.remove(0).shutdown().await.unwrap_err().to_string();
    assert!(reason.contains("hdds.datanode.dir"), "{reason}");
}
