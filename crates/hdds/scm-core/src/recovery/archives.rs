//! Lists the containers in which the archives of OM services may be.

use hdds_proto::archive::{self, Datanode, Response};
use hdds_types::archive::service_of;
use hdds_types::container::UNKNOWN_OWNER;
use hdds_types::{ContainerId, ContainerState, OperationalState, ReplicationConfig};

use crate::ledger::Container;
use crate::{Core, Millis};

/// The number of containers that are examined for one page, which bounds how long SCM's lock is held.
const PAGE_CONTAINERS: usize = 20_000;

impl Core {
    /// Returns the page of possible archive containers that begins at the container `start`. The first page also lists the datanodes.
    pub fn locate_archives(&self, start: u64, now: Millis) -> Response {
        let mut known = self.ledger.containers_from(ContainerId(start));
        let page = known.by_ref().take(PAGE_CONTAINERS);
        let mut containers: Vec<_> = page.filter_map(|it| self.possible_archive(it)).collect();
        let next = known.next().map(|container| container.id.0);
        let is_in_page = |id: u64| start <= id && next.is_none_or(|next| id < next);
        let unknown = self.unknown_replicated().filter(|(id, _)| is_in_page(id.0));
        containers.extend(unknown.map(|(id, holders)| archive::Container {
            id: id.0,
            service: None,
            datanodes: holders.map(|holder| holder.to_string()).collect(),
        }));
        let datanodes = self.nodes.iter().filter(|_| start == 0).map(|node| Datanode {
            details: (*node.details).clone(),
            is_alive: node.is_alive(),
            is_decommissioned: node.operational == OperationalState::Decommissioned,
        });
        let state = self.ledger.recovery(now);
        let (window_dropped_ms, kept) = (state.window_dropped_ms, Some(self.kept(&state, now)));
        Response { containers, next, window_dropped_ms, kept, datanodes: datanodes.collect() }
    }

    fn possible_archive(&self, container: &Container) -> Option<archive::Container> {
        let service = service_of(&container.owner);
        if service.is_none() && &*container.owner != UNKNOWN_OWNER
            || matches!(container.replication, ReplicationConfig::Ec(_))
            || matches!(container.state, ContainerState::Deleting | ContainerState::Deleted)
        {
            return None;
        }
        let is_written = matches!(container.state, ContainerState::Open | ContainerState::Closing);
        let pipeline =
            container.pipeline.filter(|_| is_written).and_then(|id| self.ledger.pipeline(id));
        let reported = container.replicas.iter().filter_map(|replica| self.nodes.id(replica.node));
        let members = pipeline.into_iter().flat_map(|it| it.members.iter().copied());
        let mut datanodes: Vec<_> = reported.chain(members).map(|id| id.to_string()).collect();
        datanodes.sort_unstable();
        datanodes.dedup();
        let may_have_blocks =
            !datanodes.is_empty() || container.was_reported() && !container.suppressed;
        let (id, service) = (container.id.0, service.map(str::to_owned));
        may_have_blocks.then_some(archive::Container { id, service, datanodes })
    }
}
