//! `ozone admin om`: before and after a change of version, and who does what now (`OMAdmin`).

use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use cluster_status::Role;
use hdds_client::addresses::{self, HostPort};
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_client::admin::OmRole;
use ozone_client::{OmAddress, OzoneClient};
use ozone_config::Configuration;
use serde_json::json;

use super::ha::{self, NewLeader, RolesForm};
use super::open_files::{self, OpenFilesArgs};
use super::table::framed;
use super::{Service, ServiceOrHost, upgrade};

/// The leader raises the feature level within a few heartbeats if all members answer.
const LOOKS_AT_THE_LEVEL: u32 = 20;

/// `ozone admin om`.
#[derive(Args, Debug)]
pub struct OmAdminArgs {
    /// What to do.
    #[command(subcommand)]
    pub command: OmAdminCommand,
}

/// Verbs of `ozone admin om`.
#[derive(Subcommand, Debug)]
pub enum OmAdminCommand {
    /// Prepare for an upgrade or downgrade: flush all transactions and reject writes
    Prepare(PrepareArgs),
    /// Cancel the preparation and accept writes again
    #[command(name = "cancelprepare")]
    CancelPrepare(Service),
    /// Finalize an upgrade: enable the new features. A downgrade is then impossible
    #[command(name = "finalizeupgrade")]
    FinalizeUpgrade(FinalizeArgs),
    /// Show whether an upgrade needs to be finalized
    #[command(name = "finalizationstatus")]
    FinalizationStatus(ServiceOrHost),
    /// Disable newer features, so that an older release or Java Ozone can be a member
    #[command(name = "lower-feature-level")]
    LowerFeatureLevel(LowerLevelArgs),
    /// List the Ozone Managers with their Raft roles
    #[command(visible_alias = "getserviceroles")]
    Roles(RolesArgs),
    /// Transfer leadership to another Ozone Manager
    Transfer(TransferArgs),
    /// Have the Ozone Manager fetch the key that signs tokens from SCM
    #[command(name = "fetch-key")]
    FetchKey(Service),
    /// Permanently remove an Ozone Manager from the service
    Decommission(DecommissionArgs),
    /// Leases of files that are being written
    Lease(LeaseArgs),
    /// List open files and keys
    #[command(name = "list-open-files", visible_aliases = ["list-open-keys", "lof", "lok"])]
    ListOpenFiles(OpenFilesArgs),
}

/// `ozone admin om lease`.
#[derive(Args, Debug)]
pub struct LeaseArgs {
    /// What to do
    #[command(subcommand)]
    command: LeaseCommand,
}

/// Verbs of `ozone admin om lease`.
#[derive(Subcommand, Debug)]
pub enum LeaseCommand {
    /// Recover the lease of a file whose writer has failed, and close the file
    Recover {
        /// The file: ofs://service/volume/bucket/path
        #[arg(long)]
        path: String,
    },
}

/// Options of `prepare`; times in seconds.
#[derive(Args, Debug)]
pub struct PrepareArgs {
    #[command(flatten)]
    service: Service,
    /// Timeout for flushing all transactions, in seconds
    #[arg(long = "transaction-apply-wait-timeout", default_value_t = 120, hide = true)]
    apply_wait: u64,
    /// Interval between checks of the flush, in seconds
    #[arg(long = "transaction-apply-check-interval", default_value_t = 5, hide = true)]
    apply_check: u64,
    /// Interval between status checks of all Ozone Managers, in seconds
    #[arg(long = "prepare-check-interval", default_value_t = 10, hide = true)]
    check: u64,
    /// Timeout for preparing all Ozone Managers, in seconds
    #[arg(long = "prepare-timeout", default_value_t = 300, hide = true)]
    timeout: u64,
}

/// Options of `finalizeupgrade`.
#[derive(Args, Debug)]
pub struct FinalizeArgs {
    #[command(flatten)]
    om: ServiceOrHost,
    /// Monitor a finalization that another client started
    #[arg(long)]
    takeover: bool,
}

/// Options of `lower-feature-level`.
#[derive(Args, Debug)]
pub struct LowerLevelArgs {
    #[command(flatten)]
    service: Service,
    /// The new feature level; 1 for Java Ozone
    level: u32,
}

/// Options of `roles`.
#[derive(Args, Debug)]
pub struct RolesArgs {
    #[command(flatten)]
    service: Service,
    #[command(flatten)]
    form: RolesForm,
}

/// Options of `transfer`.
#[derive(Args, Debug)]
pub struct TransferArgs {
    #[command(flatten)]
    service: Service,
    #[command(flatten)]
    leader: NewLeader,
}

/// Options of `decommission`.
#[derive(Args, Debug)]
pub struct DecommissionArgs {
    #[command(flatten)]
    service: Service,
    /// Node ID of the Ozone Manager
    #[arg(long = "nodeid", value_name = "NODE")]
    node: String,
    /// Host of the Ozone Manager, as configured
    #[arg(long = "node-host-address", value_name = "HOST")]
    host: String,
    /// Skip the check that every member lists it in ozone.om.decommissioned.nodes.<service>
    #[arg(long)]
    force: bool,
}

