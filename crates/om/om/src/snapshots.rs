//! The server's part of bucket snapshots: reads, restore plans, diff jobs, and the checkpoints of Java Ozone's format.
//!
//! How snapshots are stored is in [`om_core::snapshots`], and their background work in `service/snapshots.rs`.

mod checkpoints;
mod diff_jobs;
mod diff_requests;
pub(crate) mod export;

use std::sync::Arc;

use bytes::Bytes;
use hadoop_rpc::server::{CallContext, RpcError};
use om_core::command::snapshot::inside::{self, Inside};
use om_core::command::snapshot::restore;
use om_core::snapshots::View;
use om_core::{Failure, Namespace, TableCache, command};
use om_proto::snapshot::PlanRestore;
use om_proto::{OmRequest, Status};
use ozone_daemon::tasks;

pub(crate) use checkpoints::{FOLDER, SnapshotCheckpoints};
pub(crate) use diff_jobs::{DiffJobs, DiffSettings};

use crate::parts::Service;
use crate::raft_handle::ReadLease;
use crate::submit::{encode, error_response};

impl Service {
    /// Serves a read whose name begins with `.snapshot/<name>`.
    pub(crate) async fn read_snapshot(
        &self,
        tables: &TableCache,
        context: &CallContext,
        request: &OmRequest,
    ) -> Result<Bytes, RpcError> {
        let (inside, view) = match self.enter(context, request).await {
            Ok(Some(entered)) => entered,
            Ok(None) => return self.read_from(tables, None, context, request).await,
            Err(failure) => return Ok(error_response(request, failure.into_error())),
        };
        let reply = self.read_from(tables, Some(view), context, &inside.request).await?;
        Ok(match self.tables.look(|ns| inside.snapshot.check_still_active(ns)) {
            Ok(()) => inside.answer(&reply).into(),
            Err(failure) => error_response(request, failure.into_error()),
        })
    }

    /// Serves one page of the plan of a restore.
    pub(crate) async fn plan_restore(
        self: &Arc<Self>,
        context: &CallContext,
        request: Box<OmRequest>,
        query: PlanRestore,
    ) -> Result<Bytes, RpcError> {
        self.raft.check_leader()?;
        self.raft.await_readable(ReadLease::of(&request)).await?;
        let (service, context) = (self.clone(), context.clone());
        let planned = tasks::spawn_blocking(move || {
            let Service { tables, access, raft, .. } = &*service;
            let flushed = match tables.look(|ns| restore::needs_flush(&query, ns)) {
                true => tables.buffer.write_for_usage().map_err(Failure::Store),
                false => Ok(()),
            };
            let cache = tables.current.open().ok_or_else(|| raft.installing())?;
            let (agreed, caller) = (tables.agreed(), access.sender(&request, &context));
            let mut reply = command::reply_to(&request);
            let plan = |()| restore::plan(&query, &Namespace::new(&cache, &agreed), &caller);
            match flushed.and_then(plan) {
                Ok(plan) => plan.write_to(&mut reply),
                Err(failure) => command::set_error(&mut reply, failure.into_error()),
            }
            Ok(encode(&reply))
        });
        planned.await.map_err(|error| RpcError::io(format!("failed to plan a restore: {error}")))?
    }

    async fn enter(
        &self,
        context: &CallContext,
        request: &OmRequest,
    ) -> Result<Option<(Inside, View)>, Failure> {
        let inside = self
            .tables
            .look(|ns| inside::enter(request, ns, &self.access.sender(request, context)))?;
        let Some(inside) = inside else { return Ok(None) };
        let checkpoints = self.tables.checkpoints.clone();
        let is_checkpoint = inside.snapshot.is_checkpoint;
        let open = move || Ok((inside.snapshot.view(&|id| checkpoints.open(id))?, inside));
        let opened = if is_checkpoint { tasks::spawn_blocking(open).await } else { Ok(open()) };
        let opened: Result<_, Failure> =
            opened.map_err(|error| Failure::new(Status::InternalError, error.to_string()))?;
        opened.map(|(view, inside)| Some((inside, view)))
    }
}
