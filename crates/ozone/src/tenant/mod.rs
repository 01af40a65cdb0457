//! `ozone tenant`: volumes with S3 users and administrators of their own (`TenantShell`).

mod user;

use clap::{Args, Subcommand};
use ozone_cli::GlobalArgs;
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_cli::output::stderr_line;
use ozone_client::OzoneClient;
use serde_json::json;

use crate::s3;
use crate::sh::bucket;

/// `ozone tenant`.
#[derive(Args, Debug)]
pub struct TenantArgs {
    /// OM service ID; required if several are configured
    #[arg(long = "om-service-id", value_name = "omServiceID", global = true)]
    service: Option<String>,
    #[command(subcommand)]
    command: TenantCommand,
}

#[derive(Subcommand, Debug)]
enum TenantCommand {
    /// Create a tenant, and a volume of the same name
    Create {
        /// Name of the tenant
        #[arg(value_name = "tenantId")]
        tenant: String,
        /// Use the volume if it already exists
        #[arg(short, long)]
        force: bool,
    },
    /// Delete a tenant that has no users; its volume stays
    #[command(visible_alias = "remove")]
    Delete {
        /// Name of the tenant
        #[arg(value_name = "tenantId")]
        tenant: String,
    },
    /// List tenants
    #[command(visible_alias = "ls")]
    List {
        /// Print JSON
        #[arg(short, long)]
        json: bool,
    },
    /// Manage the users and administrators of tenants
    #[command(subcommand)]
    User(user::UserCommand),
    /// Create a link to a bucket in another volume
    Linkbucket(bucket::LinkArgs),
}

/// Runs `ozone tenant …`.
///
/// # Errors
/// What to print, and the exit code.
pub fn run(global: &GlobalArgs, args: TenantArgs) -> Result<(), Failure> {
    let session = &Session::new(global.configuration()?, global.verbose);
    let client = &session.client_of(&s3::address(session, args.service.as_deref())?)?;
    match args.command {
        TenantCommand::Create { tenant, force } => {
            session.block_on(async { Ok(client.create_tenant(&tenant, force).await?) })?;
            if_verbose(session, &json!({"tenantId": tenant}))
        }
        TenantCommand::Delete { tenant } => session.block_on(delete(session, client, &tenant)),
        TenantCommand::List { json } => session.block_on(list(session, client, json)),
        TenantCommand::User(command) => session.block_on(user::run(session, client, command)),
        TenantCommand::Linkbucket(link) => bucket::link(session, &link, Some(client)),
    }
}

fn if_verbose(session: &Session, value: &serde_json::Value) -> Result<(), Failure> {
    if session.verbose { session.print_json(value) } else { Ok(()) }
}

async fn delete(session: &Session, client: &OzoneClient, tenant: &str) -> Result<(), Failure> {
    let left = client.delete_tenant(tenant).await?;
    let (volume, uses) = (left.volume_name(), left.vol_ref_count());
    let advice = match uses {
        0 => format!("To delete it, run    ozone sh volume delete {volume}"),
        _ => {
            format!("And it is still referenced by some other Ozone features (refCount is {uses}).")
        }
    };
    stderr_line!(
        "Deleted tenant '{tenant}'.\nBut the associated volume '{volume}' is not removed. {advice}"
    );
    if_verbose(session, &json!({"tenantId": tenant, "volumeName": volume, "volumeRefCount": uses}))
}

async fn list(session: &Session, client: &OzoneClient, json: bool) -> Result<(), Failure> {
    let tenants = client.tenants().await?;
    if !json {
        return tenants.iter().try_for_each(|tenant| session.print(tenant.tenant_id()));
    }
    let rows = tenants.iter().map(|tenant| {
        json!({
            "tenantId": tenant.tenant_id(),
            "bucketNamespaceName": tenant.bucket_namespace_name(),
            "userRoleName": tenant.user_role_name(),
            "adminRoleName": tenant.admin_role_name(),
            "bucketNamespacePolicyName": tenant.bucket_namespace_policy_name(),
            "bucketPolicyName": tenant.bucket_policy_name(),
        })
    });
    session.print_json(&rows.collect())
}