/// Runs `ozone admin om …`.
///
/// # Errors
/// What to print, and the exit code.
pub fn run(session: &Session, command: OmAdminCommand) -> Result<(), Failure> {
    match command {
        OmAdminCommand::Prepare(args) => prepare(session, &args),
        OmAdminCommand::CancelPrepare(service) => {
            let client = session.client_of(&service.address(session)?)?;
            session.block_on(async { Ok(client.cancel_prepare().await?) })?;
            session.print("Cancel prepare succeeded, cluster can now accept write requests.")
        }
        OmAdminCommand::FinalizeUpgrade(args) => {
            let address = args.om.address(session)?;
            let client = session.client_of(&address)?;
            let own = upgrade::client();
            session.block_on(async {
                let begun = client.finalize_upgrade(&own).await?;
                let look = async || Ok(client.finalization(&own, args.takeover, false).await?);
                upgrade::follow(session, "Ozone Manager", &begun, look).await?;
                await_feature_level(session, &client, &address).await
            })
        }
        OmAdminCommand::FinalizationStatus(om) => {
            let client = session.client_of(&om.address(session)?)?;
            let look = async { Ok(client.finalization(&upgrade::client(), false, true).await?) };
            session.print(session.block_on(look)?.status().as_str_name())
        }
        OmAdminCommand::LowerFeatureLevel(LowerLevelArgs { service, level }) => {
            let client = session.client_of(&service.address(session)?)?;
            session.block_on(async { Ok(client.lower_feature_level(level).await?) })?;
            session.print(&format!(
                "The feature level is {level} until `ozone admin om finalizeupgrade`."
            ))
        }
        OmAdminCommand::Roles(args) => {
            let client = session.client_of(&args.service.address(session)?)?;
            let roles = session.block_on(ha::probed(
                &session.conf,
                async |it| it.ozone_managers(args.service.id.as_deref()).await,
                Box::pin(async { Ok(client.om_roles().await?) }),
            ))?;
            show_roles(session, &roles, &args)
        }
        OmAdminCommand::FetchKey(service) => {
            let client = session.client_of(&service.address(session)?)?;
            let id = session.block_on(async { Ok(client.refetch_secret_key().await?) })?;
            session.print(&format!("Current Secret Key ID: {id}"))
        }
        OmAdminCommand::Transfer(args) => {
            let client = session.client_of(&args.service.address(session)?)?;
            let to = args.leader.to.as_deref();
            session.block_on(async { Ok(client.transfer_om_leadership(to).await?) })?;
            args.leader.confirm(session)
        }
        OmAdminCommand::Decommission(args) => decommission(session, &args),
        OmAdminCommand::Lease(LeaseArgs { command: LeaseCommand::Recover { path } }) => {
            ozone_fs::recover_lease(&session.conf, &path)?;
            session.print(&format!("Lease recovery SUCCEEDED on {path}"))
        }
        OmAdminCommand::ListOpenFiles(args) => open_files::run(session, &args),
    }
}

/// The finalization needs only a majority, but the feature level needs every member.
async fn await_feature_level(
    session: &Session,
    client: &OzoneClient,
    address: &OmAddress,
) -> Result<(), Failure> {
    for _ in 0..LOOKS_AT_THE_LEVEL {
        let progress = client.finalization(&upgrade::client(), false, true).await?;
        if progress.status().as_str_name() != "FINALIZATION_IN_PROGRESS" {
            return Ok(());
        }
        tokio::time::sleep(upgrade::LOOK).await;
    }
    let service = if let OmAddress::Named(name, _) = address { Some(name.as_str()) } else { None };
    let members = ha::members(&session.conf, async |it| it.ozone_managers(service).await).await;
    let down = members.iter().filter(|it| it.role == Role::Down);
    let down: String = down.map(|it| format!(" {} ({}) is down.", it.id, it.rpc)).collect();
    Err(Failure::new(format!(
        "The new features are not enabled yet.{down} They will be once every Ozone Manager runs this release, or is \
         decommissioned."
    )))
}

