//! Applies committed Raft log entries: updates the in-memory state and adds the changed rows to a
//! write batch.
//!
//! Apply is deterministic except for `now`, which only records when a container or pipeline entered
//! its state. Java Ozone also takes that time from each SCM's own clock.

use std::collections::BTreeSet;

use hdds_proto::hdds::{
    ContainerInfoProto, DeletedBlocksTransaction, DeletedBlocksTransactionSummary, NodeType,
};
use hdds_types::container::UNKNOWN_OWNER;
use hdds_types::{ContainerEvent, ContainerId, ContainerState, PipelineId, PipelineState};
use ozone_db::Batch;
use prost::Message;

use super::{Container, Ledger, Pipeline, Rejection};
use crate::log::Answer;
use crate::{Millis, ReplicatedCall, tables};

impl Ledger {
    /// Applies a committed call.
    ///
    /// # Errors
    /// The current state does not allow the call. Nothing is changed in that case.
    pub fn apply(
        &mut self,
        call: &ReplicatedCall,
        now: Millis,
        batch: &mut Batch,
    ) -> Result<Answer, Rejection> {
        self.version += 1;
        let answer = self.apply_call(call, now, batch);
        self.check_invariants();
        answer
    }

    fn apply_call(
        &mut self,
        call: &ReplicatedCall,
        now: Millis,
        batch: &mut Batch,
    ) -> Result<Answer, Rejection> {
        match call {
            ReplicatedCall::AddContainer(info) => self.add_container(info, batch),
            ReplicatedCall::RemoveContainer(id) => self.remove_container(*id, batch),
            ReplicatedCall::UpdateContainerInfo(info) => self.replace_container(info, batch),
            ReplicatedCall::UpdateContainerState { id, event, sequence } => {
                self.update_container(*id, *event, *sequence, now, batch)
            }
            ReplicatedCall::RestoreContainer { id, to } => {
                self.restore_container(*id, *to, now, batch)
            }
            ReplicatedCall::AddPipeline(wire) => self.add_pipeline(wire, now, batch),
            ReplicatedCall::RemovePipeline(id) => self.remove_pipeline(*id, batch),
            ReplicatedCall::UpdatePipelineState { id, state } => {
                self.update_pipeline(*id, *state, now, batch)
            }
            ReplicatedCall::AddTransactions { transactions, summary } => {
                self.add_transactions(transactions, batch);
                self.put_summary(summary.as_ref(), batch);
                Ok(Answer::Void)
            }
            ReplicatedCall::RemoveTransactions { ids, summary } => {
                for id in ids {
                    tables::DELETED_BLOCKS.delete(batch, id);
                    self.deleted.transactions.remove(id);
                }
                self.put_summary(summary.as_ref(), batch);
                Ok(Answer::Void)
            }
            ReplicatedCall::AllocateBatch { name, expected, last } => {
                if self.last_id(name) != *expected {
                    return Ok(Answer::Boolean(false));
                }
                self.sequences.insert(name.clone(), *last);
                tables::SEQUENCE_IDS.put(batch, name, last);
                Ok(Answer::Boolean(true))
            }
            ReplicatedCall::SaveConfiguration { service, value } => {
                tables::SERVICE_SETTINGS.put(batch, service, &value.to_vec());
                self.settings.insert(service.clone(), value.clone());
                Ok(Answer::Void)
            }
            ReplicatedCall::DeleteConfiguration { service } => {
                tables::SERVICE_SETTINGS.delete(batch, service);
                self.settings.remove(service);
                Ok(Answer::Void)
            }
            ReplicatedCall::AddFinalizingMark => {
                self.finalizing = true;
                tables::META.put(batch, &tables::FINALIZING_KEY.to_owned(), &String::new());
                Ok(Answer::Void)
            }
            ReplicatedCall::RemoveFinalizingMark => {
                self.finalizing = false;
                tables::META.delete(batch, &tables::FINALIZING_KEY.to_owned());
                Ok(Answer::Void)
            }
            ReplicatedCall::FinalizeLayoutFeature(version) => {
                let key = tables::LAYOUT_VERSION_KEY.to_owned();
                tables::META.put(batch, &key, &version.to_string());
                self.layout = Some(self.layout_version().max(version.max(&0).cast_unsigned()));
                Ok(Answer::Void)
            }
            ReplicatedCall::StoreCertificate { serial, certificate, role } => {
                let (serial, certificate) = (serial.to_vec(), certificate.to_vec());
                tables::VALID_CERTIFICATES.put(batch, &serial, &certificate);
                if *role == i32::from(NodeType::Scm) {
                    tables::SCM_CERTIFICATES.put(batch, &serial, &certificate);
                }
                Ok(Answer::Void)
            }
            ReplicatedCall::RemoveCertificates(serials) => {
                for serial in serials.iter().map(|serial| serial.to_vec()) {
                    tables::VALID_CERTIFICATES.delete(batch, &serial);
                    tables::SCM_CERTIFICATES.delete(batch, &serial);
                }
                Ok(Answer::Void)
            }
            // Secret keys are not stored in any table.
            ReplicatedCall::UpdateKeys(_) | ReplicatedCall::WithoutEffect(_) => Ok(Answer::Void),
        }
    }

