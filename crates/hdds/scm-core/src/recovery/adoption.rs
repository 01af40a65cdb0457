//! Adopts containers that `scm.db` lacks, because it was restored from a backup, comes from the
//! only surviving SCM, or is empty.
//!
//! Datanodes report which containers exist, and the OM's keys give the replication config and owner
//! of each. A replicated container is adopted at its first report, as RATIS/THREE without an owner,
//! so that reads need not wait for the OM's scan. An erasure-coded one cannot be read or repaired
//! without its config, and waits.

use std::collections::{BTreeMap, BTreeSet};

use hdds_proto::hdds::{ContainerInfoProto, ContainerReplicaProto};
use hdds_proto::recovery::{Describe, Hold};
use hdds_types::container::UNKNOWN_OWNER;
use hdds_types::{
    ContainerEvent, ContainerId, ContainerState, DatanodeId, Ec, EcCodec, PipelineState,
    ReplicationConfig, ReplicationFactor, archive, lost_ids,
};
use ozone_db::Batch;
use prost::Message;
use rustc_hash::{FxHashMap, FxHashSet};
use smallvec::SmallVec;

use super::OWN_HOLD;
use crate::block::LOCAL_IDS_PER_SECOND_MAX;
use crate::ledger::load::local_id_start;
use crate::ledger::{Container, sequence};
use crate::{Core, Ledger, Millis, Rejection, ReplicatedCall, convert};

/// The service configuration key for the range of container ids to adopt; the value is
/// `FIRST LAST OWNER`. Earlier releases adopt only up to `LAST`, and assume `OWNER`; this one
/// writes [`ANY_LAST`].
const LOST_CONTAINERS: &str = "OzonideLostContainers";
const ANY_LAST: u64 = u64::MAX;
/// The maximum unknown containers that are tracked. Further ones are reported again after these are
/// adopted.
const UNKNOWN_MAX: usize = 100_000;
/// The numbers of data and parity blocks of the EC configs that Ozone allows by default.
const USUAL_CODES: [(u32, u32); 3] = [(3, 2), (6, 3), (10, 4)];

/// For each id sequence, an allocation rate that no cluster sustains. It determines how many ids
/// are skipped after a restore.
const IDS_PER_SECOND_MAX: [(&str, u64); 4] = [
    (sequence::LOCAL_ID, LOCAL_IDS_PER_SECOND_MAX),
    (sequence::DELETED_TRANSACTION_ID, 100_000),
    (sequence::CONTAINER_ID, 100),
    (sequence::CERTIFICATE_ID, 10),
];

/// What the leader has observed of containers that its tables lack.
#[derive(Default)]
pub struct Adoption {
    /// The unknown containers, each with the datanodes that reported it and their replica indexes.
    unknown: BTreeMap<ContainerId, SmallVec<[(DatanodeId, u8); 3]>>,
    /// The OM services that have no key in an unknown or ownerless container.
    unreferenced: FxHashMap<ContainerId, SmallVec<[String; 1]>>,
    /// The containers whose adoption is proposed but not applied yet.
    pub(crate) proposed: FxHashSet<ContainerId>,
    /// When a container was last adopted. Until its datanodes have reported again, it seems to lack replicas.
    pub(crate) last_ms: Millis,
}

impl Adoption {
    /// Whether no container is unknown, and none has been adopted since the start.
    pub(crate) fn is_idle(&self) -> bool {
        self.unknown.is_empty() && self.last_ms == 0
    }

    /// Removes a datanode's replicas of unknown containers, except for the containers that `kept`
    /// accepts.
    pub(crate) fn retain_replicas(&mut self, node: DatanodeId, kept: impl Fn(ContainerId) -> bool) {
        self.unknown.retain(|id, replicas| {
            replicas.retain(|(holder, _)| *holder != node || kept(*id));
            !replicas.is_empty()
        });
    }
}

/// Whether replicas with these indexes can belong to a container with this config.
fn fits(replication: ReplicationConfig, mut indexes: impl Iterator<Item = u8>) -> bool {
    match replication {
        ReplicationConfig::Ec(ec) => {
            indexes.all(|index| (1..=ec.data + ec.parity).contains(&index.into()))
        }
        _ => indexes.all(|index| index == 0),
    }
}

impl Ledger {
    /// Prepares tables that lack a part of their history. Pipelines and open containers are closed: datanodes may have left them.
    ///
    /// # Errors
    /// A row does not allow its change.
    pub fn skip_lost_history(&mut self, now: Millis, batch: &mut Batch) -> Result<(), Rejection> {
        let mut calls =
            self.lost_history_calls(self.last_container().map_or(1, |id| id.0 + 1), now);
        calls.extend(self.doubt_kept(now));
        let open =
            self.containers_from(ContainerId(0)).filter(|it| it.state == ContainerState::Open);
        calls.extend(open.map(|container| ReplicatedCall::UpdateContainerState {
            id: container.id,
            event: ContainerEvent::Finalize,
            sequence: 0,
        }));
        for id in self.pipelines().map(|pipeline| pipeline.id) {
            calls.push(ReplicatedCall::UpdatePipelineState { id, state: PipelineState::Closed });
            calls.push(ReplicatedCall::RemovePipeline(id));
        }
        calls.iter().try_for_each(|call| self.apply(call, now, batch).map(drop))
    }

