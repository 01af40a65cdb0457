//! What the leader does with a write before it is logged: checks, names, ids, time, data keys, blocks.

use std::sync::Arc;

use hadoop_rpc::server::CallContext;
use om_core::command::identity::grants;
use om_core::command::{Caller, Intent};
use om_core::leader::{self, Needs};
use om_core::{Failure, FeatureLevel, OmError, Operation, command};
use om_proto::extended::Extended;
use om_proto::{OmRequest, Status};
use ozone_daemon::tasks;

use crate::allocator::{self, BlockAllocator};
use crate::directory_quotas::{Admission, DirectoryQuotas};
use crate::encryption::KeyProvider;
use crate::ha::agreement;
use crate::ha::change::Membership;
use crate::new_blocks::{Pipelines, add_pipelines, check_located};
use crate::raft_handle::{RaftHandle, kind_of, stamp_layout_version};
use crate::reserved_blocks::Reserved;
use crate::security::AccessControl;
use crate::settings::Settings;
use crate::synced_lengths::SyncedLengths;
use crate::tables::Tables;
use crate::upgrade::Upgrade;
use crate::vault;

/// Prepares the writes of clients, and those of the trash emptier.
pub(crate) struct Preparer {
    pub settings: Arc<Settings>,
    pub tables: Arc<Tables>,
    pub upgrade: Arc<Upgrade>,
    pub membership: Arc<Membership>,
    pub access: Arc<AccessControl>,
    pub blocks: Arc<BlockAllocator>,
    pub lengths: Arc<SyncedLengths>,
    pub raft: Arc<RaftHandle>,
    pub quotas: Arc<DirectoryQuotas>,
    /// The KMS client for encrypted buckets, if a KMS is configured.
    pub key_provider: Option<Arc<KeyProvider>>,
}

/// The sender of a write.
#[derive(Clone, Copy)]
pub(crate) enum Origin<'a> {
    Client(&'a CallContext),
    /// A service of the OM, as this user.
    Service(&'a str),
}

/// What the leader keeps until a request is applied.
#[derive(Default)]
pub(crate) struct Prepared {
    _admissions: Vec<Admission>,
    /// The pipelines of the allocated blocks, for the response.
    pub pipelines: Pipelines,
}

impl Preparer {
    /// Makes a request ready for the log.
    pub async fn prepare(
        &self,
        origin: Origin<'_>,
        operation: &mut Operation,
        request: &mut OmRequest,
    ) -> Result<Prepared, OmError> {
        self.prepare_with(origin, operation, request, None).await
    }

    /// Prepares a request for the log, using the client's `reserved` block, if any, instead of a
    /// new one.
    pub async fn prepare_with(
        &self,
        origin: Origin<'_>,
        operation: &mut Operation,
        request: &mut OmRequest,
        reserved: Option<&Reserved>,
    ) -> Result<Prepared, OmError> {
        let user = match origin {
            Origin::Client(context) => &*context.user,
            Origin::Service(user) => user,
        };
        stamp_layout_version(request);
        self.upgrade.check(request)?;
        agreement::check_members(&self.membership, &self.tables, request).await?;
        // What a request creates gets an ACL for the primary group of its user, or of the owner of a new volume.
        if let Some(create) = &request.create_volume_request {
            self.access.groups.resolve(&create.volume_info.owner_name).await;
        }
        self.access.groups.resolve(user).await;
        self.settings.clock.catch_up().await;
        let caller = match origin {
            Origin::Client(context) => self.access.sender(request, context),
            Origin::Service(user) => Caller { intent: Intent::Service, ..self.access.caller(user) },
        };
        let term = self.raft.term();
        let needs = self.tables.look(|ns| leader::prepare(operation, request, ns, &caller, term));
        let Needs { blocks: wanted, quota, lengths } = needs.map_err(Failure::into_error)?;
        if let Some(Extended::ChangeIdentity(change)) = operation.extended()
            && let Some(newcomer) = grants::newcomer(change)
        {
            Box::pin(self.check_objects(newcomer)).await?;
        }
        let admitted = self.quotas.admit(quota, self.raft.term(), &self.tables).await;
        let admissions = admitted.map_err(Failure::into_error)?;
        self.upgrade.prepared.check(kind_of(request))?;
        if let Some(provider) = &self.key_provider {
            provider.provide_keys(&self.tables, request).await?;
        }
        if let Some(query) = lengths {
            Box::pin(self.lengths.provide(&self.tables, query, request)).await?;
        }
        vault::seal(&self.settings.rules, request)?;
        self.blocks.note_commit(request);
        let mut prepared = Prepared { _admissions: admissions, pipelines: Vec::new() };
        if let Some(reserved) = reserved {
            let location = allocator::reserved_location(reserved, wanted.as_ref())?;
            command::provide(request, vec![location]);
        } else if let Some(wanted) = wanted {
            let mut blocks;
            (blocks, prepared.pipelines) = self.blocks.allocate(request, &wanted).await?;
            check_located(&blocks, &prepared.pipelines);
            // Below this level the pipelines are logged too, because an older member would send the logged response to a retry as it is.
            if self.tables.agreed().level < FeatureLevel::INTEGRITY {
                add_pipelines(&mut blocks, &prepared.pipelines);
            }
            self.access.let_write(user, &mut blocks).await;
            command::provide(request, blocks);
        }
        Ok(prepared)
    }

    async fn check_objects(&self, newcomer: grants::Newcomer) -> Result<(), OmError> {
        let (tables, settings) = (self.tables.clone(), self.settings.clone());
        let checked = tasks::spawn_blocking(move || {
            tables.look(|ns| newcomer.check_objects(ns, settings.current_rules()))
        });
        let failed = |error| {
            OmError::new(Status::InternalError, format!("Failed to search the objects: {error}"))
        };
        checked.await.map_err(failed)?.map_err(Failure::into_error)
    }
}
