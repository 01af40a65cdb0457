//! An SCM whose tables are older than the cluster: restored from a backup, or the lone survivor of its service.
//!
//! [`Ledger::skip_lost_history`] moves every sequence beyond the ids that may have been handed out meanwhile. Containers in
//! the skipped range are then adopted when datanodes report them: keys may refer to them.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use hdds_proto::hdds::{ContainerInfoProto, ContainerReplicaProto};
use hdds_types::container::UNKNOWN_OWNER;
use hdds_types::{
    ContainerEvent, ContainerId, ContainerState, DatanodeId, PipelineState, ReplicationConfig,
    ReplicationFactor,
};
use ozone_db::Batch;

use crate::ledger::sequence;
use crate::node::Command;
use crate::{Call, Core, Ledger, Millis, Refusal, convert};

/// Key among the settings of services; the value is `FIRST LAST OWNER`.
const LOST_CONTAINERS: &str = "OzonideLostContainers";

/// Rates that no cluster keeps up.
const IDS_PER_SECOND_MAX: [(&str, i64); 4] = [
    (sequence::LOCAL_ID, 10_000_000),
    (sequence::DELETED_TRANSACTION_ID, 100_000),
    (sequence::CONTAINER_ID, 100),
    (sequence::CERTIFICATE_ID, 10),
];

impl Ledger {
    /// Prepares tables that lack the last `seconds`. Pipelines and open containers are closed: datanodes may have left them.
    ///
    /// # Errors
    /// A row does not allow its change.
    pub fn skip_lost_history(
        &mut self,
        seconds: u64,
        now: Millis,
        batch: &mut Batch,
    ) -> Result<(), Refusal> {
        let seconds = i64::try_from(seconds).unwrap_or(i64::MAX);
        for (name, rate) in IDS_PER_SECOND_MAX {
            let expected = self.last_id(name);
            let last = expected.saturating_add(rate.saturating_mul(seconds));
            self.apply(&Call::AllocateBatch { name: name.to_owned(), expected, last }, now, batch)?;
        }
        let containers = || self.containers_from(ContainerId(0));
        let after_known = self.last_container().map_or(1, |id| id.0 + 1);
        let first = self.lost_containers().map_or(after_known, |(ids, _)| *ids.start());
        let owners: BTreeSet<&str> = containers().map(|container| &*container.owner).collect();
        let owner = owners.first().filter(|_| owners.len() == 1).unwrap_or(&UNKNOWN_OWNER);
        let value = format!("{first} {} {owner}", self.last_id(sequence::CONTAINER_ID)).into();

        let mut calls =
            vec![Call::SaveConfiguration { service: LOST_CONTAINERS.to_owned(), value }];
        calls.extend(containers().filter(|it| it.state == ContainerState::Open).map(|it| {
            Call::UpdateContainerState { id: it.id, event: ContainerEvent::Finalize, sequence: 0 }
        }));
        for id in self.pipelines().map(|pipeline| pipeline.id) {
            calls.push(Call::UpdatePipelineState { id, state: PipelineState::Closed });
            calls.push(Call::RemovePipeline(id));
        }
        calls.iter().try_for_each(|call| self.apply(call, now, batch).map(drop))
    }

    /// The ids that a lost history may have given to containers, and their presumed owner.
    fn lost_containers(&self) -> Option<(RangeInclusive<u64>, &str)> {
        let mut words = std::str::from_utf8(self.setting(LOST_CONTAINERS)?).ok()?.splitn(3, ' ');
        Some((words.next()?.parse().ok()?..=words.next()?.parse().ok()?, words.next()?))
    }
}

impl Core {
    /// Records a container of a lost history, as CLOSING. Reports carry no replication config: it gets three replicas, or the
    /// EC config that the operator names. False if the unknown container is not of one.
    pub(crate) fn adopt(
        &mut self,
        node: DatanodeId,
        id: ContainerId,
        report: &ContainerReplicaProto,
        now: Millis,
    ) -> bool {
        let lost = self.ledger.lost_containers().filter(|(ids, _)| ids.contains(&id.0));
        let Some(owner) = lost.map(|(_, owner)| owner.to_owned()) else { return false };
        self.early.insert(node);
        // Only a parity index tells a container from those of a narrower config.
        let index = report.replica_index().cast_unsigned();
        let replication = match self.rules.adopted_ec {
            _ if index == 0 => ReplicationConfig::Ratis(ReplicationFactor::Three),
            Some(ec) if index > ec.data && index <= ec.data + ec.parity => {
                ReplicationConfig::Ec(ec)
            }
            Some(_) => return true,
            None => {
                self.note(format!(
                    "erasure-coded container {id} is newer than scm.db, and unreadable until \
                     ozonide.scm.adopt.ec.replication names its config"
                ));
                return true;
            }
        };
        if self.adopting.insert(id) {
            self.note(format!("adopting container {id} as {replication}: it is newer than scm.db"));
            let (kind, replication_factor, ec_replication_config) =
                convert::replication_proto(replication);
            self.propose(Call::AddContainer(Box::new(ContainerInfoProto {
                container_id: id.0.cast_signed(),
                state: convert::container_state_proto(ContainerState::Closing).into(),
                state_enter_time: Some(self.ledger.wall(now).cast_signed()),
                owner,
                replication_factor,
                replication_type: kind.into(),
                ec_replication_config,
                reported: Some(true),
                ..ContainerInfoProto::default()
            })));
        }
        true
    }