fn decommission(session: &Session, args: &DecommissionArgs) -> Result<(), Failure> {
    let (node, address) = (&args.node, args.service.address(session)?);
    let failed = |error: addresses::AddressError| Failure::new(error.to_string());
    let services = addresses::om_services(&session.conf).map_err(failed)?;
    let service = args.service.id.clone().or_else(|| services.into_iter().next());
    let service = service.unwrap_or_default();
    let key = addresses::suffixed("ozone.om.address", &service, node);
    let Some(configured) = session.conf.get(&key)? else {
        return Err(Failure::new(format!(
            "There is no OM corresponding to {node} in the configuration."
        )));
    };
    let configured = HostPort::parse(&configured, addresses::OM_PORT).map(|it| it.host);
    if configured.as_deref() != Some(&args.host) {
        return Err(Failure::new(format!(
            "OM {node}'s host address in config - {} does not match the provided host address {}",
            configured.unwrap_or_default(),
            args.host
        )));
    }
    let client = session.client_of(&address)?;
    session.block_on(async {
        let key = format!("ozone.om.decommissioned.nodes.{service}");
        if !args.force {
            let others = if session.conf.list(&key)?.contains(node) {
                client.not_knowing_decommissioned(node).await?
            } else {
                vec!["this node".to_owned()]
            };
            if !others.is_empty() {
                return Err(Failure::new(format!(
                    "Please add the to be decommissioned OM {node} to the {key} config in ozone-site.xml of all nodes \
                     (missing: {}).",
                    others.join(", ")
                )));
            }
        }
        Ok(client.decommission_om(node, &args.host).await?)
    })?;
    session.print(&format!("Successfully decommissioned OM {node}"))
}

/// One Ozone Manager, asked for itself.
struct Member {
    host: String,
    client: OzoneClient,
    is_prepared: bool,
}

fn members(session: &Session, args: &PrepareArgs) -> Result<Vec<Member>, Failure> {
    let failed = |error: addresses::AddressError| Failure::new(error.to_string());
    let only = addresses::om_services(&session.conf).map_err(failed)?.into_iter().next();
    let service = args.service.id.clone().or(only);
    // Use a single attempt, so that an OM that is down is reported at once. The next poll tries
    // again.
    let mut conf: Configuration = session.conf.clone();
    conf.set("ozone.client.failover.max.attempts", "1");
    let nodes = addresses::om_nodes(&conf, service.as_deref()).map_err(failed)?;
    nodes
        .into_iter()
        .map(|node| {
            let address = OmAddress::Named(node.rpc.host.clone(), Some(node.rpc.port));
            let client = OzoneClient::new(&conf, &address)?;
            Ok(Member { host: node.rpc.host, client, is_prepared: false })
        })
        .collect()
}

fn prepare(session: &Session, args: &PrepareArgs) -> Result<(), Failure> {
    let client = session.client_of(&args.service.address(session)?)?;
    let mut members = members(session, args)?;
    session.block_on(async {
        let index = client.prepare(args.apply_wait, args.apply_check).await?;
        session.print(&format!(
            "Ozone Manager Prepare Request successfully returned with Transaction Id : [{index}].\n\n\
             Checking individual OM instances for prepare request completion..."
        ))?;
        let end = Instant::now() + Duration::from_secs(args.timeout);
        while Instant::now() < end {
            for member in members.iter_mut().filter(|member| !member.is_prepared) {
                look_at(session, member, index).await?;
            }
            if members.iter().all(|member| member.is_prepared) {
                break;
            }
            session.print(&format!("Waiting for {} seconds before retrying...", args.check))?;
            tokio::time::sleep(Duration::from_secs(args.check)).await;
        }
        Ok(())
    })?;
    conclude(session, &members)
}

async fn look_at(session: &Session, member: &mut Member, index: u64) -> Result<(), Failure> {
    let host = &member.host;
    match member.client.preparation(index).await {
        Ok(found) => {
            member.is_prepared = found.is_complete();
            session.print(&format!(
                "OM : [{host}], Prepare Status : [{}], Current Transaction Id : [{}]",
                found.status, found.index
            ))
        }
        Err(error) => session.print(&format!(
            "Exception while checking preparation completeness for [{host}], Error : [{error}]"
        )),
    }
}

fn conclude(session: &Session, members: &[Member]) -> Result<(), Failure> {
    let missing: Vec<&str> =
        members.iter().filter(|m| !m.is_prepared).map(|m| m.host.as_str()).collect();
    if members.len() - missing.len() < members.len().div_ceil(2) {
        let message = "OM Preparation failed since a majority OMs are not prepared yet.";
        return Err(Failure::new(message));
    }
    session.print("\nOM Preparation successful! ")?;
    if missing.is_empty() {
        session.print("All OMs are prepared")?;
    } else {
        let missing = missing.concat();
        session.print(&format!(
            "A majority of OMs are prepared. OMs that are not prepared : {missing}"
        ))?;
    }
    session.print(
        "No new write requests will be allowed until preparation is cancelled or \
         upgrade/downgrade is done.",
    )
}

fn show_roles(session: &Session, roles: &[OmRole], args: &RolesArgs) -> Result<(), Failure> {
    if args.form.json {
        let rows = roles.iter().map(|member| {
            json!({ member.node.as_str(): { "serverRole": member.role, "hostname": member.host } })
        });
        return session.print_json(&rows.collect());
    }
    if args.form.table {
        let rows = roles.iter().map(|m| vec![m.host.clone(), m.node.clone(), m.role.clone()]);
        let header = ["Host Name", "Node ID", "Role"];
        return session.print(&framed("Ozone Manager Roles", &header, rows.collect()));
    }
    for OmRole { node, role, host } in roles {
        session.print(&format!("{node} : {role} ({host})"))?;
    }
    Ok(())
}
