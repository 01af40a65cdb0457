//! The connection to the OM, and its reads.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use hadoop_rpc::client::{CallError, CallId};
use hdds_client::RpcTransport;
use om_core::command::snapshot::{inside, restore};
use om_core::command::{self, Answer, job};
use om_core::leader::rejection;
use om_core::snapshots::diff;
use om_core::{Failure, Namespace, TableCache, references};
use om_proto::extended::{self, Extended};
use om_proto::fsck::{Inconsistency, Referrer, ScanResponse, ScanState, Scope, ServiceInfo};
use om_proto::recovery::{EpochResponse, JobStep};
use om_proto::{OmRequest, Status, Type};
use prost::Message;

use super::{ADMIN, CLUSTER_ID, Cluster, SERVICE, Servers};
use crate::pause;

/// The connection of a user's client.
pub struct Connection {
    pub cluster: Cluster,
    pub user: &'static str,
    pub client: [u8; 16],
}

impl RpcTransport for Connection {
    fn call(
        &self,
        method: &'static str,
        id: CallId,
        request: Bytes,
    ) -> BoxFuture<'_, Result<Bytes, CallError>> {
        Box::pin(async move {
            // The retry of a lost reply does not pause, because the oracle must learn of a write in the step that has applied it.
            let call = (self.client, id.call.cast_unsigned().into());
            if !self.cluster.lock().lost_replies.contains(&call) {
                pause::point().await;
                self.cluster.transit().await;
            }
            match method {
                om_proto::recovery::METHOD => Ok(encode(&self.cluster.lock().epoch())),
                om_proto::fsck::METHOD => Ok(encode(&self.cluster.lock().scan_references())),
                _ => {
                    let step = JobStep::of(&request);
                    let mut request =
                        OmRequest::decode(request).expect("the client encodes requests");
                    if method == extended::METHOD {
                        request.set_cmd_type(extended::CARRIER);
                    }
                    let mut reply = self.submit(id, step, request).await;
                    if let Some(step) = step {
                        reply =
                            self.cluster.with_ns(|ns| reply.map(|it| job::announce(ns, step, it)));
                    }
                    self.cluster.transit().await;
                    reply
                }
            }
        })
    }
}

impl Connection {
    async fn submit(
        &self,
        id: CallId,
        step: Option<JobStep>,
        request: OmRequest,
    ) -> Result<Bytes, CallError> {
        if request.cmd_type() == Type::ListS3Users
            && std::mem::take(&mut self.cluster.lock().fails_user_listing)
        {
            let failure = Failure::new(Status::InternalError, "failed to read a table");
            return Ok(rejection(&request, failure.into_error()));
        }
        if Extended::from_request(&request)
            .map_or_else(|| command::is_read(&request), |it| it.is_read())
        {
            return Ok(self.cluster.lock().read(self.user, &request, true));
        }
        let ends_write = request.commit_key_request.as_ref().is_some_and(|commit| !commit.hsync())
            || matches!(
                request.cmd_type(),
                Type::CommitMultiPartUpload
                    | Type::CompleteMultiPartUpload
                    | Type::AbortMultiPartUpload
            );
        let repeatable = ends_write.then(|| (self.user, request.clone()));
        let attempt = ((self.client, id.call.cast_unsigned().into()), id.retry > 0);
        let reply = self.cluster.submit(self.user, attempt, step, request).await?;
        let mut servers = self.cluster.lock();
        if !servers.lost_replies.remove(&attempt.0) {
            servers.repeatable.extend(repeatable.filter(|_| reply.status() == Status::Ok));
        }
        if std::mem::take(&mut servers.loses_reply) {
            servers.lost_replies.insert(attempt.0);
            servers.om.fail_over();
            return Err(leader_lost());
        }
        Ok(encode(&reply))
    }
}

impl Servers {
    /// Serves a read; with `locates`, its blocks get their pipelines.
    pub fn read(&self, user: &str, request: &OmRequest, locates: bool) -> Bytes {
        self.try_read(user, request, locates)
            .unwrap_or_else(|failure| rejection(request, failure.into_error()))
    }

