//! The workers of the supervisor: they take commands from its queue and execute them on this datanode.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use hdds_proto::hdds::{DatanodeDetailsProto, ReconstructEcContainersCommandProto};
use hdds_types::{ContainerId, OperationalState};
use ozone_daemon::tasks;
use rand::seq::SliceRandom;

use super::{ReplicationCommand, ReplicationSupervisor, Task};
use crate::node::{Node, Services};
use crate::replication::reconstruct::Reconstruction;
use crate::replication::transfer::{Peer, SuspectSource, pull, push};
use crate::scanner;

impl ReplicationSupervisor {
    /// Changes the number of concurrent replications. Those in progress are finished.
    pub(crate) fn set_streams_max(node: &Arc<Node>, limit: usize) {
        let supervisor = &node.replication;
        supervisor.streams_max.store(limit, Ordering::Relaxed);
        let Some(services) = node.services() else { return };
        (0..supervisor.queued()).for_each(|_| supervisor.start_worker(node, &services));
    }

    /// Queues a command, unless it is a duplicate or the queue is full. It starts when a worker is
    /// free.
    pub fn add(node: &Arc<Node>, services: &Arc<Services>, job: ReplicationCommand) {
        let supervisor = &node.replication;
        supervisor.metrics.requested.inc();
        {
            let mut state = supervisor.state.lock();
            if state.waiting.len() >= supervisor.settings.queue_limit {
                tracing::warn!(
                    container = %job.container(),
                    "the replication queue is full; dropped a command"
                );
                return;
            }
            if !state.known.insert(job.aim()) {
                return;
            }
            state.urgent += u32::from(job.is_urgent());
            let at = (!job.is_urgent(), state.next);
            state.next += 1;
            state.waiting.insert(at, (job, Instant::now()));
            state.check();
        }
        supervisor.start_worker(node, services);
    }

    fn workers_max(&self, node: &Node) -> usize {
        let base = self.streams_max.load(Ordering::Relaxed).max(1);
        match node.identity.lock().state {
            OperationalState::InService => base,
            _ => (base as f64 * self.settings.out_of_service_factor.max(1.0)) as usize,
        }
    }

    fn start_worker(&self, node: &Arc<Node>, services: &Arc<Services>) {
        let most = self.workers_max(node);
        let began = self.running.fetch_update(Ordering::AcqRel, Ordering::Acquire, |running| {
            (running < most).then_some(running + 1)
        });
        if began.is_err() {
            return;
        }
        let (node, services, stop) = (node.clone(), services.clone(), node.stop.clone());
        node.tasks.clone().spawn(async move {
            stop.run_until_cancelled(node.replication.work(&node, &services)).await;
        });
    }

    /// Executes commands until none is queued, or the limit has dropped below the number of workers.
    async fn work(&self, node: &Arc<Node>, services: &Arc<Services>) {
        loop {
            let most = self.workers_max(node);
            let job = {
                let mut state = self.state.lock();
                let is_needed = self.running.load(Ordering::Acquire) <= most;
                match is_needed.then(|| state.waiting.pop_first()).flatten() {
                    Some((_, (job, queued))) => {
                        self.metrics.queued_ms.add(queued.elapsed().as_millis() as u64);
                        job
                    }
                    None => {
                        // Decrement under the lock, so that a command added now can start a new
                        // worker.
                        self.running.fetch_sub(1, Ordering::AcqRel);
                        return;
                    }
                }
            };
            Box::pin(self.carry_out(node, services, &job)).await;
            self.state.lock().finish(&job);
        }
    }

