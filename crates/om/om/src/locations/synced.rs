//! Chooses the replicas from which the length of an hsynced block may be taken.
//!
//! The OM does not know that length, so a replica that has missed an hsync would shorten the file without an error. SCM lists such replicas
//! like all others, and omits the replicas on dead datanodes.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::ensure;
use hdds_client::scm::ScmError;
use hdds_proto::block::Status;
use hdds_proto::convert;
use hdds_proto::hdds::{
    ContainerInfoProto, ContainerWithPipeline, DatanodeDetailsProto, LifeCycleState, Pipeline,
    PipelineState, ScmContainerReplicaProto,
};
use hdds_types::ContainerId;
use om_proto::{KeyInfo, KeyLocation, RecoverLeaseResponse, open_file};
use tokio::time::{Instant, sleep};

use super::cache::required_replicas;
use super::nodes::Health;
use super::{Locations, container_of, for_clients};

/// How long a request waits for the open replicas of a quasi-closed container to close. SCM prompts their datanodes, so that takes a moment.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
const CLOSE_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Whether the longest replica of a location is known to have all acknowledged data.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Complete {
    Yes,
    /// Not before the open replicas on healthy datanodes are closed.
    AfterClose,
    No,
}

impl Locations {
    /// Sets the pipeline from which the final length of a block is taken. Returns its container.
    pub(crate) async fn fill_complete(
        &self,
        block: &mut KeyLocation,
    ) -> anyhow::Result<ContainerInfoProto> {
        let deadline = Instant::now() + CLOSE_TIMEOUT;
        let (mut found, mut complete) = self.find_complete(block).await?;
        while complete == Complete::AfterClose && Instant::now() < deadline {
            sleep(CLOSE_POLL_INTERVAL).await;
            (found, complete) = self.find_complete(block).await?;
        }
        let is_closed = found.container_info.state() == LifeCycleState::Closed;
        let remedy = if is_closed { "report --suppress" } else { "close --origins-lost" };
        ensure!(
            complete == Complete::Yes,
            "the available replicas of container {0} may lack hsynced data. Start its other datanodes. If they are lost: `ozone admin \
             container {remedy} {0}`",
            container_of(block)
        );
        block.pipeline = Some(found.pipeline);
        Ok(found.container_info)
    }

    /// Cuts the keys of a lease recovery before the first block in which no hsync has reported data, and whose container SCM does
    /// not know. An SCM that has lost its history knows only the containers that were written to.
    pub(crate) async fn omit_unwritten(&self, recovery: &mut RecoverLeaseResponse) {
        fn blocks(key: &mut Option<KeyInfo>) -> Option<&mut Vec<KeyLocation>> {
            Some(&mut key.as_mut()?.key_location_list.last_mut()?.key_locations)
        }
        let id = |block: &KeyLocation| block.block_id.container_block_id;
        let Some(open) = blocks(&mut recovery.open_key_info) else { return };
        let mut none = Vec::new();
        let visible = blocks(&mut recovery.key_info).unwrap_or(&mut none);
        let has_data =
            |block: &KeyLocation| visible.iter().any(|it| id(it) == id(block) && it.length > 0);
        for at in open.iter().rposition(has_data).map_or(0, |last| last + 1)..open.len() {
            match self.find([container_of(&open[at])].into(), true).await {
                Ok(_) => {}
                Err(ScmError::Refused { status: Status::ContainerNotFound, .. }) => {
                    let omitted = open.split_off(at);
                    return visible
                        .retain(|block| omitted.iter().all(|other| id(other) != id(block)));
                }
                // Any other error is reported when the recovery locates the block.
                Err(_) => return,
            }
        }
    }

