//! The server's part of bucket snapshots: reads, diff jobs, and the checkpoints of Java Ozone's format.
//!
//! How snapshots are stored is in [`om_core::snapshots`], and their background work in `service/snapshots.rs`.

mod checkpoints;
mod diff_jobs;
mod diff_requests;
pub(crate) mod export;

use bytes::Bytes;
use hadoop_rpc::server::{CallContext, RpcError};
use om_core::command::snapshot::inside::{self, Inside};
use om_core::snapshots::View;
use om_core::{Failure, TableCache};
use om_proto::{OmRequest, Status};

pub(crate) use checkpoints::{FOLDER, SnapshotCheckpoints};
pub(crate) use diff_jobs::{DiffJobs, DiffSettings};

use crate::parts::Service;
use crate::submit::error_response;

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

    async fn enter(
        &self,
        context: &CallContext,
        request: &OmRequest,
    ) -> Result<Option<(Inside, View)>, Failure> {
        let inside = self.tables.look(|ns| {
            inside::enter(
                request,
                ns,
                &self.access.sender(request, &context.user, &context.principal),
            )
        })?;
        let Some(inside) = inside else { return Ok(None) };
        let checkpoints = self.tables.checkpoints.clone();
        let is_checkpoint = inside.snapshot.is_checkpoint;
        let open = move || Ok((inside.snapshot.view(&|id| checkpoints.open(id))?, inside));
        let opened =
            if is_checkpoint { tokio::task::spawn_blocking(open).await } else { Ok(open()) };
        let opened: Result<_, Failure> =
            opened.map_err(|error| Failure::new(Status::InternalError, error.to_string()))?;
        opened.map(|(view, inside)| Some((inside, view)))
    }
}