    async fn carry_out(
        &self,
        node: &Arc<Node>,
        services: &Arc<Services>,
        job: &ReplicationCommand,
    ) {
        let id = job.container();
        if !node.leadership.counts(job.term) || !node.is_in_time(id, job.deadline) {
            self.metrics.late.inc();
            return;
        }
        let (began, mut bytes) = (Instant::now(), 0);
        let copied = match &job.command {
            Task::Replicate(command) => match &command.target {
                Some(to) => self.push(node, services, id, to, &mut bytes).await.map(|()| true),
                None => self.pull(node, services, id, &command.sources, &mut bytes).await,
            },
            Task::Reconstruct(command) => {
                Box::pin(self.reconstruct(node, services, command, &mut bytes)).await.map(|()| true)
            }
        };
        if let Some(status) = job.command.status(copied.is_ok()) {
            node.outbox.command_done(&status);
        }
        let is_reconstruction = matches!(job.command, Task::Reconstruct(_));
        match copied {
            Ok(true) => {
                let took = began.elapsed();
                self.metrics.done.took(took);
                self.metrics.bytes.add(bytes);
                if is_reconstruction {
                    tracing::info!(container = %id, bytes, ?took, "container reconstructed");
                } else {
                    tracing::info!(container = %id, bytes, ?took, "container replicated");
                }
            }
            Ok(false) => self.metrics.skipped.inc(),
            Err(error) => {
                self.metrics.failed.inc();
                self.metrics.failed_bytes.add(bytes);
                self.metrics.failed_ms.add(began.elapsed().as_millis() as u64);
                if is_reconstruction {
                    tracing::warn!(container = %id, "failed to reconstruct container: {error:#}");
                } else {
                    tracing::warn!(container = %id, "failed to replicate container: {error:#}");
                }
                // Scan the suspect replica, so that SCM does not choose it as a source again. No
                // throttle is used, since the export has just read it at full speed.
                if let Some(container) =
                    services.store.get(id).filter(|_| error.is::<SuspectSource>())
                {
                    let (node, services) = (node.clone(), services.clone());
                    let scan = move || scanner::scan(&node, &services, &container, 0);
                    // A panic there is logged by the runtime.
                    let _ = tasks::spawn_blocking(scan).await;
                }
            }
        }
    }

    async fn reconstruct(
        &self,
        node: &Node,
        services: &Services,
        command: &ReconstructEcContainersCommandProto,
        written: &mut u64,
    ) -> anyhow::Result<()> {
        let datanodes = node.peers()?;
        let mut task = Reconstruction::new(command, services.store.clone(), datanodes)?;
        (task.security, task.pace) = (node.security.clone(), self.pace());
        task.run(written).await
    }

    async fn push(
        &self,
        node: &Node,
        services: &Services,
        id: ContainerId,
        target: &DatanodeDetailsProto,
        transferred: &mut u64,
    ) -> anyhow::Result<()> {
        let (by_name, compression) = (node.settings.use_host_names, self.settings.compression);
        let (store, dialer) = (&services.store, node.dialer()?);
        let peer = Peer { datanode: target, by_name, dialer: &dialer, probes: &node.peers()? };
        push(store, id, peer, compression, self.pace.clone(), transferred).await
    }

    /// Downloads a replica, trying the sources in random order. Returns `false` if it exists
    /// already or this datanode is not in service.
    async fn pull(
        &self,
        node: &Node,
        services: &Services,
        id: ContainerId,
        sources: &[DatanodeDetailsProto],
        transferred: &mut u64,
    ) -> anyhow::Result<bool> {
        if services.store.get(id).is_some()
            || node.identity.lock().state != OperationalState::InService
        {
            return Ok(false);
        }
        let mut sources: Vec<&DatanodeDetailsProto> = sources.iter().collect();
        sources.shuffle(&mut rand::rng());
        let probes = node.peers()?;
        sources.sort_by_cached_key(|source| {
            hdds_client::Node::from_wire(source).is_some_and(|peer| probes.is_silent(&peer))
        });
        let (by_name, compression) = (node.settings.use_host_names, self.settings.compression);
        let reserve_bytes = node.settings.store.container_bytes_max;
        let dialer = node.dialer()?;
        let mut last = anyhow::anyhow!("the command lists no source datanode");
        for source in sources {
            let peer = Peer { datanode: source, by_name, dialer: &dialer, probes: &probes };
            match pull(&services.store, id, peer, compression, reserve_bytes, transferred).await {
                Ok(()) => return Ok(true),
                Err(error) => last = error.context(format!("from {}", source.host_name)),
            }
        }
        Err(last)
    }
}