    fn add_container(
        &mut self,
        info: &ContainerInfoProto,
        batch: &mut Batch,
    ) -> Result<Answer, Rejection> {
        let container = Container::from_proto(info, self).ok_or_else(|| {
            Rejection::scm(format!("container {} is malformed", info.container_id))
        })?;
        if !self.containers.contains_key(&container.id) {
            put_container(&container, batch);
            self.insert_container(container);
        }
        Ok(Answer::Void)
    }

    fn remove_container(
        &mut self,
        id: ContainerId,
        batch: &mut Batch,
    ) -> Result<Answer, Rejection> {
        if self.kept.containers.remove(&id) {
            tables::CONTAINERS.delete(batch, &id.0.cast_signed());
            return Ok(Answer::Void);
        }
        let container =
            self.containers.remove(&id).ok_or_else(|| Rejection::container_not_found(id))?;
        self.count(container.state, container.replication, false);
        self.leave_pipeline(id, container.pipeline);
        tables::CONTAINERS.delete(batch, &id.0.cast_signed());
        Ok(Answer::Void)
    }

    /// Updates a container's record from `info`, and keeps what this SCM has observed. Owner and
    /// replication config change only in an adopted container, which has no pipeline.
    fn replace_container(
        &mut self,
        info: &ContainerInfoProto,
        batch: &mut Batch,
    ) -> Result<Answer, Rejection> {
        let sent = Container::from_proto(info, self).ok_or_else(|| {
            Rejection::scm(format!("container {} is malformed", info.container_id))
        })?;
        let container = self
            .containers
            .get_mut(&sent.id)
            .ok_or_else(|| Rejection::container_not_found(sent.id))?;
        container.suppressed = sent.suppressed;
        container.reported |= sent.was_reported();
        container.delete_transaction = container.delete_transaction.max(sent.delete_transaction);
        container.sequence = container.sequence.max(sent.sequence);
        let (state, before) = (container.state, container.replication);
        if container.pipeline.is_none() && &*sent.owner != UNKNOWN_OWNER {
            (container.owner, container.replication) = (sent.owner, sent.replication);
        }
        put_container(container, batch);
        let after = container.replication;
        self.count(state, before, false);
        self.count(state, after, true);
        // Safe mode no longer waits for a suppressed container.
        self.deleted_now.iter_mut().filter(|_| sent.suppressed).for_each(|ids| ids.push(sent.id));
        Ok(Answer::Void)
    }

    /// Applies a life cycle event to a container. As in Java Ozone, the event has no effect if the
    /// container is unknown or has already reached the target state.
    fn update_container(
        &mut self,
        id: ContainerId,
        event: ContainerEvent,
        sequence: i64,
        now: Millis,
        batch: &mut Batch,
    ) -> Result<Answer, Rejection> {
        let Some(container) = self.containers.get_mut(&id) else { return Ok(Answer::Void) };
        let from = container.state;
        let to = from.on(event).map_err(|error| Rejection {
            class: "org.apache.hadoop.ozone.common.statemachine.InvalidStateTransitionException",
            message: format!("container {id}: {error}"),
        })?;
        container.sequence = container.sequence.max(sequence);
        self.move_container(id, to, now, batch);
        Ok(Answer::Void)
    }

    fn restore_container(
        &mut self,
        id: ContainerId,
        to: ContainerState,
        now: Millis,
        batch: &mut Batch,
    ) -> Result<Answer, Rejection> {
        let container = self.container(id).ok_or_else(|| Rejection::container_not_found(id))?;
        let is_gone = matches!(container.state, ContainerState::Deleting | ContainerState::Deleted);
        if !is_gone || !matches!(to, ContainerState::Closed | ContainerState::QuasiClosed) {
            return Err(Rejection::scm(format!(
                "container {id} cannot be restored from {} to {to}",
                container.state
            )));
        }
        if let Some(container) = self.containers.get_mut(&id) {
            container.update_sequence();
        }
        self.move_container(id, to, now, batch);
        Ok(Answer::Void)
    }

