//! Dispatches OM requests to their handlers, one file per request type, and defines the phases of a
//! write.
//!
//! ```text
//!  prepare  leader   names checked, links followed, time and ids stamped; returns the blocks needed
//!  provide  leader   the blocks that the server got from SCM
//!  apply    every OM, pure: reject or edit, then respond
//!  read     leader, pure: from unflushed rows and the store
//! ```
//! Handlers have no locks, spans, metrics or audit logging: the dispatcher and the server own them.

pub mod acl;
mod adopt;
pub mod bucket;
mod extended;
pub mod file;
pub mod identity;
pub mod inode;
pub mod job;
pub mod key;
#[expect(deprecated, reason = "the field of the parts is where 2.2.0 keeps them")]
pub mod multipart;
mod old_clients;
mod prefetch;
pub mod revocations;
pub mod server;
pub mod snapshot;
pub mod tenant;
pub mod trash;
mod unserved;
pub mod volume;

use std::collections::BTreeSet;

use bytes::Bytes;
use hdds_proto::hdds::ExcludeListProto;
use hdds_types::ReplicationConfig;
use om_proto::disks::DiskRequest;
use om_proto::{KeyInfo, KeyLocation, OmRequest, OmResponse, Status, Type};
use ozone_db::{CodecError, DbError};

use crate::FeatureLevel;
use crate::error::{Failure, OmError};
use crate::namespace::cache::Change;
use crate::namespace::{At, Namespace};
use crate::rules::extension::Extension;
use crate::rules::operation::Operation;
use crate::rules::request_type::{self, Route, writes};
use crate::rules::reserved::ReservationChange;
use crate::rules::rights::links::AuthorizedSource;
use crate::rules::snapshots::checkpoints::{self};
use crate::rules::{inheritance, limits, permissions, protected_directories, rights, settlement};

pub use crate::rules::caller::{Caller, Groups, Intent};
pub use crate::rules::transaction::{Effect, Transaction};
pub use adopt::adopt;
pub use prefetch::prefetch;
pub use unserved::unserved;

/// Blocks that a request needs before it can be logged.
#[derive(Clone, PartialEq, Debug)]
pub struct BlocksWanted {
    /// The number of blocks.
    pub count: usize,
    /// The replication config of the blocks.
    pub replication: ReplicationConfig,
    /// The datanodes, containers and pipelines that the client wants to avoid.
    pub exclude: ExcludeListProto,
}

/// A request that goes through the log.
pub trait Write {
    /// Validates the request on the leader, and adds the values that apply must not compute itself,
    /// such as times and ids.
    ///
    /// # Errors
    /// The error is returned to the client, and nothing is logged.
    fn prepare(
        &mut self,
        ns: &Namespace<'_>,
        caller: &Caller<'_>,
    ) -> Result<Option<BlocksWanted>, Failure>;

    /// Takes the blocks that [`Self::prepare`] asked for.
    fn provide(&mut self, blocks: Vec<KeyLocation>) {
        drop(blocks);
    }

    /// Runs on every OM: rejects the request or edits the namespace, and fills the reply.
    ///
    /// # Errors
    /// A rejection becomes the reply; a store failure stops the OM.
    fn apply(self, tx: &mut Transaction<'_, '_>) -> Result<(), Failure>;
}

/// The result of applying a log entry.
#[derive(Debug)]
pub struct Outcome {
    /// The response to the client.
    pub reply: Box<OmResponse>,
    /// The changed rows; empty if the request was rejected.
    pub changes: Vec<Change>,
    /// An action for the OM server in addition to the row changes.
    pub effect: Option<Effect>,
}

/// The answer to a query.
#[derive(Debug)]
pub enum Answer {
    /// A decoded response. If `locate` is set, the server must add the pipelines of its blocks.
    Message {
        /// The reply.
        reply: Box<OmResponse>,
        /// Whether blocks need their pipelines.
        locate: bool,
    },
    /// A response that the handler has already encoded.
    Encoded(Bytes),
    /// A reply to be encoded once the pipelines of its containers are known.
    Stored(Box<dyn Unlocated>),
}

/// A reply put together from stored rows, which lacks the pipelines of their blocks.
pub trait Unlocated: std::fmt::Debug + Send {
    /// The containers whose pipelines the reply needs.
    fn containers(&self) -> &BTreeSet<i64>;

