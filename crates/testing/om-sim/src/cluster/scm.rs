//! One SCM: block ids, the deletion queue, epochs, holds and the protection of backups.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use hadoop_rpc::client::{CallError, CallId};
use hdds_client::RpcTransport;
use hdds_proto::container::scm_container_location_response::Status;
use hdds_proto::container::{
    GetFailedDeletedBlocksTxnRequestProto, GetFailedDeletedBlocksTxnResponseProto,
    ScmContainerLocationResponse,
};
use hdds_proto::hdds::{DeletedBlocksTransactionInfo, GetScmInfoResponseProto};
use hdds_proto::recovery::{self, Command, Request, Response};
use ozone_db::{Batch, MemoryStore};
use prost::Message;
use scm_core::block::DeletedKeyBlock;
use scm_core::ledger::sequence;
use scm_core::{Core, Identity, Ledger, Millis, ReplicatedCall, Rules, ScmError};

use super::{CLUSTER_ID, Cluster};
use crate::pause;

pub struct Scm(Core);

impl Scm {
    pub fn new(now: Millis) -> Self {
        Self::start(now, |_| ())
    }

    pub fn rebuilt(now: Millis) -> Self {
        Self::start(now, |ledger| {
            ledger.skip_lost_history(now, &mut Batch::default()).expect("the tables are empty")
        })
    }

    fn start(now: Millis, repair: impl FnOnce(&mut Ledger)) -> Self {
        let tables = MemoryStore::default();
        let mut ledger = Ledger::load(&tables, now).expect("tables in memory are readable");
        ledger.start_sequences(&tables, 0).expect("and writable");
        repair(&mut ledger);
        let identity = Identity { cluster_id: CLUSTER_ID.to_owned(), scm_id: "scm".to_owned() };
        let rules = Rules { wait_after_safe_mode_ms: 0, ..Rules::default() };
        let mut core = Core::new(identity, rules, ledger, 0, now);
        core.machine_is_ready(now);
        core.become_leader(1, now);
        core.force_exit_safe_mode(now);
        Self(core)
    }

    fn commit(&mut self, calls: Vec<ReplicatedCall>, now: Millis) {
        for call in calls {
            let is_applied = self.0.ledger.apply(&call, now, &mut Batch::default()).is_ok();
            self.0.settled(&call, is_applied, now);
        }
    }

    /// Repeats an attempt until the ids that it needs are allocated.
    fn with_ids<T>(&mut self, now: Millis, attempt: impl Fn(&mut Core) -> Option<T>) -> T {
        loop {
            let (result, calls) = (attempt(&mut self.0), self.0.take_calls(now));
            self.commit(calls, now);
            if let Some(result) = result {
                return result;
            }
        }
    }

    pub fn next_local_id(&mut self, now: Millis) -> i64 {
        self.with_ids(now, |core| core.next_id(sequence::LOCAL_ID))
    }

    pub fn queue_deletion(&mut self, blocks: &[DeletedKeyBlock], now: Millis) {
        let call = self.with_ids(now, |core| core.plan_deletion(blocks, now));
        self.commit(vec![call], now);
    }

    /// Runs a round of block deletion, and returns the transactions that have left the queue.
    /// This SCM knows no container, so it removes a transaction at the point where it would send it to datanodes.
    pub fn delete_blocks(&mut self, now: Millis) -> Vec<DeletedBlocksTransactionInfo> {
        let mut queued = self.queued(0);
        self.0.delete_blocks(now);
        let calls = self.0.take_calls(now);
        self.commit(calls, now);
        queued.retain(|transaction| self.0.ledger.deleted.get(transaction.tx_id()).is_none());
        queued
    }

    pub fn queued(&self, start: i64) -> Vec<DeletedBlocksTransactionInfo> {
        let queued = self.0.ledger.deleted.after(start - 1).map(|transaction| {
            DeletedBlocksTransactionInfo {
                tx_id: Some(transaction.tx_id),
                container_id: Some(transaction.container_id),
                local_id: transaction.local_id.clone(),
                ..Default::default()
            }
        });
        queued.collect()
    }

    pub fn recovery(&mut self, command: &Command, now: Millis) -> Result<Response, ScmError> {
        let plan = self.0.plan_recovery(command, now)?;
        if plan.must_wait {
            return Err(ScmError::new(
                hdds_proto::block::Status::IoException,
                "the command must wait",
            ));
        }
        self.commit(plan.calls, now);
        Ok(Response { protection: plan.protection, ..self.0.recovery_response(Some(command), now) })
    }
}

/// The connection of `ozone admin recovery release`.
pub struct Connection(pub Cluster);

impl RpcTransport for Connection {
    fn call(
        &self,
        method: &'static str,
        _: CallId,
        request: Bytes,
    ) -> BoxFuture<'_, Result<Bytes, CallError>> {
        Box::pin(async move {
            pause::point().await;
            self.serve(method, request).map(Bytes::from).map_err(|error| CallError::Remote {
                class: "org.apache.hadoop.hdds.scm.exceptions.SCMException".to_owned(),
                message: error.to_string(),
                fatal: false,
            })
        })
    }
}

impl Connection {
    fn serve(&self, method: &str, request: Bytes) -> anyhow::Result<Vec<u8>> {
        let mut servers = self.0.lock();
        Ok(match method {
            recovery::METHOD => match Request::decode(request)?.command {
                Some(command) => servers.recovery(command)?.encode_to_vec(),
                None => servers.scm.0.recovery_response(None, servers.now()).encode_to_vec(),
            },
            "listPendingDeletions" => {
                let start = GetFailedDeletedBlocksTxnRequestProto::decode(request)?.start_tx_id();
                GetFailedDeletedBlocksTxnResponseProto {
                    deleted_blocks_transactions: servers.scm.queued(start),
                }
                .encode_to_vec()
            }
            _ => {
                let info = GetScmInfoResponseProto {
                    cluster_id: CLUSTER_ID.to_owned(),
                    ..Default::default()
                };
                ScmContainerLocationResponse {
                    status: Status::Ok.into(),
                    get_scm_info_response: Some(Box::new(info)),
                    ..Default::default()
                }
                .encode_to_vec()
            }
        })
    }
}
