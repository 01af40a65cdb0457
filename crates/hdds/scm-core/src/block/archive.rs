//! Chooses the container for a block of an OM's archive.
//!
//! An archive has one open container, not one on every pipeline and disk. No block of a key is freed before its deletion is archived, so the
//! archive gets containers and pipelines on full datanodes too, which keep a reserve for it. Block volumes take the same path for the writes
//! by which they free space, but get containers of their OM.

use hdds_proto::block::Status;
use hdds_types::{ContainerId, PipelineId};

use super::{Allocation, BlockRequest};
use crate::ledger::Container;
use crate::{Core, Millis};

impl Core {
    pub(super) fn writable_archive_container(
        &mut self,
        request: &BlockRequest,
        now: Millis,
    ) -> Result<(ContainerId, PipelineId), Allocation> {
        if self.may_reuse_container_ids() {
            return Err(Allocation::Wait("adopting containers".to_owned()));
        }
        let pipelines = self.best_archive_pipelines(request);
        let fits = |container: &Container| {
            *container.owner == request.owner
                && container.used_bytes.saturating_add(request.size) <= self.rules.container_bytes
                && !request.excluded_containers.contains(&container.id.0.cast_signed())
        };
        let open = pipelines.iter().flat_map(|pipeline| {
            self.ledger.open_containers(*pipeline).map(move |id| (id, *pipeline))
        });
        if let Some(found) =
            open.filter(|(id, _)| self.ledger.container(*id).is_some_and(fits)).max()
        {
            return Ok(found);
        }
        let Some(&pipeline) = self.rng.pick(&pipelines) else {
            return Err(self.request_archive_pipeline(request, now));
        };
        if !pipelines.iter().any(|id| self.is_container_coming(*id, &request.owner)) {
            self.propose_unreserved_container(pipeline, &request.owner, now);
        }
        Err(Allocation::Wait("creating a container".to_owned()))
    }

    /// The open pipelines with the fewest drawbacks; of those, the ones without a full member if there are any.
    fn best_archive_pipelines(&self, request: &BlockRequest) -> Vec<PipelineId> {
        let open = self.ledger.open_pipelines(request.replication).iter();
        let ranked: Vec<_> = (open.filter_map(|id| self.ledger.pipeline(*id)))
            .map(|it| ((self.drawbacks(it, request), self.has_full_member(it.id)), it.id))
            .collect();
        let best = ranked.iter().map(|(rank, _)| *rank).min();
        ranked.into_iter().filter(|(rank, _)| Some(*rank) == best).map(|(_, id)| id).collect()
    }

    fn request_archive_pipeline(&mut self, request: &BlockRequest, now: Millis) -> Allocation {
        match self.request_pipeline(request, now) {
            Allocation::NoPipeline(error)
                if error.code == Status::FailedToFindNodesWithSpace
                    && self.ensure_pipeline_without_space(request.replication, now) =>
            {
                Allocation::Wait(format!("creating a {} pipeline", request.replication))
            }
            outcome => outcome,
        }
    }
}

#[cfg(test)]
mod tests {
    use hdds_types::{PipelineState, ReplicationConfig, archive};

    use super::*;
    use crate::test_world::{World, block_request, node_report};

    fn request(count: usize) -> BlockRequest {
        BlockRequest { owner: archive::owner("om"), ..block_request(count) }
    }

    fn full() -> World {
        let mut world = World::ready(3);
        for number in 1..=3 {
            let mut heartbeat = world.heartbeat(number);
            heartbeat.node_report = Some(node_report(0));
            world.beat(&heartbeat);
        }
        world
    }

    #[test]
    fn an_archive_has_one_open_container_which_scm_locates_before_its_first_report() {
        let mut world = World::ready(9);
        world.allocate(10);
        let blocks = world.serve(&request(50));
        assert!(blocks.iter().all(|block| block.container == blocks[0].container));
        let located = world.core.locate_archives(0, world.now).containers;
        assert!(
            matches!(&located[..], [it] if it.id == blocks[0].container.0 && it.datanodes.len() == 3),
            "{located:?}"
        );
    }

    #[test]
    fn a_full_cluster_serves_the_archive_and_still_counts_as_full() {
        let mut world = full();
        assert_eq!(world.serve(&request(1)).len(), 1);
        assert!(world.core.space_shortage(ReplicationConfig::DEFAULT, world.now).is_some());
    }

    #[test]
    fn a_full_cluster_without_pipelines_creates_one_for_the_archive() {
        let mut world = full();
        for id in world.pipelines(ReplicationConfig::DEFAULT, PipelineState::Open) {
            world.core.close_pipeline(id, world.now);
        }
        for _ in 0..3 {
            world.settle();
            let outcome = world.core.allocate_blocks(&request(1), &mut Vec::new(), world.now);
            assert!(matches!(outcome, Allocation::Wait(_)), "{outcome:?}");
        }
        assert_eq!(world.pipelines(ReplicationConfig::DEFAULT, PipelineState::Allocated).len(), 1);
    }

    #[test]
    fn a_pipeline_that_fails_on_full_datanodes_is_replaced_only_after_a_pause() {
        let mut world = full();
        let mut created = Vec::new();
        for _ in 0..60 {
            for state in [PipelineState::Open, PipelineState::Allocated] {
                for id in world.pipelines(ReplicationConfig::DEFAULT, state) {
                    world.core.close_failed_pipeline(id, world.now);
                }
            }
            world.settle();
            let outcome = world.core.allocate_blocks(&request(1), &mut Vec::new(), world.now);
            assert!(matches!(outcome, Allocation::Wait(_)), "{outcome:?}");
            world.pass(100);
            world.settle();
            created.extend(world.pipelines(ReplicationConfig::DEFAULT, PipelineState::Allocated));
        }
        assert_eq!(created.len(), 2, "in 6 s");
    }
}