    /// Returns the calls that put block deletions on hold, enable the adoption of containers from
    /// id `first` on, and advance every sequence beyond the ids that may be in use.
    fn lost_history_calls(&self, first: u64, now: Millis) -> Vec<ReplicatedCall> {
        let since_ms = self.wall(now);
        let first = self.lost_containers().map_or(first, |(known, _)| known.min(first));
        let save = |key: &str, value: Vec<u8>| ReplicatedCall::SaveConfiguration {
            service: key.to_owned(),
            value: value.into(),
        };
        let mut calls = vec![
            save(OWN_HOLD, Hold { since_ms, ..Hold::default() }.encode_to_vec()),
            save(LOST_CONTAINERS, format!("{first} {ANY_LAST} {UNKNOWN_OWNER}").into()),
        ];
        for (name, rate) in IDS_PER_SECOND_MAX {
            let expected = self.last_id(name);
            let base = if name == sequence::LOCAL_ID { local_id_start(since_ms) } else { 0 };
            let last =
                lost_ids::skip(expected.cast_unsigned(), base.cast_unsigned(), rate, since_ms);
            let last = i64::try_from(last).unwrap_or(i64::MAX);
            calls.push(ReplicatedCall::AllocateBatch { name: name.to_owned(), expected, last });
        }
        calls
    }

    /// Returns the first and last id of the containers to adopt, as stored under
    /// [`LOST_CONTAINERS`].
    fn lost_containers(&self) -> Option<(u64, u64)> {
        let mut words = std::str::from_utf8(self.setting(LOST_CONTAINERS)?).ok()?.split(' ');
        Some((words.next()?.parse().ok()?, words.next()?.parse().ok()?))
    }

    /// Whether these tables were ever restored, recovered or rebuilt.
    pub fn has_lost_history(&self) -> bool {
        self.lost_containers().is_some()
    }

    /// Whether a container with this id belongs to a lost history.
    fn is_lost(&self, id: ContainerId) -> bool {
        self.lost_containers().is_some_and(|(first, _)| first <= id.0)
    }

    /// Whether the lost history may have emptied and deleted a container.
    fn may_be_deleted(&self, container: &Container) -> bool {
        container.replicas.is_empty()
            && container.was_reported()
            && !container.suppressed
            && !matches!(container.state, ContainerState::Deleting | ContainerState::Deleted)
            && self.holds_for_lost_history()
    }

    /// Whether the hold that a restore, recovery or rebuild of SCM begins is still in force.
    pub(crate) fn holds_for_lost_history(&self) -> bool {
        self.own_hold().is_some_and(|hold| hold.is_for_lost_history())
    }

    /// The adopted containers that still exist.
    fn adopted(&self) -> impl Iterator<Item = &Container> {
        let first = self.lost_containers().map_or(u64::MAX, |(first, _)| first);
        let is_adopted =
            |it: &&Container| it.pipeline.is_none() && it.state != ContainerState::Deleted;
        self.containers_from(ContainerId(first)).filter(is_adopted)
    }
}

impl Core {
    /// Handles a reported replica of a container that the tables lack. Returns true if the
    /// container belongs to a lost history.
    pub(crate) fn adopt(
        &mut self,
        node: DatanodeId,
        id: ContainerId,
        report: &ContainerReplicaProto,
        now: Millis,
    ) -> bool {
        if !self.ledger.is_lost(id) {
            return false;
        }
        let index = report.replica_index().cast_unsigned();
        let replication = match self.rules.adopted_ec {
            _ if index == 0 => Some(ReplicationConfig::Ratis(ReplicationFactor::Three)),
            // Only a parity index distinguishes a container of this EC config from those of a
            // narrower one.
            Some(ec) if index > ec.data && index <= ec.data + ec.parity => {
                Some(ReplicationConfig::Ec(ec))
            }
            _ => None,
        };
        self.note_unknown(node, id, u8::try_from(index).unwrap_or(u8::MAX));
        if let Some(call) =
            replication.and_then(|it| self.adoption_call(id, it, UNKNOWN_OWNER, now))
        {
            self.propose(call);
        }
        true
    }

