//! `ozone tenant user`.

use clap::{Args, Subcommand};
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_cli::output::stderr_line;
use ozone_cli::s3_secret;
use ozone_client::OzoneClient;
use serde_json::{Value, json};

#[derive(Subcommand, Debug)]
pub enum UserCommand {
    /// Show the tenants of a user
    Info {
        /// Name of the user
        #[arg(value_name = "userPrincipal")]
        user: String,
        /// Print JSON
        #[arg(short, long)]
        json: bool,
    },
    /// Assign a user to a tenant with the access ID TENANT$USER, and print its secret
    Assign {
        /// Name of the user
        #[arg(value_name = "userPrincipal")]
        user: String,
        /// Name of the tenant
        #[arg(short, long, value_name = "tenantId")]
        tenant: String,
        #[arg(short, long, alias = "accessId", hide = true)]
        access_id: Option<String>,
    },
    /// Revoke an access ID; the user's data are kept
    Revoke(AccessId),
    /// Assign the tenant administrator role to an access ID
    #[command(visible_alias = "assignadmin")]
    AssignAdmin {
        #[command(flatten)]
        admin: Admin,
        /// Delegated administrator, who may assign other administrators
        #[arg(short, long)]
        delegated: bool,
    },
    /// Revoke the tenant administrator role
    #[command(visible_alias = "revokeadmin")]
    RevokeAdmin(Admin),
    /// List the users of a tenant
    #[command(visible_alias = "ls")]
    List {
        /// Name of the tenant
        #[arg(value_name = "tenantId")]
        tenant: String,
        /// List only users with this prefix
        #[arg(short, long)]
        prefix: Option<String>,
        /// Print JSON
        #[arg(short, long)]
        json: bool,
    },
    /// Show the secret of an access id
    #[command(visible_alias = "getsecret")]
    GetSecret(AccessId),
    /// Set the secret of an access id
    #[command(visible_alias = "setsecret")]
    SetSecret {
        #[command(flatten)]
        of: AccessId,
        /// The secret, at least 8 characters
        #[arg(short, long, value_name = "secretKey")]
        secret: String,
    },
}

#[derive(Args, Debug)]
pub struct AccessId {
    /// The access id, in single quotes: 'TENANT$USER'
    #[arg(value_name = "accessId")]
    id: String,
}

#[derive(Args, Debug)]
pub struct Admin {
    #[command(flatten)]
    of: AccessId,
    /// Name of the tenant
    #[arg(short, long, value_name = "tenantId")]
    tenant: Option<String>,
}

pub async fn run(
    session: &Session,
    client: &OzoneClient,
    command: UserCommand,
) -> Result<(), Failure> {
    match command {
        UserCommand::Info { user, json } => info(session, client, &user, json).await,
        UserCommand::Assign { user, tenant, access_id } => {
            let secret = client.assign_to_tenant(&tenant, &user, access_id).await?;
            if session.verbose {
                stderr_line!(
                    "Assigned '{user}' to '{tenant}' with accessId '{}'.",
                    secret.access_id
                );
            }
            s3_secret::show(session, &secret, true)
        }
        UserCommand::Revoke(AccessId { id }) => {
            client.revoke_from_tenant(&id).await?;
            if session.verbose {
                stderr_line!("Revoked accessId '{id}'.");
            }
            Ok(())
        }
        UserCommand::AssignAdmin { admin, delegated } => {
            set_admin(session, client, admin, Some(delegated)).await
        }
        UserCommand::RevokeAdmin(admin) => set_admin(session, client, admin, None).await,
        UserCommand::List { tenant, prefix, json } => {
            let users = client.tenant_users(&tenant, prefix).await?;
            let mut users = users.iter().map(|user| (user.user_principal(), user.access_id()));
            if json {
                return session.print_json(
                    &users.map(|(user, id)| json!({"user": user, "accessId": id})).collect(),
                );
            }
            users.try_for_each(|(user, id)| {
                session.print(&format!("- User '{user}' with accessId '{id}'"))
            })
        }
        UserCommand::GetSecret(of) => {
            s3_secret::show(session, &client.ask_for_s3_secret(&of.id, false).await?, true)
        }
        UserCommand::SetSecret { of, secret } => {
            s3_secret::show(session, &client.set_s3_secret(&of.id, &secret).await?, true)
        }
    }
}

async fn set_admin(
    session: &Session,
    client: &OzoneClient,
    admin: Admin,
    delegated: Option<bool>,
) -> Result<(), Failure> {
    client.set_tenant_admin(&admin.of.id, admin.tenant.clone(), delegated).await?;
    super::if_verbose(session, &role(&admin.of.id, admin.tenant.as_deref(), delegated))
}

fn role(access_id: &str, tenant: Option<&str>, delegated: Option<bool>) -> Value {
    json!({
        "accessId": access_id,
        "tenantId": tenant,
        "isAdmin": delegated.is_some(),
        "isDelegatedAdmin": delegated == Some(true),
    })
}

async fn info(
    session: &Session,
    client: &OzoneClient,
    user: &str,
    json: bool,
) -> Result<(), Failure> {
    let found = client.tenants_of(user).await?;
    if found.is_empty() {
        stderr_line!("User '{user}' is not assigned to any tenant.");
        return Ok(());
    }
    let mut roles = found
        .iter()
        .map(|it| (it.access_id(), it.tenant_id(), it.is_admin().then(|| it.is_delegated_admin())));
    if json {
        let tenants: Value =
            roles.map(|(id, tenant, delegated)| role(id, Some(tenant), delegated)).collect();
        return session.print_json(&json!({"user": user, "tenants": tenants}));
    }
    session.print(&format!("User '{user}' is assigned to:"))?;
    roles.try_for_each(|(id, tenant, delegated)| {
        let title =
            delegated.map_or("", |delegated| if delegated { " delegated admin" } else { " admin" });
        session.print(&format!("- Tenant '{tenant}'{title} with accessId '{id}'"))
    })
}
