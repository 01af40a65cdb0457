//! The local effects of `Prepare`, `CancelPrepare` and `FinalizeUpgrade` on this OM, apart from
//! their rows in `om.db`.

mod features;
mod finalization;
pub(crate) mod java_guard;
mod level_hold;
mod prepared;

use anyhow::ensure;
use om_core::command::Effect;
use om_core::{Applied, FeatureLevel, GroupLevel, OmError, command};
use om_proto::{OmRequest, OmResponse, Status};

pub use prepared::cancel_prepare;

pub(crate) use finalization::Finalization;
pub(crate) use level_hold::LevelHold;
pub(crate) use prepared::Prepared;

use crate::double_buffer::DoubleBuffer;
use crate::init::{self, LAYOUT_VERSION};
use crate::settings::Settings;

/// The upgrade state of this OM: prepare mode before an upgrade, and finalization after it.
#[derive(Debug)]
pub(crate) struct Upgrade {
    /// Prepare mode, which blocks writes before an upgrade.
    pub prepared: Prepared,
    /// The layout version and the progress of finalization.
    pub finalization: Finalization,
}

impl Upgrade {
    /// Restores the upgrade state from disk.
    ///
    /// # Errors
    /// The stored state is inconsistent, or cannot be read.
    pub fn restore(
        settings: &Settings,
        version: &init::Version,
        store: &dyn ozone_db::Store,
    ) -> anyhow::Result<Self> {
        let finalization = Finalization::new(&settings.directory, version.layout);
        let row = level_of(store)?;
        // An OM that meets no older member, such as a single one, would otherwise raise the level at once, and so rule out a rollback.
        if version.release_level < FeatureLevel::CURRENT {
            if let Some(row) = row.filter(|row| row.level == FeatureLevel::PREVIOUS) {
                finalization.hold.hold(row.level)?;
            }
            init::record_release(&settings.directory)?;
        }
        row.into_iter().for_each(|row| finalization.hold.follow(row));
        Ok(Self { prepared: Prepared::restore(&settings.metadata_directory, store)?, finalization })
    }

    /// Records what `store`, the leader's database, has left behind, before it is installed: a power cut right after
    /// the installation must not leave a prepare marker or a layout version that contradicts it.
    ///
    /// # Errors
    /// Reading `store` or writing a file failed.
    pub fn before_install(&self, store: &dyn ozone_db::Store) -> anyhow::Result<()> {
        // The checkpoint may contain a finalization that this member has missed.
        if level_of(store)?.is_some_and(|row| row.is_decided() && !row.decision.is_held) {
            self.finalization.hold.release()?;
        }
        self.prepared.cancel_unless_prepared(store)?;
        if init::layout_of(store)? == Some(LAYOUT_VERSION)
            && self.finalization.old_layout().is_some()
        {
            self.finalization.carry_out("")?;
        }
        Ok(())
    }

    /// Adopts the prepare state and the feature level of `store`, a newly installed checkpoint of the leader.
    ///
    /// # Errors
    /// The database cannot be read, or the marker cannot be written.
    pub fn follow(&self, store: &dyn ozone_db::Store) -> anyhow::Result<()> {
        if let Some(row) = level_of(store)? {
            self.finalization.hold.follow(row);
        }
        self.prepared.follow(store)
    }

    /// Rejects requests that an older version could not read, until the upgrade is finalized.
    ///
    /// # Errors
    /// NOT_SUPPORTED_OPERATION_PRIOR_FINALIZATION.
    pub fn check(&self, request: &mut OmRequest) -> Result<(), OmError> {
        match self.finalization.old_layout() {
            Some(layout) => features::check(request, layout),
            None => Ok(()),
        }
    }

    /// Applies the local effect of the entry at `at`, and completes its reply. A `Prepare` blocks
    /// apply for one flush; writes have stopped by then.
    pub fn carry_out(
        &self,
        effect: &Effect,
        at: Applied,
        buffer: &DoubleBuffer,
        reply: &mut OmResponse,
    ) {
        let done = match effect {
            Effect::Checkpoints(_) => Ok(()),
            Effect::Prepare => self.prepare(at, buffer),
            Effect::CancelPrepare => self.prepared.cancel().map_err(anyhow::Error::from),
            Effect::Finalize(client) => self.finalization.carry_out(client).map(|stage| {
                if let Some(response) = &mut reply.finalize_upgrade_response {
                    response.status.status = stage.into();
                }
            }),
        };
        let Err(error) = done else { return };
        tracing::error!(index = at.index, %error, "failed to apply a prepare or finalize request");
        let status = match effect {
            Effect::Prepare | Effect::CancelPrepare => Status::PrepareFailed,
            Effect::Finalize(_) | Effect::Checkpoints(_) => Status::InternalError,
        };
        reply.prepare_response = None;
        reply.cancel_prepare_response = None;
        reply.finalize_upgrade_response = None;
        command::set_error(reply, OmError::new(status, format!("{error:#}")));
    }

    fn prepare(&self, at: Applied, buffer: &DoubleBuffer) -> anyhow::Result<()> {
        let write_out = || -> anyhow::Result<()> {
            let flushed = buffer.flush_all()?;
            ensure!(flushed >= Some(at), "om.db is flushed up to {flushed:?}, expected {at:?}");
            Ok(self.prepared.finish(at.index)?)
        };
        let prepared = write_out();
        if prepared.is_err() {
            // Writes go on, and the next start finds no marker.
            let _ = self.prepared.cancel();
        }
        prepared
    }
}

/// Reads the feature level of `store`, and rejects one that this release cannot apply.
fn level_of(store: &dyn ozone_db::Store) -> anyhow::Result<Option<GroupLevel>> {
    let row = Applied::in_store(store)?.and_then(|at| GroupLevel::read(store, at.index));
    let (level, highest) = (row.map_or(FeatureLevel::BASE, |it| it.level), FeatureLevel::CURRENT);
    ensure!(
        level <= highest,
        "om.db is at feature level {level}, but this release supports only {highest}; start the newer release"
    );
    Ok(row)
}