    /// A call that adds a container has been applied or has failed. After the last adoption, the datanodes report again.
    pub(crate) fn adoption_settled(&mut self, id: ContainerId, now: Millis) {
        if !self.adopting.remove(&id) {
            return;
        }
        self.closing.insert(id, now + self.rules.close_wait_ms);
        if self.adopting.is_empty() {
            for node in std::mem::take(&mut self.early) {
                self.send(node, Command::Reregister);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use hdds_proto::hdds::container_replica_proto::State;
    use hdds_proto::hdds::scm_command_proto::Type;

    use super::*;
    use crate::UnknownContainer;
    use crate::test_world::{World, kinds, replica};

    fn restored() -> (World, ContainerId) {
        let mut world = World::ready(3);
        let known = world.container();
        world.core.ledger.skip_lost_history(60, world.now, &mut Batch::default()).unwrap();
        (world, known)
    }

    #[test]
    fn restored_tables_have_no_pipeline_and_no_open_container() {
        let (world, known) = restored();
        let ledger = &world.core.ledger;
        assert_eq!(ledger.container(known).unwrap().state, ContainerState::Closing);
        assert_eq!(ledger.pipelines().count(), 0);
        assert!(ledger.last_id(sequence::CONTAINER_ID) > 6_000);
    }

    #[test]
    fn a_container_that_is_newer_than_the_backup_is_adopted_and_never_deleted_as_unknown() {
        let (mut world, known) = restored();
        world.core.rules.unknown_container = UnknownContainer::Delete;
        let newer = || replica(known.0 + 500, State::Closed, 7, 10);
        let mut commands = world.report(1, newer());
        commands.extend(world.beat_plain(1));
        assert!(kinds(&commands).contains(&Type::ReregisterCommand));
        assert!(!kinds(&commands).contains(&Type::DeleteContainerCommand));

        world.report(1, newer());
        let ledger = &world.core.ledger;
        let adopted = ledger.container(ContainerId(known.0 + 500)).unwrap();
        assert_eq!((adopted.state, adopted.sequence), (ContainerState::Closed, 7));
        assert_eq!(adopted.owner, ledger.container(known).unwrap().owner);
    }

    #[test]
    fn an_erasure_coded_container_is_adopted_by_a_parity_replica_of_the_named_config() {
        let (mut world, known) = restored();
        world.core.rules.unknown_container = UnknownContainer::Delete;
        let id = ContainerId(known.0 + 500);
        let config = |text| ReplicationConfig::parse("EC", text).unwrap();
        let mut adopted_as = |named: Option<&'static str>, index| {
            world.core.rules.adopted_ec = named.map(|text| match config(text) {
                ReplicationConfig::Ec(ec) => ec,
                other => panic!("{other}"),
            });
            let replica = ContainerReplicaProto {
                replica_index: Some(index),
                ..replica(id.0, State::Closed, 0, 10)
            };
            assert!(!kinds(&world.report(1, replica)).contains(&Type::DeleteContainerCommand));
            world.core.ledger.container(id).map(|container| container.replication)
        };
        assert_eq!(adopted_as(None, 4), None);
        assert_eq!(adopted_as(Some("rs-6-3-1024k"), 4), None);
        assert_eq!(adopted_as(Some("rs-3-2-1024k"), 4), Some(config("rs-3-2-1024k")));
    }

    #[test]
    fn a_container_beyond_the_skipped_ids_is_not_adopted() {
        let (mut world, _) = restored();
        world.report(1, replica(1 << 40, State::Closed, 7, 10));
        assert!(world.core.ledger.container(ContainerId(1 << 40)).is_none());
    }
}
