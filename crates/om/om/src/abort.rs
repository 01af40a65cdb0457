//! A client aborts a key that it opened, or returns reserved blocks (`om_proto::abort`).

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use hadoop_rpc::server::RpcError;
use om_core::command::{self, key::abort};
use om_core::reserved::ReservationChange;
use om_proto::abort::{Abort, OpenKeyId};
use om_proto::{DeleteOpenKeysRequest, OmRequest, OmResponse, Type};
use parking_lot::Mutex;

use crate::outstanding::Session;
use crate::parts::Service;
use crate::submit::{encode, error_response};

/// The maximum number of open keys whose writers are tracked. The oldest are evicted first.
const WRITERS_MAX: usize = 100_000;

/// The users who opened keys at this Ozone Manager. A row names only the owner, who may be another user.
#[derive(Default)]
pub(crate) struct Writers(Mutex<BTreeMap<Session, Arc<str>>>);

impl Writers {
    pub fn opened(&self, session: Session, user: &Arc<str>) {
        let mut writers = self.0.lock();
        writers.insert(session, user.clone());
        if writers.len() > WRITERS_MAX {
            writers.pop_first();
        }
    }

    pub fn closed(&self, session: Session) {
        self.0.lock().remove(&session);
    }

    fn of(&self, session: Session) -> Option<Arc<str>> {
        self.0.lock().get(&session).cloned()
    }
}

fn entry(body: DeleteOpenKeysRequest) -> OmRequest {
    OmRequest {
        cmd_type: Type::DeleteOpenKeys.into(),
        delete_open_keys_request: Some(Box::new(body)),
        ..OmRequest::default()
    }
}

impl Service {
    /// Aborts an open key or releases reserved blocks for `user`. The operation is idempotent.
    pub(crate) async fn abort(
        &self,
        user: &str,
        request: &OmRequest,
        abort: Abort,
    ) -> Result<Bytes, RpcError> {
        let logged = match abort {
            Abort::Key(id) => {
                let opened_by = self.blocks.writers.of(id.client_id);
                match self.tables.look(|ns| abort::plan(ns, &id, user, opened_by.as_deref())) {
                    Ok(Some(plan)) => Some(self.delete_open_key(&id, plan).await?),
                    Ok(None) => None,
                    Err(failure) => return Ok(error_response(request, failure.into_error())),
                }
            }
            Abort::UnusedBlocks { mut local_ids, .. } => {
                self.blocks.reserved.cancel(user, &mut local_ids);
                match local_ids.is_empty() {
                    true => None,
                    false => Some(self.raft.write_own(releasing(local_ids)).await?),
                }
            }
            _ => None,
        };
        Ok(encode(&logged.unwrap_or_else(|| *command::reply_to(request))))
    }

    /// Logs the plan that aborts an open key.
    pub(crate) async fn delete_open_key(
        &self,
        id: &OpenKeyId,
        plan: DeleteOpenKeysRequest,
    ) -> Result<OmResponse, RpcError> {
        let reply = self.raft.write_own(entry(plan)).await?;
        self.blocks.pool.ended(id.client_id);
        self.blocks.writers.closed(id.client_id);
        Ok(reply)
    }
}

/// The entry that removes the rows of reserved blocks. For members that know no reservations, it deletes no open keys
/// and does nothing else.
pub(crate) fn releasing(release: Vec<i64>) -> OmRequest {
    let agreed = Some(ReservationChange { reserve: None, release }.encoded());
    OmRequest { agreed, ..entry(DeleteOpenKeysRequest::default()) }
}
