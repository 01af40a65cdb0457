//! Loads the state of an SCM from disk at its start.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Context;
use multiraft::GroupId;
use ozone_config::Configuration;
use ozone_daemon::tasks;
use ozone_daemon::{diverged, recovery};
use ozone_db::Store;
use ozone_http::digests;
use scm_core::ledger::load::local_id_start;
use scm_core::{Core, Identity, Ledger, Millis, ReplicatedCall, tables};
use tokio::sync::mpsc;

use crate::clock::{self, Clock};
use crate::machine::Machine;
use crate::security::{RootOrigin, Secrets};
use crate::settings::ScmSettings;
use crate::shared::Shared;
use crate::{database, log_check, restore, storage};

/// The calls that the core proposes, for the driver.
pub(crate) type Proposals = mpsc::UnboundedReceiver<ReplicatedCall>;

/// An SCM that has read its tables, and has not joined its Raft group yet.
pub(crate) struct State {
    pub identity: Identity,
    pub group: GroupId,
    /// The directory of `scm.db`.
    pub base: PathBuf,
    pub version_file: PathBuf,
    /// Whether this SCM creates the Raft group, instead of asking the leader to add it.
    pub founds_group: bool,
    pub shared: Arc<Shared>,
    pub machine: Arc<Machine>,
    pub secrets: Secrets,
}

impl State {
    /// # Errors
    /// The SCM is not initialized or must not start, or its database cannot be read.
    pub async fn load(
        conf: &Configuration,
        settings: &ScmSettings,
    ) -> anyhow::Result<(Self, RootOrigin, Proposals)> {
        let (base, version) = storage::require(conf)?;
        let identity = Identity { cluster_id: version.cluster_id, scm_id: version.scm_id };
        let group = storage::raft_group(&identity.cluster_id)?;
        let pages = ozone_http::PageClient::read(conf, None)?;
        let others = clock::other_scms(settings, &pages);
        settings.clock.start(base.join(clock::FILE), &pages, &others).await;
        let clock = Clock::start(settings.clock.clone());

        let opening = Opening {
            database: ScmSettings::database(&base),
            ratis: settings.ratis_directory.clone(),
            group,
            layout: version.layout_version,
            clock: clock.clone(),
        };
        diverged::check(&base, "scm")?;
        ozone_daemon::removed::check(&base, "scm")?;
        recovery::check(&base, "scm")?;
        database::recover(&opening.database)?;
        let is_first = version.first_scm == identity.scm_id;
        let founds_group = is_first && !(version.has_run && opening.has_lost_log(settings)?);
        let opened = tasks::spawn_blocking(move || opening.open()).await?;
        let (store, ledger) = opened.context("failed to load the state of SCM from disk")?;
        let voters = restore::voters(&settings.ratis_directory, group);
        if ledger.has_lost_history() && voters == [identity.scm_id.clone()] {
            Box::pin(crate::prepare::reject_rival(conf)).await?;
        }
        let origin =
            RootOrigin::read(&*store, &ledger, &identity.scm_id, &version.first_scm, &voters)?;
        let seed = rand::random();
        let rules = settings.rules.clone();
        let core = Core::new(identity.clone(), rules, ledger, seed, clock.now());
        let (shared, proposals) = Shared::new(core, clock);
        let version_file = version.directory;
        if settings.members.len() > 1 {
            digests::identify_program();
        }
        let secrets = Secrets::open(conf)?;
        let (file, keys) = (version_file.clone(), secrets.clone());
        let machine = Machine::open(Arc::clone(&shared), store, group, file, keys)?;
        let machine = Arc::new(machine);
        let state =
            Self { identity, group, base, version_file, founds_group, shared, machine, secrets };
        Ok((state, origin, proposals))
    }
}

/// The inputs for checking and opening `scm.db` at startup.
struct Opening {
    database: PathBuf,
    ratis: PathBuf,
    group: GroupId,
    layout: u32,
    clock: Clock,
}

impl Opening {
    /// Whether an SCM that has run before must get the Raft log from its peers, instead of creating
    /// the group again.
    ///
    /// # Errors
    /// The SCM has no peers, no log and no database.
    fn has_lost_log(&self, settings: &ScmSettings) -> anyhow::Result<bool> {
        let is_lost = !self.ratis.join(self.group.to_string()).exists();
        let is_alone = settings.members.len() == 1;
        anyhow::ensure!(
            !(is_lost && is_alone) || self.database.exists(),
            "this SCM has run before, but {} and its Raft log are missing. Mount its disk, or run `ozone repair restore \
             --scm` (docs/recover/recovery.md)",
            self.database.display()
        );
        Ok(is_lost && !is_alone)
    }

    /// Loads the ledger, and opens `scm.db` for writing once this version is known to support its
    /// contents.
    fn open(self) -> anyhow::Result<(Arc<dyn Store>, Ledger)> {
        let now = self.clock.now();
        let mut ledger = self.look(now)?;
        let store = database::open(&self.database)?;
        ledger.start_sequences(&*store, local_id_start(now))?;
        Ok((store, ledger))
    }

    /// Loads the ledger and checks the Raft log read-only, so that another version can still use
    /// the directory.
    fn look(&self, now: Millis) -> anyhow::Result<Ledger> {
        let (mut ledger, mut durable) = (Ledger::default(), None);
        if self.database.join("CURRENT").exists() {
            let store = database::look(&self.database)?;
            ledger = Ledger::load(&store, now).context("failed to read scm.db")?;
            durable = tables::transaction_info(&store)?.map(|(_, index)| index);
        }
        ledger.set_layout_version(self.layout);
        log_check::check(&self.ratis, self.group, durable, &|call| ledger.obstacle(call))?;
        log_kept_rows(&ledger);
        Ok(ledger)
    }
}

/// Logs the unsupported container and pipeline rows, which are kept unchanged.
fn log_kept_rows(ledger: &Ledger) {
    for id in &ledger.kept.containers {
        tracing::warn!(container = %id, "unsupported container record; the container cannot be read, and its record and replicas are kept");
    }
    for id in &ledger.kept.pipelines {
        tracing::warn!(pipeline = %id, "unsupported pipeline record in scm.db; it is kept unchanged");
    }
}
