//! `ozone admin scm`: what operators ask of the SCM that leads.

use std::sync::Arc;

use clap::{Args, Subcommand};
use hdds_client::addresses::{ScmNode, ScmPort};
use hdds_client::scm::{ScmClient, ScmClientSettings, ScmError};
use hdds_client::security::{ScmSecurityClient, Service};
use hdds_proto::container::GetDeletedBlocksTxnSummaryRequestProto;
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_cli::output::stderr_line;
use ozone_client::user;
use ozone_config::Configuration;

use super::scm_ha::{self, DecommissionArgs, RolesArgs, TransferArgs};
use super::{cert, upgrade};

/// Retry limits for an unresponsive SCM, unless the configuration sets them. They are short because
/// a user is waiting for the command.
const RETRY_DEFAULTS: [(&str, &str); 2] =
    [("hdds.scmclient.max.retry.timeout", "6s"), ("hdds.scmclient.failover.max.retry", "3")];

/// Which SCM.
#[derive(Args, Debug, Default)]
pub struct ScmOption {
    /// Address of the SCM (default: from the configuration)
    #[arg(long, value_name = "host:port")]
    scm: Option<String>,
    /// Service id of the SCMs, if several are configured
    #[arg(long = "service-id", value_name = "serviceID")]
    service: Option<String>,
}

impl ScmOption {
    /// What `--scm` says.
    pub(super) fn address(&self) -> Option<&str> {
        self.scm.as_deref()
    }

    /// The configuration with what the options say.
    pub(super) fn configuration(&self, session: &Session) -> Configuration {
        let mut conf = session.conf.clone();
        for (key, value) in RETRY_DEFAULTS.into_iter().filter(|(key, _)| !session.conf.is_set(key))
        {
            conf.set(key, value);
        }
        if let Some(scm) = &self.scm {
            conf.set("ozone.scm.client.address", scm);
        }
        if let Some(service) = &self.service {
            conf.set("ozone.scm.default.service.id", service);
        }
        conf
    }

    /// A client of the leader's security service, which only a secure cluster has.
    pub(super) fn security_client(&self, session: &Session) -> Result<ScmSecurityClient, Failure> {
        let conf = self.configuration(session);
        if !conf.boolean("ozone.security.enabled", false)? {
            return Err(Failure::new(
                "This command needs a secure cluster, but ozone.security.enabled is false",
            ));
        }
        ScmSecurityClient::from_conf(&conf, Service::Scm).map_err(cert::failed)
    }

    /// A client of the SCM that leads.
    pub(super) fn client(&self, session: &Session) -> Result<ScmClient, Failure> {
        let client = ScmClient::from_conf(&self.configuration(session), &user::current());
        Ok(observed(client.map_err(|error| Failure::new(error.to_string()))?))
    }
}

/// A client of one SCM.
pub(super) fn client_of(
    node: &ScmNode,
    settings: &ScmClientSettings,
    conf: &Configuration,
) -> Result<ScmClient, Failure> {
    let address = node.require(ScmPort::Client).map_err(|error| Failure::new(error.to_string()))?;
    let client = ScmClient::of_nodes(vec![address], settings.clone(), conf, &user::current());
    Ok(observed(client?))
}

pub(super) fn observed(client: ScmClient) -> ScmClient {
    client.observe(Arc::new(|reason| stderr_line!("{reason}")));
    client
}

/// `ozone admin scm`.
#[derive(Args, Debug)]
pub struct ScmAdminArgs {
    /// What to do.
    #[command(subcommand)]
    pub command: ScmAdminCommand,
}

/// Verbs of `ozone admin scm`.
#[derive(Subcommand, Debug)]
pub enum ScmAdminCommand {
    /// Finalize an upgrade: enable the new features. A downgrade is then impossible
    #[command(name = "finalizeupgrade")]
    FinalizeUpgrade(FinalizeArgs),
    /// Show whether an upgrade needs to be finalized
    #[command(name = "finalizationstatus")]
    FinalizationStatus(ScmOption),
    /// List the SCMs with their Raft roles
    Roles(RolesArgs),
    /// Transfer leadership to another SCM
    Transfer(TransferArgs),
    /// Permanently remove an SCM from the service
    Decommission(DecommissionArgs),
    /// Generate a new secret key for tokens, if one is due
    Rotate {
        /// Generate one even if none is due
        #[arg(long)]
        force: bool,
        /// Which SCM.
        #[command(flatten)]
        scm: ScmOption,
    },
    /// Inspect pending block deletions
    #[command(name = "deletedBlocksTxn")]
    DeletedBlocks(DeletedBlocksArgs),
}