    /// Sets a container's state without validating the transition, and updates the counts and
    /// indexes.
    fn move_container(
        &mut self,
        id: ContainerId,
        to: ContainerState,
        now: Millis,
        batch: &mut Batch,
    ) {
        let now = self.wall(now);
        let Some(container) = self.containers.get_mut(&id) else { return };
        let (from, pipeline) = (container.state, container.pipeline);
        let replication = container.replication;
        if from == to {
            return;
        }
        container.state = to;
        container.state_entered_ms = now;
        put_container(container, batch);
        self.count(from, replication, false);
        self.count(to, replication, true);
        if to == ContainerState::Deleting
            && let Some(deleted) = &mut self.deleted_now
        {
            deleted.push(id);
        }
        if from == ContainerState::Open {
            self.leave_pipeline(id, pipeline);
        }
    }

    /// Stores deletion transactions, and records in each container the highest transaction id that
    /// concerns it.
    fn add_transactions(&mut self, transactions: &[DeletedBlocksTransaction], batch: &mut Batch) {
        let mut touched = BTreeSet::new();
        for transaction in transactions {
            tables::DELETED_BLOCKS.put(batch, &transaction.tx_id, transaction);
            self.deleted.transactions.insert(transaction.tx_id, transaction.clone());
            let id = ContainerId(transaction.container_id.max(0).cast_unsigned());
            if let Some(container) = self.containers.get_mut(&id) {
                container.delete_transaction = container.delete_transaction.max(transaction.tx_id);
                touched.insert(id);
            }
        }
        for container in touched.iter().filter_map(|id| self.containers.get(id)) {
            put_container(container, batch);
        }
    }

    fn leave_pipeline(&mut self, id: ContainerId, pipeline: Option<PipelineId>) {
        let Some(pipeline) = pipeline else { return };
        if let Some(open) = self.open.get_mut(&pipeline) {
            open.remove(&id);
            if open.is_empty() {
                self.open.remove(&pipeline);
            }
        }
    }

    fn add_pipeline(
        &mut self,
        wire: &hdds_proto::hdds::Pipeline,
        now: Millis,
        batch: &mut Batch,
    ) -> Result<Answer, Rejection> {
        let pipeline = Pipeline::from_proto(wire, now)
            .ok_or_else(|| Rejection::scm("the pipeline is malformed".to_owned()))?;
        if self.pipelines.contains_key(&pipeline.id) {
            return Err(Rejection::scm(format!("Duplicate pipeline ID {} detected.", pipeline.id)));
        }
        tables::PIPELINES.put(batch, &pipeline.id, wire);
        self.insert_pipeline(pipeline);
        Ok(Answer::Void)
    }

    fn remove_pipeline(&mut self, id: PipelineId, batch: &mut Batch) -> Result<Answer, Rejection> {
        let pipeline = self.pipeline(id).ok_or_else(|| Rejection::pipeline_not_found(id))?;
        if pipeline.state != PipelineState::Closed {
            return Err(Rejection {
                class: "org.apache.hadoop.hdds.scm.pipeline.InvalidPipelineStateException",
                message: format!("Pipeline with {id} is not yet closed"),
            });
        }
        if let Some(pipeline) = self.pipelines.remove(&id) {
            for member in &pipeline.members {
                if let Some(of_member) = self.by_node.get_mut(member) {
                    of_member.remove(&id);
                }
            }
        }
        tables::PIPELINES.delete(batch, &id);
        Ok(Answer::Void)
    }

    fn update_pipeline(
        &mut self,
        id: PipelineId,
        state: PipelineState,
        now: Millis,
        batch: &mut Batch,
    ) -> Result<Answer, Rejection> {
        let pipeline =
            self.pipelines.get_mut(&id).ok_or_else(|| Rejection::pipeline_not_found(id))?;
        // A closed pipeline stays closed, even if an entry that opens it was still in flight.
        if pipeline.state != PipelineState::Closed && pipeline.state != state {
            if state == PipelineState::Closed {
                self.carried.remove(pipeline);
            }
            pipeline.state = state;
            pipeline.state_entered_ms = now;
        }
        tables::PIPELINES.put(batch, &id, &pipeline.to_proto());
        let (replication, state) = (pipeline.replication, pipeline.state);
        self.index_pipeline(id, replication, state);
        Ok(Answer::Void)
    }

    fn put_summary(
        &mut self,
        summary: Option<&DeletedBlocksTransactionSummary>,
        batch: &mut Batch,
    ) {
        let Some(summary) = summary else { return };
        self.deleted.summary = *summary;
        let key = tables::DELETED_BLOCKS_SUMMARY_KEY.to_owned();
        tables::SERVICE_SETTINGS.put(batch, &key, &summary.encode_to_vec());
    }
}

fn put_container(container: &Container, batch: &mut Batch) {
    tables::CONTAINERS.put(batch, &container.id.0.cast_signed(), &container.to_proto());
}