    fn try_read(&self, user: &str, request: &OmRequest, locates: bool) -> Result<Bytes, Failure> {
        let (ns, caller) = (self.ns(), self.caller(user));
        if let Some(query) = Extended::from_request(request) {
            let mut reply = command::reply_to(request);
            if let Extended::PlanRestore(query) = &query {
                if restore::needs_flush(query, &ns) {
                    self.om.flush();
                }
                restore::plan(query, &ns, &caller)?.write_to(&mut reply);
            } else if let Extended::ReadInode(query) = &query {
                if query.needs_flush() {
                    self.om.flush();
                }
                extended::write_result(&command::inode::read(query, &ns, &caller)?, &mut reply);
            } else if let Extended::ReadGuards(query) = &query {
                extended::write_result(
                    &command::server::guards::read(query, &ns, &caller)?,
                    &mut reply,
                );
            } else if let Extended::ReadIdentity(query) = &query {
                extended::write_result(&command::identity::read(query, &ns, &caller)?, &mut reply);
            } else {
                self.om.flush();
                om_core::usage::read(&query, &ns, &caller)?.write_to(&mut reply);
            }
            return Ok(encode(&reply));
        }
        if inside::is_inside(request)
            && let Some(inside) = inside::enter(request, &ns, &caller)?
        {
            let view = ns.with_view(inside.snapshot.view(&|id| self.om.open_snapshot(id))?);
            return Ok(inside
                .answer(&self.read_from(&view, user, &inside.request, locates))
                .into());
        }
        Ok(self.read_from(&ns, user, request, locates))
    }

    fn read_from(
        &self,
        ns: &Namespace<'_>,
        user: &str,
        request: &OmRequest,
        locates: bool,
    ) -> Bytes {
        match command::read(request, ns, &self.caller(user))
            .expect("no client asks for the service list")
        {
            Answer::Encoded(bytes) => bytes,
            Answer::Message { mut reply, locate } => {
                let keys = command::keys_in(&mut reply).into_iter().filter(|_| locate && locates);
                let lists = keys.flat_map(|key| &mut key.key_location_list);
                lists
                    .flat_map(|list| &mut list.key_locations)
                    .for_each(|it| self.blocks.locate(it));
                encode(&reply)
            }
            Answer::Stored(rows) => {
                let pipeline =
                    |container| locates.then(|| encode(&self.blocks.pipeline(container)));
                rows.encode(&pipeline).expect("the rows are well-formed")
            }
        }
    }

    /// The report of a diff job.
    pub fn snapshot_diff(
        &self,
        bucket: (&str, &str),
        snapshots: (&str, &str),
    ) -> Result<Vec<diff::Entry>, Failure> {
        let pair =
            command::snapshot::diff::pair(bucket, snapshots, &self.ns(), &self.caller(ADMIN))?;
        let limits = diff::Limits { changes_max: usize::MAX, is_cancelled: &|| false };
        Ok(diff::replayable(
            &pair.compare(&self.ns(), &|id| self.om.open_snapshot(id), limits)?,
            pair.bucket.layout.is_tree(),
        ))
    }

    fn epoch(&mut self) -> EpochResponse {
        let (owner, cluster_id) = (SERVICE.to_owned(), CLUSTER_ID.to_owned());
        EpochResponse {
            epoch: self.epoch.clone(),
            is_on_hold: self.is_on_hold(),
            owner,
            cluster_id,
        }
    }

    /// All references to blocks, in one page.
    pub fn scan_references(&self) -> ScanResponse {
        let service = Some(ServiceInfo { epoch: self.epoch.number, ..ServiceInfo::default() });
        let mut page = Page(
            ScanResponse { state: ScanState::Finished.into(), service, ..ScanResponse::default() },
            self,
        );
        references::scan(&self.ns(), &Scope::default(), &mut page).expect("the scope exists");
        page.0
    }
}

struct Page<'a>(ScanResponse, &'a Servers);

impl references::Sink for Page<'_> {
    fn inconsistency(&mut self, found: Inconsistency) {
        self.0.inconsistencies.push(found);
    }

    fn referrer(&mut self, referrer: Referrer) -> ControlFlow<()> {
        self.0.referrers.push(referrer);
        ControlFlow::Continue(())
    }

    fn problem(&mut self, message: String) {
        self.0.problems.push(message);
    }

    fn open_snapshot(&mut self, id: &str) -> Result<Arc<TableCache>, String> {
        self.1.om.open_snapshot(id)
    }
}

pub(super) fn leader_lost() -> CallError {
    let class = "org.apache.hadoop.ozone.om.exceptions.OMLeaderNotReadyException".to_owned();
    CallError::Remote { class, message: "the leader has changed".to_owned(), fatal: false }
}

pub(super) fn encode(message: &impl Message) -> Bytes {
    message.encode_to_vec().into()
}
