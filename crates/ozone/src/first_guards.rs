//! Stores the guards that the `OZONIDE_*` variables ask for, before their users and buckets exist.

use std::time::Duration;

use anyhow::Context;
use om_proto::Status;
use ozone_client::guards::{self, Change, Guards};
use ozone_client::{ClientError, OmAddress, OzoneClient};
use ozone_config::Configuration;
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

/// Stores the guards; `conf` is the S3 gateway's configuration. On a cluster that cannot store guards yet, only the gateway's settings apply.
pub async fn store(conf: &Configuration) -> anyhow::Result<()> {
    let (environment, has_access_control) =
        (Environment::default(), guards::setting(conf)? == Some(true));
    let wants_account = environment.wants_single_account()? && has_access_control;
    let administrator = environment.access_key()?;
    if !wants_account && administrator.is_none() {
        return Ok(());
    }
    let (client, deadline) =
        (OzoneClient::new(conf, &OmAddress::default())?, Instant::now() + TIMEOUT);
    loop {
        let stored = attempt(&client, wants_account, administrator.as_deref()).await;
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
async fn attempt(
    client: &OzoneClient,
    wants_account: bool,
    administrator: Option<&str>,
) -> Result<bool, ClientError> {
    let found = client.guards().await?;
    if !found.can_change {
        let is_due = !found.is_new || found.level >= LEVEL_OF_USERS;
        if let Some(name) = administrator.filter(|_| is_due) {
            tokio::spawn(store_once_finalized(client.clone(), name.to_owned()));
        }
        return Ok(is_due);
    }
    let stored = found.guards.unwrap_or_default();
    if wants_account && found.is_new {
        let mut change = Change::default();
        change.single_account = Some(true);
        client.change_guards(change).await?;
    } else if wants_account && stored.single_account.is_none() {
        tracing::warn!(
            "OZONIDE_SINGLE_ACCOUNT has no effect, because the cluster already has users or buckets; see `ozone admin guard enable single-account --dry-run`"
        );
    }
    if let Some(name) = administrator {
        store_administrator(client, &stored, name).await?;
    }
    Ok(true)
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
