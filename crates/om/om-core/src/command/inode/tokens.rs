//! The cancelled delegation tokens of the HDFS gateways: rows of `metaTable` in the order of their expiry.
//!
//! A token is identified by a digest of its password, so only a client that has the token can cancel it.

use std::ops::ControlFlow;

use om_proto::Status;
use om_proto::inode::Token;
use ozone_db::DbError;

use super::rejected;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::tables::META_SLOT;

pub(crate) const PREFIX: &str = "#CANCELLED/";
const DIGEST_BYTES: usize = 32;
/// How long a row is kept after its token has expired, since a gateway's clock may be behind the leader's.
const KEPT_AFTER_EXPIRY_MS: u64 = 86_400_000;
/// The maximum number of expired rows that one cancellation removes.
const REMOVED_MAX: usize = 16;

fn row(expiry: u64, digest: &[u8]) -> String {
    format!("{PREFIX}{expiry:020}/{}", hex::encode(digest))
}

pub(crate) fn prepare(token: &mut Token, now: u64) -> Result<(), Failure> {
    token.now = now;
    match token.digest.len() {
        DIGEST_BYTES => Ok(()),
        _ => rejected(Status::InvalidRequest, "The digest of the token is malformed"),
    }
}

pub(crate) fn cancel(token: &Token, ns: &mut Namespace<'_>) -> Result<(), Failure> {
    let (end, mut expired) = (row(token.now.saturating_sub(KEPT_AFTER_EXPIRY_MS), &[]), Vec::new());
    ns.scan_prefix(META_SLOT, PREFIX.as_bytes(), None, &mut |row, _| {
        if row >= end.as_bytes() || expired.len() == REMOVED_MAX {
            return ControlFlow::Break(());
        }
        expired.push(row.to_vec());
        ControlFlow::Continue(())
    })?;
    expired.into_iter().for_each(|row| ns.put_bytes(META_SLOT, row, None));
    ns.put_bytes(META_SLOT, row(token.expiry, &token.digest), Some(token.now.to_string().into()));
    Ok(())
}

pub(super) fn is_cancelled(token: &Token, ns: &Namespace<'_>) -> Result<bool, DbError> {
    Ok(ns.get_bytes(META_SLOT, row(token.expiry, &token.digest).as_bytes())?.is_some())
}
