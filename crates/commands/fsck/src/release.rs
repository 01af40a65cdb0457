//! Ends the hold after a restore or recovery.
//!
//! ```text
//!  fence the other epochs ─► SCM's deletion queue ─► the namespace ─► cancel what both have ─► describe containers ─► release
//! ```
//! Every step can be repeated, and nothing is deleted before the last one.

use std::collections::BTreeMap;

use hdds_client::scm::ScmClient;
use hdds_proto::recovery::{
    self, Cancel, Cause, Command, Describe, Description, Keep, KeptBlocks, Request, Response,
};
use om_proto::fsck::{Referrer, ReferrerKind, Scope};
use om_proto::recovery::{EpochRequest, EpochResponse};
use ozone_client::{ClientError, OmClient};
use prost::Message;
use rustc_hash::FxHashMap;
use smallvec::SmallVec;

use crate::FsckError;
use crate::cluster::BlockKey;
use crate::remote::{namespace, pending_transactions};

/// Transactions, or containers, in one request to SCM.
const BATCH: usize = 200;

/// What a release did.
#[derive(Clone, Copy, Default, Debug)]
#[non_exhaustive]
pub struct Released {
    /// There was a hold.
    pub was_on_hold: bool,
    /// Blocks that were removed from the deletion queue; `None` if SCM cannot do that.
    pub kept_blocks: Option<u64>,
}

/// The epoch of the OM service; `None` for Java Ozone and earlier releases. See [`EpochRequest`].
///
/// # Errors
/// No leader responded, or the caller is no administrator.
pub async fn epoch(om: &OmClient, releases: bool) -> Result<Option<EpochResponse>, ClientError> {
    let request = EpochRequest { releases }.encode_to_vec().into();
    match om.call_admin(om_proto::recovery::METHOD, request).await {
        Err(error) if namespace::lacks_method(&error) => Ok(None),
        response => EpochResponse::decode(response?)
            .map(Some)
            .map_err(|_| ClientError::Malformed("EpochResponse")),
    }
}

pub(crate) async fn run(om: &OmClient, scm: &ScmClient, keep: Keep) -> Result<Released, FsckError> {
    let unsupported = "the leading Ozone Manager is Java Ozone or an earlier release, which cannot release a hold";
    let unsupported = || FsckError::Scan(unsupported.to_owned());
    let EpochResponse { epoch: own, is_on_hold: was_on_hold, owner, cluster_id: of_om } =
        epoch(om, false).await?.ok_or_else(unsupported)?;
    if own.cause() == Cause::Inspection {
        let message =
            "this Ozone Manager was restored with --inspect; restore it again without that option";
        return Err(FsckError::Scan(message.to_owned()));
    }
    let send = async |command: Command| {
        scm.call_extension::<Response>(recovery::METHOD, &Request::from(command)).await
    };
    // A release for the namespace of another cluster would cancel nothing, and fence the right one.
    let cluster_id = scm.get_scm_info().await?.cluster_id;
    scm.expect_cluster(&cluster_id);
    if of_om != cluster_id {
        return Err(FsckError::OtherCluster { om: of_om, scm: cluster_id });
    }
    let Some(activated) = send(Command::Activate(own.clone())).await? else {
        epoch(om, true).await?;
        return Ok(Released { was_on_hold, kept_blocks: None });
    };

    let mut comparison = Comparison::default();
    comparison
        .configs
        .extend(activated.undescribed_containers.iter().map(|id| (*id, String::new())));
    pending_transactions(scm, &mut |transaction, block| {
        comparison.queued.entry(block).or_default().push(transaction);
    })
    .await?;
    if !comparison.queued.is_empty() || !comparison.configs.is_empty() {
        let view = namespace::scan(om, &Scope::default(), &mut |it| comparison.add(&it)).await?;
        let view = view.ok_or_else(unsupported)?;
        if view.service.is_none_or(|service| service.epoch != own.number) {
            return Err(FsckError::Interrupted);
        }
        if let Some(problem) = view.problems.first() {
            return Err(FsckError::Scan(format!(
                "{problem}; the hold stays, since keys may be missed"
            )));
        }
    }

    let kept_blocks = comparison.kept.values().map(|blocks| blocks.len() as u64).sum();
    let kept = comparison.kept.into_iter();
    let kept: Vec<_> =
        kept.map(|(transaction, local_ids)| KeptBlocks { transaction, local_ids }).collect();
    for batch in kept.chunks(BATCH) {
        send(Command::Cancel(Cancel { transactions: batch.to_vec() })).await?;
    }
    // With this call, the OM describes the containers of archives that were reported meanwhile.
    epoch(om, false).await?;
    let configs = comparison.configs.into_iter();
    let configs: Vec<_> =
        configs.map(|(container, replication)| Description { container, replication }).collect();
    for batch in configs.chunks(BATCH) {
        let (owner, containers) = (owner.clone(), batch.to_vec());
        send(Command::Describe(Describe { owner, containers, adopts_unreferenced: true })).await?;
    }
    send(Command::Keep(keep)).await?;
    send(Command::Release(own)).await?;
    epoch(om, false).await?;
    Ok(Released { was_on_hold, kept_blocks: Some(kept_blocks) })
}

/// The namespace against what SCM has.
#[derive(Default)]
struct Comparison {
    /// The blocks in the deletion queue that nothing has referred to so far, with their transactions.
    queued: FxHashMap<BlockKey, SmallVec<[i64; 1]>>,
    /// The others, by transaction.
    kept: BTreeMap<i64, Vec<i64>>,
    /// The replication config of each container that SCM has adopted or does not know; empty without a key.
    configs: BTreeMap<u64, String>,
}

impl Comparison {
    fn add(&mut self, referrer: &Referrer) {
        for block in &referrer.blocks {
            let config = self.configs.get_mut(&block.container.cast_unsigned());
            if let Some(config) = config.filter(|config| config.is_empty()) {
                config.clone_from(&referrer.replication);
            }
            // A deleted key that a snapshot needs is reported a second time, for the snapshot.
            if referrer.kind() != ReferrerKind::Deleted {
                let transactions = self.queued.remove(&(block.container, block.local_id));
                for transaction in transactions.unwrap_or_default() {
                    self.kept.entry(transaction).or_default().push(block.local_id);
                }
            }
        }
    }
}