    /// Records a replica of an unknown container. Returns true if the container was not reported
    /// before.
    pub(crate) fn note_unknown(&mut self, node: DatanodeId, id: ContainerId, index: u8) -> bool {
        let unknown = &mut self.adoption.unknown;
        let is_new = !unknown.contains_key(&id);
        if is_new && unknown.len() >= UNKNOWN_MAX {
            self.early.insert(node);
            return false;
        }
        let replicas = unknown.entry(id).or_default();
        replicas.retain(|(holder, _)| *holder != node);
        replicas.push((node, index));
        is_new
    }

    /// Returns the call that adopts a container in state CLOSING; `None` if its adoption is already
    /// proposed.
    fn adoption_call(
        &mut self,
        id: ContainerId,
        replication: ReplicationConfig,
        owner: &str,
        now: Millis,
    ) -> Option<ReplicatedCall> {
        self.adoption.proposed.insert(id).then_some(())?;
        self.note(format!("adopting container {id} as {replication}: it is newer than scm.db"));
        let (kind, replication_factor, ec_replication_config) =
            convert::replication_proto(replication);
        Some(ReplicatedCall::AddContainer(Box::new(ContainerInfoProto {
            container_id: id.0.cast_signed(),
            state: convert::container_state_proto(ContainerState::Closing).into(),
            state_enter_time: Some(self.ledger.wall(now).cast_signed()),
            owner: owner.to_owned(),
            replication_factor,
            replication_type: kind.into(),
            ec_replication_config,
            reported: Some(true),
            ..ContainerInfoProto::default()
        })))
    }

    /// A call that adds a container has been applied or has failed. After the last adoption, the datanodes report again.
    pub(crate) fn adoption_settled(&mut self, id: ContainerId, now: Millis) {
        if !self.adoption.proposed.remove(&id) {
            return;
        }
        self.adoption.last_ms = now;
        let replicas = self.adoption.unknown.remove(&id).unwrap_or_default();
        self.early.extend(replicas.into_iter().map(|(node, _)| node));
        self.leader.closing.insert(id, now + self.rules.close_wait_ms);
        if self.adoption.proposed.is_empty() {
            for node in std::mem::take(&mut self.early) {
                self.require_registration(node, now);
            }
        }
    }

    fn unknown_ids(&self) -> impl Iterator<Item = ContainerId> {
        self.adoption.unknown.keys().copied().filter(|id| self.ledger.container(*id).is_none())
    }

    /// The unknown containers that are not erasure-coded, with their datanodes.
    pub(super) fn unknown_replicated(
        &self,
    ) -> impl Iterator<Item = (ContainerId, impl Iterator<Item = DatanodeId>)> {
        let unknown = self.unknown_ids().map(|id| (id, &self.adoption.unknown[&id]));
        let replicated =
            unknown.filter(|(_, replicas)| replicas.iter().all(|(_, index)| *index == 0));
        replicated.map(|(id, replicas)| (id, replicas.iter().map(|(node, _)| *node)))
    }

    /// Whether datanodes have containers that no OM has examined yet, while this SCM has not skipped their ids.
    pub(crate) fn may_reuse_container_ids(&self) -> bool {
        self.unknown_ids()
            .any(|id| !self.ledger.is_lost(id) && !self.adoption.unreferenced.contains_key(&id))
    }

    /// How many reported containers the tables lack: those that keys may refer to, and those that no key does.
    pub fn unknown_containers(&self) -> (usize, usize) {
        let unreferenced =
            self.unknown_ids().filter(|id| self.adoption.unreferenced.contains_key(id));
        let unreferenced = unreferenced.count();
        (self.unknown_ids().count() - unreferenced, unreferenced)
    }

    /// Returns the unknown or adopted containers whose replication config the OM `service` has not
    /// described yet. Without a service, returns all containers that a description may change.
    pub(super) fn undescribed_containers(&self, service: Option<&str>) -> Vec<u64> {
        // An SCM of an earlier release would not apply a correction, so containers from its
        // restores wait for an administrator.
        let is_own_restore =
            self.ledger.lost_containers().is_some_and(|(_, last)| last == ANY_LAST);
        let adopted = self
            .ledger
            .adopted()
            .filter(|it| service.is_none() || is_own_restore && &*it.owner == UNKNOWN_OWNER);
        let is_examined = |id: &ContainerId| {
            let services = self.adoption.unreferenced.get(id).into_iter().flatten();
            services.into_iter().any(|other| Some(&**other) == service)
        };
        let known = self.ledger.containers_from(ContainerId(0)).take_while(|_| service.is_none());
        let gone = known.filter(|it| self.ledger.may_be_deleted(it));
        let all = self.unknown_ids().chain(adopted.chain(gone).map(|it| it.id));
        all.filter(|id| !is_examined(id)).map(|id| id.0).collect()
    }