/// `ozone admin scm deletedBlocksTxn`.
#[derive(Args, Debug)]
pub struct DeletedBlocksArgs {
    /// What to do.
    #[command(subcommand)]
    command: DeletedBlocksCommand,
}

/// Verbs of `ozone admin scm deletedBlocksTxn`.
#[derive(Subcommand, Debug)]
pub enum DeletedBlocksCommand {
    /// Show the number and size of the blocks pending deletion
    Summary(ScmOption),
}

/// Options of `finalizeupgrade`.
#[derive(Args, Debug)]
pub struct FinalizeArgs {
    #[command(flatten)]
    scm: ScmOption,
    /// Monitor a finalization that another client started
    #[arg(long)]
    takeover: bool,
}

/// Runs `ozone admin scm …`.
///
/// # Errors
/// What to print, and the exit code.
pub fn run(session: &Session, command: ScmAdminCommand) -> Result<(), Failure> {
    let own = upgrade::client();
    match command {
        ScmAdminCommand::FinalizeUpgrade(args) => {
            let client = args.scm.client(session)?;
            session.block_on(async {
                let begun = client.finalize(&own).await.map_err(failed)?;
                let look =
                    async || client.finalization(&own, args.takeover, false).await.map_err(failed);
                upgrade::follow(session, "Storage Container Manager", &begun, look).await
            })
        }
        ScmAdminCommand::FinalizationStatus(scm) => {
            let client = scm.client(session)?;
            let look = async { client.finalization(&own, false, true).await.map_err(failed) };
            session.print(session.block_on(look)?.status().as_str_name())
        }
        ScmAdminCommand::Roles(args) => scm_ha::roles(session, &args),
        ScmAdminCommand::Transfer(args) => scm_ha::transfer(session, &args),
        ScmAdminCommand::Decommission(args) => scm_ha::decommission(session, &args),
        ScmAdminCommand::Rotate { force, scm } => {
            let client = scm.security_client(session)?;
            let rotated = async { client.rotate_secret_key(force).await.map_err(cert::failed) };
            if session.block_on(rotated)? {
                session.print("Secret key rotation is complete. A new key has been generated.")?;
            }
            Ok(())
        }
        ScmAdminCommand::DeletedBlocks(args) => {
            let DeletedBlocksCommand::Summary(scm) = args.command;
            deleted_blocks(session, &scm)
        }
    }
}

fn deleted_blocks(session: &Session, scm: &ScmOption) -> Result<(), Failure> {
    let client = scm.client(session)?;
    let request = GetDeletedBlocksTxnSummaryRequestProto {};
    let answer = async { client.deleted_blocks_summary(request).await.map_err(failed) };
    let Some(summary) = session.block_on(answer)?.summary else {
        return session.print("DeletedBlocksTransaction summary is not available");
    };
    session.print(&format!(
        "DeletedBlocksTransaction summary:\n  Total number of transactions: {}\n  Total number of blocks: {}\n  \
         Total size of blocks: {}\n  Total replicated size of blocks: {}",
        summary.total_transaction_count.unwrap_or(0),
        summary.total_block_count.unwrap_or(0),
        summary.total_block_size.unwrap_or(0),
        summary.total_block_replicated_size.unwrap_or(0)
    ))
}

/// What SCM says, without the name of a Java class.
pub(super) fn failed(error: ScmError) -> Failure {
    match error {
        ScmError::Remote { class, message } => {
            Failure::Failed { line: message.clone(), causes: vec![format!("{class}: {message}")] }
        }
        other => Failure::new(other.to_string()),
    }
}
