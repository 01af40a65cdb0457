//! `ozone local run --secure`: creates keys for the daemons and for the user who runs them, and the
//! settings that make the cluster require authentication.

use anyhow::Context;
use hadoop_auth::keys::{KEY_FILE, Keys};

use crate::keys::save;
use crate::local::directory::{CLUSTER_KEYS, Directory, USER_KEYS};
use crate::local::listeners::Pairs;

pub const ADMINISTRATORS: &str = "ozone.administrators";

/// The user who runs the cluster, and its daemons.
pub fn administrators(user: &str) -> String {
    format!("{user},om,scm,s3g")
}

/// What a secure local cluster is configured with.
pub struct Secure {
    /// Settings for both clients and daemons.
    pub common: Pairs,
    /// Settings for daemons only, applied after the common settings.
    pub daemons: Pairs,
}

/// Makes the keys if they are not there. A cluster that was secure once stays so.
///
/// # Errors
/// A file cannot be written or read.
pub fn prepare(directory: &Directory, is_asked: bool) -> anyhow::Result<Option<Secure>> {
    let (cluster, own) = (directory.path().join(CLUSTER_KEYS), directory.path().join(USER_KEYS));
    if !is_asked && !cluster.exists() {
        return Ok(None);
    }
    if !cluster.exists() {
        save(&cluster, &Keys::new_cluster()).map_err(|error| anyhow::anyhow!("{error}"))?;
    }
    let user = ozone_client::user::current();
    if !own.exists() {
        let line = Keys::read(&cluster)?.give(&user);
        let line =
            line.with_context(|| format!("failed to create a key: invalid user name {user:?}"))?;
        if let Some(folder) = own.parent() {
            ozone_daemon::durable::create_directory(folder)?;
        }
        save(&own, &line).map_err(|error| anyhow::anyhow!("{error}"))?;
    }
    let pair = |(key, value): (&str, String)| (key.to_owned(), value);
    let on = [
        "ozone.security.enabled",
        "hdds.grpc.tls.enabled",
        "hdds.block.token.enabled",
        "hdds.container.token.enabled",
        "ozone.acl.enabled",
    ];
    let common = on.map(|key| (key, "true".to_owned())).into_iter().chain([
        (
            "ozone.acl.authorizer.class",
            "org.apache.hadoop.ozone.security.acl.OzoneNativeAuthorizer".to_owned(),
        ),
        (ADMINISTRATORS, administrators(&user)),
        ("hadoop.rpc.protection", "privacy".to_owned()),
        (KEY_FILE, own.display().to_string()),
    ]);
    Ok(Some(Secure {
        common: common.map(pair).collect(),
        daemons: [(KEY_FILE, cluster.display().to_string())].map(pair).into_iter().collect(),
    }))
}
