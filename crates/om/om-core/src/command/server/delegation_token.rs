//! Applies the log entries that issue, renew and cancel delegation tokens. The leader has already
//! created or validated the token.
//!
//! A row of `dTokenTable` is a token's identifier and the time by which it has to be renewed, in milliseconds, 8 bytes.

use bytes::Bytes;
use hdds_proto::common;
use om_proto::{
    CancelDelegationTokenResponseProto, GetDelegationTokenResponseProto, OmRequest, OmTokenProto,
    Status, Type,
};
use prost::Message;

use crate::FeatureLevel;
use crate::command::Transaction;
use crate::error::{Failure, OmError};
use crate::rows::tables;

fn put(tx: &mut Transaction<'_, '_>, identifier: Bytes, renew_by: Option<u64>) {
    let row = renew_by.map(|time| Bytes::copy_from_slice(&time.to_be_bytes()));
    tx.ns.put_bytes(tables::DELEGATION_TOKEN_SLOT, identifier, row);
}

/// Whether a request gets, renews or cancels a delegation token.
pub fn is_about(request: &OmRequest) -> bool {
    matches!(
        Type::try_from(request.cmd_type),
        Ok(Type::GetDelegationToken | Type::RenewDelegationToken | Type::CancelDelegationToken)
    )
}

/// Applies a delegation token request; returns `None` for any other request type.
pub(crate) fn apply(
    request: &mut OmRequest,
    tx: &mut Transaction<'_, '_>,
) -> Option<Result<(), Failure>> {
    Some(match Type::try_from(request.cmd_type).ok()? {
        Type::GetDelegationToken => get(request, tx),
        Type::RenewDelegationToken => renew(request, tx),
        Type::CancelDelegationToken => cancel(request, tx),
        _ => return None,
    })
}

fn incomplete(what: &str) -> Failure {
    OmError::new(
        Status::InvalidRequest,
        format!("The {what} request lacks the fields that the leader sets"),
    )
    .into()
}

fn get(request: &mut OmRequest, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
    let update = request.update_get_delegation_token_request.take();
    let response =
        update.as_ref().and_then(|update| update.get_delegation_token_response.response.clone());
    // Without security the entry has no token.
    let Some(token) = response.as_ref().and_then(|response| response.token.clone()) else {
        tx.reply.get_delegation_token_response = Some(Box::default());
        return Ok(());
    };
    let known = OmTokenProto::decode(token.identifier.clone()).map_err(|_| incomplete("token"))?;
    let interval = update.and_then(|update| update.token_renew_interval).unwrap_or_default();
    put(tx, token.identifier, Some(known.issue_date().saturating_add(interval)));
    tx.reply.get_delegation_token_response =
        Some(Box::new(GetDelegationTokenResponseProto { response }));
    Ok(())
}

fn renew(request: &mut OmRequest, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
    let update = request.updated_renew_delegation_token_request.take();
    let update = update.ok_or_else(|| incomplete("renewal"))?;
    let time = update.renew_delegation_token_response.response.as_ref();
    let time = time.ok_or_else(|| incomplete("renewal"))?.new_expiry_time;
    let identifier = update.renew_delegation_token_request.token.identifier;
    // The leader has checked the token, but a cancellation may have been logged since.
    if tx.ns.has_level(FeatureLevel::REVOCATIONS)
        && tx.ns.get_bytes(tables::DELEGATION_TOKEN_SLOT, &identifier)?.is_none()
    {
        let message = "Delegation token renewal failed: the token was cancelled";
        return Err(Failure::new(Status::TokenErrorOther, message));
    }
    put(tx, identifier, Some(time));
    tx.reply.renew_delegation_token_response =
        Some(Box::new(update.renew_delegation_token_response));
    Ok(())
}

fn cancel(request: &mut OmRequest, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
    let cancelled = request.cancel_delegation_token_request.take();
    put(tx, cancelled.ok_or_else(|| incomplete("cancellation"))?.token.identifier, None);
    let response = Some(common::CancelDelegationTokenResponseProto::default());
    tx.reply.cancel_delegation_token_response =
        Some(Box::new(CancelDelegationTokenResponseProto { response }));
    Ok(())
}