    /// Encodes the whole reply. `pipelines` returns the encoded pipeline of a container; blocks of
    /// an unknown container get no pipeline.
    ///
    /// # Errors
    /// A row is malformed inside.
    fn encode(&self, pipelines: file::page::Pipelines<'_>) -> Result<Bytes, CodecError>;
}

impl Answer {
    fn plain(reply: Box<OmResponse>) -> Self {
        Self::Message { reply, locate: false }
    }
}

/// Whether a request is served without the log (`OmUtils.isReadOnly`).
pub fn is_read(request: &OmRequest) -> bool {
    match Type::try_from(request.cmd_type) {
        Ok(Type::EchoRpc) => {
            request.echo_rpc_request.as_ref().is_none_or(|echo| echo.read_only.unwrap_or(true))
        }
        Ok(kind) => matches!(
            request_type::of(kind).route,
            Route::Read | Route::Administration | Route::SnapshotDiff
        ),
        Err(_) => false,
    }
}

/// Creates the response to a request, initially with the status OK.
pub fn reply_to(request: &OmRequest) -> Box<OmResponse> {
    Box::new(OmResponse {
        cmd_type: request.cmd_type,
        trace_id: request.trace_id.clone(),
        success: Some(true),
        status: Status::Ok.into(),
        ..OmResponse::default()
    })
}

/// Turns a response into an error response.
pub fn set_error(reply: &mut OmResponse, error: OmError) {
    reply.success = Some(false);
    reply.status = error.status.into();
    reply.message = error.message;
}

/// Checks the limits and permissions of a write on the leader, and calls its [`Write::prepare`].
///
/// # Errors
/// See [`Write::prepare`]; INVALID_REQUEST where the request has no body,
/// NOT_SUPPORTED_OPERATION for kinds that are not served, PERMISSION_DENIED for what the caller may
/// not do.
pub fn prepare(
    request: &mut OmRequest,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<Option<BlocksWanted>, Failure> {
    prepare_decoded(&mut Operation::of_request(request), request, ns, caller)
}

/// [`prepare`], for a server that has decoded the request's `operation` already.
///
/// # Errors
/// As [`prepare`].
pub fn prepare_decoded(
    operation: &mut Operation,
    request: &mut OmRequest,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<Option<BlocksWanted>, Failure> {
    let ns = &ns.with_link_rule(caller).ahead();
    operation.check_level(ns)?;
    if old_clients::is_old(request) {
        old_clients::check_write(request, ns)?;
    }
    inheritance::strip(request, ns);
    limits::check(request)?;
    snapshot::check_new_name(request)?;
    let source = AuthorizedSource::of_request(request, ns);
    rights::check_links(operation, request, ns, caller)?;
    let wanted = match operation {
        Operation::Extended(extended) => {
            extended::prepare(extended, request, ns, caller).map(|()| None)
        }
        _ => prepare_one(request, ns, caller),
    };
    let wanted =
        wanted.map_err(|failure| rights::denial_or(failure, operation, request, ns, caller))?;
    rights::check(operation, request, ns, caller)?;
    let protected = protected_directories::check(operation, request, ns, caller.rules)?;
    inheritance::level_5::mark_kept_permission(request, ns, caller)?;
    if let Some(extended) = operation.extended() {
        request.agreed = Some(extended.clone().encoded());
    } else if request.rename_keys_request.is_some() {
        request.agreed =
            Some(Extension { now: Some(caller.now), ..Extension::default() }.encoded());
    } else {
        prefetch::keys(request, ns);
    }
    protected_directories::add_to_entry(protected, request, ns);
    if let Some(source) = source {
        source.add_to_entry(request);
    }
    Ok(wanted)
}

fn prepare_one(
    request: &mut OmRequest,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<Option<BlocksWanted>, Failure> {
    let route = request_type::of(request.cmd_type()).route;
    if route == Route::SecretWrite {
        let name = Type::GetS3Secret.as_str_name();
        let get = body(request.get_s3_secret_request.as_deref_mut(), name)?;
        if server::s3_secret::prepare_get(get, ns, caller)? {
            let drawn = server::s3_secret::draw(caller, &get.kerberos_id);
            request.update_get_s3_secret_request = Some(Box::new(drawn));
        }
        return Ok(None);
    }
    if route == Route::TenantWrite {
        return tenant::prepare(request, ns, caller).map(|()| None);
    }
    macro_rules! prepare_one {
        ($($kind:ident $field:ident $(.$args:ident)? $([$($property:tt)*])?,)*) => {
            match Type::try_from(request.cmd_type) {
                $(Ok(Type::$kind) => body(request.$field.as_deref_mut(), stringify!($kind))?
                    .prepare(ns, caller),)*
                other => Err(unsupported(other.ok(), request.cmd_type).into()),
            }
        };
    }
    writes!(prepare_one)
}

/// Passes allocated blocks to the [`Write::provide`] of a request.
pub fn provide(request: &mut OmRequest, blocks: Vec<KeyLocation>) {
    macro_rules! provide_one {
        ($($kind:ident $field:ident $(.$args:ident)? $([$($property:tt)*])?,)*) => {
            match Type::try_from(request.cmd_type) {
                $(Ok(Type::$kind) => {
                    if let Some(body) = request.$field.as_deref_mut() {
                        body.provide(blocks);
                    }
                })*
                _ => {}
            }
        };
    }
    writes!(provide_one);
}

/// Applies one logged request.
///
/// # Errors
/// The store failed: the replica must stop.
pub fn apply(mut request: Box<OmRequest>, at: At, ns: Namespace<'_>) -> Result<Outcome, DbError> {
    let source = AuthorizedSource::of_entry(&request, &ns);
    let mut ns = match &source {
        Some(source) => ns.with_link_rule(source),
        None => ns,
    };
    settlement::begin(&mut ns, at);
    ns.disk_request =
        DiskRequest::of(&request.client_id).filter(|_| ns.has_level(FeatureLevel::INTEGRITY));
    let mut reply = reply_to(&request);
    let user = request.user_info.take().and_then(|info| info.user_name).unwrap_or_default();
    let agreed = request.agreed.take().unwrap_or_default();
    let mut tx = Transaction {
        at,
        user: &user,
        is_s3: request.s3_authentication.is_some(),
        agreed: &agreed,
        ns: &mut ns,
        reply: &mut reply,
        effect: None,
    };
    let operation = Operation::of_entry(request.cmd_type(), &tx);
    let intent = operation.intent(&request);
    permissions::declare(tx.ns, permissions::requested(&operation, &request));
    let applied = protected_directories::enforce(&mut tx, |tx| match operation {
        Operation::Ozone(_) | Operation::Abort(_) => apply_to(&mut request, tx),
        Operation::Extended(extended) => extended::apply(&extended, &mut request, tx),
        Operation::ConversionStep(step) => step.apply(tx),
        Operation::SnapshotStep(step) => step.apply(tx),
    });
    let applied = applied.and_then(|()| settlement::finish(tx.ns, intent));
    let effect = tx.effect;
    match applied {
        Ok(()) => {
            ReservationChange::of(&agreed).apply(&mut ns, at);
            Ok(Outcome { reply, changes: ns.into_edits(), effect })
        }
        Err(Failure::Rejected(error)) => {
            set_error(&mut reply, error);
            Ok(Outcome { reply, changes: Vec::new(), effect: None })
        }
        Err(Failure::Store(error)) => Err(error),
    }
}

fn apply_to(request: &mut OmRequest, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
    if request.cmd_type == i32::from(Type::GetS3Secret) {
        let get = body(request.get_s3_secret_request.take(), Type::GetS3Secret.as_str_name())?;
        let drawn = request.update_get_s3_secret_request.take().map(|drawn| *drawn);
        return server::s3_secret::apply_get(*get, drawn, tx.ns, tx.reply);
    }
    if request.cmd_type == i32::from(Type::SetSnapshotProperty) {
        return server::snapshot_property::apply(request, tx.ns);
    }
    if request.cmd_type == i32::from(Type::SnapshotMoveTableKeys) {
        let moved = body(request.snapshot_move_table_keys_request.take(), "SnapshotMoveTableKeys")?;
        return checkpoints::move_rows(*moved, tx);
    }
    if request.cmd_type == i32::from(Type::SnapshotPurge) {
        return checkpoints::purge(
            body(request.snapshot_purge_request.as_deref(), "SnapshotPurge")?,
            tx,
        );
    }
    if let Some(applied) = server::delegation_token::apply(request, tx) {
        return applied;
    }
    if let Some(applied) = tenant::apply(request, tx) {
        return applied;
    }
    macro_rules! apply_one {
        ($($kind:ident $field:ident $(.$args:ident)? $([$($property:tt)*])?,)*) => {
            match Type::try_from(request.cmd_type) {
                $(Ok(Type::$kind) => body(request.$field.take().map(|body| *body), stringify!($kind))?
                    .apply(tx),)*
                other => Err(unsupported(other.ok(), request.cmd_type).into()),
            }
        };
    }
    writes!(apply_one)
}

fn body<T>(body: Option<T>, kind: &str) -> Result<T, OmError> {
    body.ok_or_else(|| {
        OmError::new(Status::InvalidRequest, format!("The {kind} request has no body"))
    })
}

fn unsupported(kind: Option<Type>, number: i32) -> OmError {
    let name = kind.map_or_else(|| number.to_string(), |kind| kind.as_str_name().to_owned());
    if kind.is_none_or(|kind| request_type::of(kind).route == Route::Unknown) {
        let message = format!("Unrecognized write command type request {name}");
        return OmError::new(Status::InvalidRequest, message);
    }
    let message = format!("{name} is not supported by this Ozone Manager");
    OmError::new(Status::NotSupportedOperation, message)
}

/// Serves a read; a rejection is returned as an error response. Returns `None` for
/// [`Type::ServiceList`] and other types that need the server's own state.
pub fn read(request: &OmRequest, ns: &Namespace<'_>, caller: &Caller<'_>) -> Option<Answer> {
    let (kind, ns) = (Type::try_from(request.cmd_type).ok(), &ns.with_link_rule(caller));
    let mut reply = reply_to(request);
    let result = match kind {
        Some(Type::ServiceList | Type::PrepareStatus) => return None,
        Some(kind) => {
            let read = read_one(kind, request, ns, caller, reply.as_mut());
            if read.is_ok() && old_clients::is_old(request) {
                old_clients::filter(&mut reply, ns).and(read)
            } else {
                read
            }
        }
        None => Err(unsupported(None, request.cmd_type).into()),
    };
    Some(match result {
        Ok(Read::Reply) => Answer::plain(reply),
        Ok(Read::Locate) => Answer::Message { reply, locate: true },
        Ok(Read::Encoded(bytes)) => Answer::Encoded(bytes),
        Ok(Read::Stored(rows)) => Answer::Stored(rows),
        Err(failure) => {
            set_error(&mut reply, failure.into_error());
            Answer::plain(reply)
        }
    })
}

/// How a query filled its reply.
pub(crate) enum Read {
    /// The reply is complete.
    Reply,
    /// The reply is complete except for the pipelines of its blocks.
    Locate,
    /// The handler has encoded the whole reply itself.
    Encoded(Bytes),
    /// The reply consists of stored rows, and still needs pipelines and the final encoding.
    Stored(Box<dyn Unlocated>),
}

fn read_one(
    kind: Type,
    request: &OmRequest,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
    reply: &mut OmResponse,
) -> Result<Read, Failure> {
    rights::check(&Operation::Ozone(kind), request, ns, caller)?;
    let name = kind.as_str_name();
    let checked = |read: Read, args: &om_proto::KeyArgs, reply: &mut OmResponse| {
        let check = |key: &mut KeyInfo| {
            crate::rules::server_side_encryption::check_read(request, args, key)
        };
        match keys_in(reply).into_iter().try_for_each(check) {
            Ok(()) => Ok(read),
            Err(error) => {
                (
                    reply.lookup_key_response,
                    reply.get_key_info_response,
                    reply.lookup_file_response,
                ) = (None, None, None);
                Err(Failure::from(error))
            }
        }
    };
    match kind {
        Type::InfoVolume => {
            volume::info::read(body(request.info_volume_request.as_deref(), name)?, ns, reply)
        }
        Type::ListVolume => {
            let body = body(request.list_volume_request.as_deref(), name)?;
            volume::list::read(body, ns, caller, reply)
        }
        Type::InfoBucket => {
            bucket::info::read(body(request.info_bucket_request.as_deref(), name)?, ns, reply)
        }
        Type::ListBuckets => {
            bucket::list::read(body(request.list_buckets_request.as_deref(), name)?, ns, reply)
        }
        Type::LookupKey => {
            let body = body(request.lookup_key_request.as_deref(), name)?;
            let read = key::lookup::read(body, ns, reply, old_clients::is_old(request))?;
            checked(read, &body.key_args, reply)
        }
        Type::GetKeyInfo => {
            let body = body(request.get_key_info_request.as_deref(), name)?;
            let read = key::info::read(body, request, ns, caller, reply)?;
            checked(read, &body.key_args, reply)
        }
        Type::ListKeys => {
            let body = body(request.list_keys_request.as_deref(), name)?;
            key::list::read(body, ns, caller, reply, key::list::Form::Full, None)
        }
        Type::ListKeysLight => {
            let body = body(request.list_keys_request.as_deref(), name)?;
            let delimiter = om_proto::listing::delimiter(request);
            key::list::read(body, ns, caller, reply, key::list::Form::Light, delimiter)
        }
        Type::ListVersions => {
            let body = body(request.list_versions_request.as_deref(), name)?;
            key::list_versions::read(body, ns, caller, reply, om_proto::listing::delimiter(request))
        }
        Type::GetFileStatus => file::status::read(
            body(request.get_file_status_request.as_deref(), name)?,
            ns,
            caller,
            reply,
        ),
        Type::LookupFile => {
            let body = body(request.lookup_file_request.as_deref(), name)?;
            let read = file::lookup::read(body, ns, reply, old_clients::is_old(request))?;
            checked(read, &body.key_args, reply)
        }
        Type::ListStatus => {
            let body = body(request.list_status_request.as_deref(), name)?;
            file::list::read(body, ns, caller, reply, old_clients::is_old(request))
        }
        Type::ListStatusLight => {
            let body = body(request.list_status_request.as_deref(), name)?;
            file::list::read_light(body, request, ns, caller, reply)
        }
        Type::GetAcl => {
            let body = body(request.get_acl_request.as_deref(), name)?;
            acl::get::read(body, ns, caller, reply)
        }
        Type::GetObjectTagging => {
            let body = body(request.get_object_tagging_request.as_deref(), name)?;
            key::tags::read(body, ns, reply)
        }
        Type::ListOpenFiles => {
            let body = body(request.list_open_files_request.as_deref(), name)?;
            key::list_open::read(body, ns, caller, reply)
        }
        Type::ListMultipartUploads => {
            let body = body(request.list_multipart_uploads_request.as_deref(), name)?;
            multipart::list_uploads::read(body, ns, caller, reply)
        }
        Type::ListMultiPartUploadParts => {
            let body = body(request.list_multipart_upload_parts_request.as_deref(), name)?;
            multipart::list_parts::read(body, ns, reply)
        }
        Type::ListSnapshot => {
            let body = body(request.list_snapshot_request.as_deref(), name)?;
            snapshot::list::read(body, ns, caller, reply)
        }
        Type::GetSnapshotInfo => {
            let body = body(request.snapshot_info_request.as_deref(), name)?;
            snapshot::info::read(body, ns, caller, reply)
        }
        Type::SignForS3 => {
            let body = body(request.sign_for_s3_request.as_deref(), name)?;
            server::s3_signature::read(body, ns, caller, reply)
        }
        Type::ListS3Users => {
            let body = body(request.list_s3_users_request.as_deref(), name)?;
            server::s3_users::read(body, ns, caller, reply)
        }
        Type::GetS3VolumeContext => server::s3_volume::read(request, ns, caller, reply),
        Type::EchoRpc => {
            server::echo::read(body(request.echo_rpc_request.as_deref(), name)?, reply)
        }
        Type::ListTenant
        | Type::TenantGetUserInfo
        | Type::TenantListUser
        | Type::RangerBgSync
        | Type::SetRangerServiceVersion => tenant::read(request, ns, caller, reply),
        Type::GetDelegationToken => {
            // Without security there are no delegation tokens.
            reply.get_delegation_token_response = Some(Box::default());
            Ok(Read::Reply)
        }
        Type::RenewDelegationToken | Type::CancelDelegationToken => Err(Failure::new(
            Status::TokenErrorOther,
            "There are no delegation tokens to renew or cancel: security is off",
        )),
        Type::ListTrash => {
            // Java Ozone no longer serves `ListTrash` either, but still returns success.
            reply.message = Some(format!("Unrecognized Command Type: {name}"));
            Ok(Read::Reply)
        }
        other => Err(unsupported(Some(other), request.cmd_type).into()),
    }
}

/// All keys in a reply, so that the server can add their pipelines.
pub fn keys_in(reply: &mut OmResponse) -> Vec<&mut KeyInfo> {
    let mut keys: Vec<&mut KeyInfo> = Vec::new();
    keys.extend(reply.lookup_key_response.as_mut().and_then(|r| r.key_info.as_mut()));
    keys.extend(reply.get_key_info_response.as_mut().and_then(|r| r.key_info.as_mut()));
    keys.extend(reply.lookup_file_response.as_mut().and_then(|r| r.key_info.as_mut()));
    keys.extend(reply.get_file_status_response.as_mut().and_then(|r| r.status.key_info.as_mut()));
    if let Some(list) = reply.list_status_response.as_mut() {
        keys.extend(list.statuses.iter_mut().filter_map(|status| status.key_info.as_mut()));
    }
    keys
}

/// The blocks that a client needs for lease recovery: the last visible one and the last two of the
/// open file.
pub fn blocks_under_recovery(reply: &mut OmResponse) -> Vec<&mut KeyLocation> {
    let Some(response) = reply.recover_lease_response.as_mut() else { return Vec::new() };
    let open = response.open_key_info.iter_mut().filter_map(|it| it.key_location_list.last_mut());
    let last_two = open.flat_map(|list| list.key_locations.iter_mut().rev().take(2));
    response.key_info.iter_mut().filter_map(KeyInfo::last_block_mut).chain(last_two).collect()
}

#[cfg(test)]
mod tests;
