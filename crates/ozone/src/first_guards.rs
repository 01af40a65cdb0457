//! Stores the guards and the administrator that the `OZONIDE_*` variables ask for, before their users and buckets exist.

use std::time::Duration;

use anyhow::Context;
use om_proto::Status;
use ozone_client::guards::{self, Change, Guards};
use ozone_client::{ClientError, OmAddress, OzoneClient};
use ozone_config::Configuration;
use s3_identities::Identities;
use s3_identities::manifest::Environment;
use tokio::time::{Instant, sleep};

/// How long to wait for the Ozone Managers. The creation of the variables' users and buckets waits equally long.
const TIMEOUT: Duration = Duration::from_secs(300);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
const FINALIZATION_INTERVAL: Duration = Duration::from_secs(2);
/// The retry interval for a leader that does not support guards. It is long, because Java Ozone logs every such request.
const UNSUPPORTED_INTERVAL: Duration = Duration::from_secs(60);
/// The first feature level that has users. A new cluster is below it until its Ozone Managers have seen each other.
const LEVEL_OF_USERS: u32 = 5;
/// The administrator of a cluster that needs one, if no variable names another.
const DEFAULT_ADMINISTRATOR: &str = "admin";

struct Wanted {
    /// Whether a new cluster begins as a single account.
    account: bool,
    /// Whether `OZONIDE_SINGLE_ACCOUNT` has asked for that.
    is_account_asked: bool,
    /// Whether to store access control, which no setting of a gateway does.
    access_control: bool,
    administrator: Option<String>,
    has_secret: bool,
}

/// Stores the guards; `conf` is the S3 gateway's configuration. On a cluster that cannot store guards yet, only the gateway's settings apply.
///
/// If S3 `needs_keys`, because it is meant for machines that are not trusted, a cluster without access control gets that and an administrator.
pub async fn store(conf: &Configuration, needs_keys: bool) -> anyhow::Result<()> {
    let (environment, setting) = (Environment::default(), guards::setting(conf)?);
    let (asked, mut administrator) =
        (environment.wants_single_account()?, environment.access_key()?);
    let client = OzoneClient::new(conf, &OmAddress::default())?;
    let access_control =
        needs_keys && setting.is_none() && !client.access_mode(conf).await?.access_control;
    if access_control {
        administrator.get_or_insert_with(|| DEFAULT_ADMINISTRATOR.to_owned());
    }
    let has_access_control = access_control || setting == Some(true);
    let wanted = Wanted {
        account: has_access_control && asked.unwrap_or(administrator.is_some()),
        is_account_asked: has_access_control && asked == Some(true),
        access_control,
        has_secret: administrator
            .as_ref()
            .map_or(Ok(true), |name| environment.has_secret_of(name))?,
        administrator,
    };
    if !wanted.account && wanted.administrator.is_none() {
        return Ok(());
    }
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let stored = attempt(&client, &wanted).await;
        match stored {
            Ok(true) => return Ok(()),
            Ok(false) | Err(ClientError::Rpc(..)) if Instant::now() < deadline => {
                sleep(RETRY_INTERVAL).await;
            }
            Ok(false) => anyhow::bail!(
                "failed to store the guards of the cluster: not all Ozone Managers run this release and respond"
            ),
            Err(error) => return Err(error).context("failed to store the guards of the cluster"),
        }
    }
}

/// Tries once to store the guards. Returns false if a new cluster has not reached the feature level yet, and the caller must retry.
async fn attempt(client: &OzoneClient, wanted: &Wanted) -> Result<bool, ClientError> {
    let administrator = wanted.administrator.as_deref();
    let found = client.guards().await?;
    if !found.can_change {
        let is_due = !found.is_new || found.level >= LEVEL_OF_USERS;
        if let Some(name) = administrator.filter(|_| is_due) {
            tokio::spawn(store_once_finalized(client.clone(), name.to_owned()));
        }
        return Ok(is_due);
    }
    let stored = found.guards.unwrap_or_default();
    if wanted.account && found.is_new {
        let mut change = Change::default();
        change.single_account = Some(true);
        client.change_guards(change).await?;
    } else if wanted.access_control {
        let mut change = Change::default();
        change.access_control = Some(true);
        client.change_guards(change).await?;
    } else if wanted.is_account_asked && stored.single_account.is_none() {
        tracing::warn!(
            "OZONIDE_SINGLE_ACCOUNT has no effect, because the cluster already has users or buckets; see `ozone admin guard enable single-account --dry-run`"
        );
    }
    if let Some(name) = administrator {
        store_administrator(client, &stored, name).await?;
        if !wanted.has_secret {
            create_secret(client, name).await?;
        }
    }
    Ok(true)
}

/// Gives the administrator a secret and prints it, unless that user has an access key.
async fn create_secret(client: &OzoneClient, name: &str) -> Result<(), ClientError> {
    if Identities(client).user(name).await.is_ok_and(|(_, keys)| !keys.is_empty()) {
        return Ok(());
    }
    match Identities(client).add_user(name, true).await {
        Ok(created) => {
            println!(
                "Created the administrator. The secret is shown only now; `ozone admin user renew {name}` replaces it."
            );
            println!("  access key     {name}\n  secret         {}", created.secret);
            Ok(())
        }
        // Another gateway was first.
        Err(error) if error.status() == Some(Status::S3SecretAlreadyExists) => Ok(()),
        Err(error) => Err(error),
    }
}

async fn store_administrator(
    client: &OzoneClient,
    stored: &Guards,
    name: &str,
) -> Result<(), ClientError> {
    if name == stored.administrator {
        return Ok(());
    }
    let mut change = Change::default();
    change.administrator = Some(name.to_owned());
    match client.change_guards(change).await {
        Err(error) if error.status() == Some(Status::PermissionDenied) => {
            tracing::warn!("failed to store {name} as an administrator: {error}");
            Ok(())
        }
        changed => changed,
    }
}

/// Stores the administrator once the cluster is finalized. Otherwise the next start without the variables would have no administrator, or a former one.
async fn store_once_finalized(client: OzoneClient, name: String) {
    loop {
        let pause = match client.guards().await {
            Ok(found) if found.can_change => {
                let stored = found.guards.unwrap_or_default();
                if store_administrator(&client, &stored, &name).await.is_ok() {
                    return;
                }
                UNSUPPORTED_INTERVAL
            }
            Ok(found) if found.guards.is_none() => UNSUPPORTED_INTERVAL,
            _ => FINALIZATION_INTERVAL,
        };
        sleep(pause).await;
    }
}