    /// The last block of a key, if readers take its length from the replicas and the replicas may be behind.
    pub(crate) fn doubtful_block<'a>(&self, key: &'a mut KeyInfo) -> Option<&'a mut KeyLocation> {
        open_file::writer(key)?;
        let last = key.last_block_mut()?;
        self.cache.lock().may_be_behind(container_of(last)).then_some(last)
    }

    pub(crate) async fn scm_responds_within(&self, time: Duration) -> bool {
        matches!(tokio::time::timeout(time, self.scm.in_safe_mode()).await, Ok(Ok(_)))
    }

    /// The BCSID of a block's container, if the cache has that as closed.
    pub(crate) fn final_bcsid(&self, block: &KeyLocation) -> Option<u64> {
        self.cache.lock().final_bcsid(container_of(block))
    }

    /// Restricts a block to the datanodes that have all data of its container, which was closed at `bcsid`.
    pub(crate) fn set_complete(
        &self,
        block: &mut KeyLocation,
        bcsid: u64,
        complete: Vec<DatanodeDetailsProto>,
    ) {
        let ids = Vec::from_iter(complete.iter().filter_map(convert::datanode_id));
        self.cache.lock().verify(container_of(block), bcsid, &ids);
        if let Some(pipeline) = &mut block.pipeline {
            set_members(pipeline, complete);
        }
    }

    /// Returns the location of a block, and whether its longest replica is known to have all acknowledged data.
    async fn find_complete(
        &self,
        block: &KeyLocation,
    ) -> anyhow::Result<(ContainerWithPipeline, Complete)> {
        let id = ContainerId(container_of(block).cast_unsigned());
        let mut found = self.ask(vec![id]).await?.pop().ok_or_else(|| super::not_found(id))?;
        let ContainerWithPipeline { container_info: info, pipeline } = &mut found;
        // The replicas of a closing container may take writes for minutes. Only their Raft group can fence the writer.
        let closing = info.pipeline_id.as_ref().filter(|_| info.state() == LifeCycleState::Closing);
        if let Some(group) = closing.and_then(convert::pipeline_id)
            && let Ok(mut group) = self.scm.get_pipeline(group).await
        {
            for_clients(&mut group);
            group.set_state(PipelineState::PipelineOpen);
            *pipeline = group;
            return Ok((found, Complete::Yes));
        }
        for_clients(pipeline);
        // The location of an open container lists all its datanodes. No length is taken from a container
        // without replicas, or from an erasure-coded one.
        if info.state() == LifeCycleState::Open
            || pipeline.members.is_empty()
            || pipeline.ec_replication_config.is_some()
        {
            return Ok((found, Complete::Yes));
        }
        let mut replicas = self.scm.get_container_replicas(id).await?;
        replicas.retain(|replica| pipeline.members.iter().any(|member| is_on(replica, member)));
        // An open replica takes writes for as long as it finds a quorum, perhaps with a datanode that SCM has declared dead.
        let settled = replicas.iter().filter(|it| it.state != "OPEN").map(|it| &it.place_of_birth);
        let mut is_complete = 2 * BTreeSet::from_iter(settled).len() > required_replicas(pipeline);
        let nodes = self.nodes();
        let is_healthy =
            |it: &ScmContainerReplicaProto| nodes.health(&it.datanode_details) == Health::Healthy;
        let is_closing = info.state() == LifeCycleState::QuasiClosed
            && replicas.iter().any(|it| it.state == "OPEN" && is_healthy(it));
        if info.state() == LifeCycleState::Closed {
            if !prefer(&mut replicas, |it| it.sequence_id >= info.sequence_id()) {
                // An operator suppresses a container to accept its loss.
                is_complete = info.suppressed();
            } else if prefer(&mut replicas, |it| it.state == "CLOSED") {
                let ids =
                    replicas.iter().filter_map(|it| convert::datanode_id(&it.datanode_details));
                let bcsid = info.sequence_id().cast_unsigned();
                self.cache.lock().verify(info.container_id, bcsid, &Vec::from_iter(ids));
                // The remaining replicas are equal, so no reader has to wait for a silent datanode.
                prefer(&mut replicas, is_healthy);
                is_complete = true;
            }
        }
        // Java's client takes the length from the first replica that responds.
        replicas.sort_by_key(|it| std::cmp::Reverse((it.sequence_id, is_healthy(it))));
        if info.state() != LifeCycleState::Closed {
            // Keep one replica per origin, so that the replicas that were made from one that is behind cannot form a majority.
            let mut origins = BTreeSet::new();
            replicas.retain(|it| origins.insert(it.place_of_birth.clone()));
        }
        restrict(pipeline, &replicas);
        let complete = match (is_complete, is_closing) {
            (true, _) => Complete::Yes,
            (false, true) => Complete::AfterClose,
            (false, false) => Complete::No,
        };
        Ok((found, complete))
    }
}

fn is_on(replica: &ScmContainerReplicaProto, member: &DatanodeDetailsProto) -> bool {
    convert::datanode_id(&replica.datanode_details) == convert::datanode_id(member)
}

/// Keeps only the preferred items, if there are any. Returns whether there are.
fn prefer<T>(items: &mut Vec<T>, is_preferred: impl Fn(&T) -> bool) -> bool {
    let has_any = items.iter().any(&is_preferred);
    items.retain(|item| !has_any || is_preferred(item));
    has_any
}

fn restrict(pipeline: &mut Pipeline, replicas: &[ScmContainerReplicaProto]) {
    let member = |replica| pipeline.members.iter().find(|it| is_on(replica, it)).cloned();
    let members = replicas.iter().filter_map(member).collect();
    set_members(pipeline, members);
}

/// Replaces the members of a pipeline. Use it only for a replicated container, whose replica indexes are all 0.
pub(crate) fn set_members(pipeline: &mut Pipeline, members: Vec<DatanodeDetailsProto>) {
    pipeline.members = members;
    pipeline.member_replica_indexes.truncate(pipeline.members.len());
    pipeline.member_orders.clear();
}