    pub(super) fn plan_adoption(
        &mut self,
        describe: &Describe,
        now: Millis,
    ) -> Vec<ReplicatedCall> {
        let Describe { owner, containers, adopts_unreferenced } = describe;
        let has_one_owner = *adopts_unreferenced && self.is_only_service(owner);
        let (mut calls, mut first_lost) = (Vec::new(), None::<u64>);
        for description in containers {
            let id = ContainerId(description.container);
            let stated = description.replication.split_once('/');
            let stated = stated.and_then(|(kind, it)| ReplicationConfig::parse(kind, it).ok());
            // A container without replicas or keys is only hidden from reports and safe mode, since
            // a datanode that is down may still have it.
            if let Some(gone) = self.ledger.container(id)
                && *adopts_unreferenced
                && stated.is_none()
                && archive::service_of(&gone.owner).unwrap_or(&gone.owner) == owner
                && self.ledger.may_be_deleted(gone)
            {
                let hidden = ContainerInfoProto { suppressed: Some(true), ..gone.to_proto() };
                calls.push(ReplicatedCall::UpdateContainerInfo(Box::new(hidden)));
                continue;
            }
            let Some(indexes) = self.replica_indexes(id) else { continue };
            if stated.is_none() && self.ledger.container(id).is_some_and(Container::is_archive) {
                continue;
            }
            let replication = match stated {
                Some(stated) if fits(stated, indexes.iter().copied()) => stated,
                None if has_one_owner => self.likely_replication(id, &indexes),
                _ => {
                    if let Some(stated) = stated {
                        self.note(format!(
                            "the replicas of container {id} do not fit {stated}, the config of its keys"
                        ));
                    }
                    let services = self.adoption.unreferenced.entry(id).or_default();
                    services.extend((!services.contains(owner)).then(|| owner.clone()));
                    continue;
                }
            };
            self.adoption.unreferenced.remove(&id);
            match self.ledger.container(id) {
                Some(known) if (known.replication, &*known.owner) == (replication, owner) => {}
                Some(known) => {
                    let corrected =
                        Container { replication, owner: owner.as_str().into(), ..known.clone() };
                    calls.push(ReplicatedCall::UpdateContainerInfo(Box::new(corrected.to_proto())));
                }
                None => {
                    if stated.is_some() && !self.ledger.is_lost(id) {
                        first_lost = Some(first_lost.unwrap_or(id.0).min(id.0));
                    }
                    calls.extend(self.adoption_call(id, replication, owner, now));
                }
            }
        }
        let Some(first) = first_lost else { return calls };
        self.note(
            "keys refer to containers that scm.db lacks; block deletions are on hold until `ozone admin recovery release`".to_owned(),
        );
        let first = if self.ledger.first_container().is_none() { 1 } else { first };
        let lost = self.ledger.lost_history_calls(first, now);
        for call in &lost {
            if let ReplicatedCall::AllocateBatch { name, last, .. } = call {
                self.ids.pass(name, *last);
            }
        }
        [lost, calls].concat()
    }

    /// Returns the reported replica indexes of an unknown or adopted container; `None` for any
    /// other container.
    fn replica_indexes(&self, id: ContainerId) -> Option<Vec<u8>> {
        match self.ledger.container(id) {
            Some(known) => (known.pipeline.is_none() && self.ledger.is_lost(id))
                .then(|| known.replicas.iter().map(|replica| replica.index).collect()),
            None => Some(self.adoption.unknown.get(&id)?.iter().map(|(_, index)| *index).collect()),
        }
    }

    /// Guesses the replication config of a container that no key refers to. The guess matters only
    /// until the container is reclaimed or a restored key corrects it.
    fn likely_replication(&self, id: ContainerId, indexes: &[u8]) -> ReplicationConfig {
        let highest = u32::from(indexes.iter().copied().max().unwrap_or(0));
        let writers = match self.ledger.container(id) {
            Some(known) if &*known.owner != UNKNOWN_OWNER || indexes.is_empty() => {
                return known.replication;
            }
            Some(known) if known.state != ContainerState::Closed => known
                .replicas
                .iter()
                .map(|it| it.origin.unwrap_or(it.node))
                .collect::<BTreeSet<_>>()
                .len(),
            _ => indexes.len(),
        };
        if highest == 0 {
            let factor =
                if writers == 1 { ReplicationFactor::One } else { ReplicationFactor::Three };
            return ReplicationConfig::Ratis(factor);
        }
        let rs = |(data, parity)| {
            ReplicationConfig::Ec(Ec { codec: EcCodec::Rs, data, parity, chunk_bytes: 1 << 20 })
        };
        let mut in_use: Vec<_> = self.ledger.replications().collect();
        in_use.sort_by_key(ToString::to_string);
        let candidates = in_use.into_iter().chain(USUAL_CODES.map(rs));
        let fitting = candidates.filter(|it| fits(*it, indexes.iter().copied()));
        fitting.min_by_key(|it| it.required_nodes()).unwrap_or(rs((highest - 1, 1)))
    }
}
