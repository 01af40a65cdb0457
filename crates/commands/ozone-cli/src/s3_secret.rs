//! S3 secrets as commands print them.

use std::time::Duration;

use ozone_client::s3_secret::S3Secret;
use ozone_client::{OmAddress, OzoneClient};

use crate::{Failure, Session};

/// How long to wait for the cluster's guards. It is short, because Java's command finds that security is disabled without any cluster.
const GUARDS_TIMEOUT: Duration = Duration::from_secs(3);

/// Whether the settings or the guards of the cluster make gateways verify the keys of S3 users.
///
/// # Errors
/// A setting is wrong.
pub fn checks_keys(session: &Session, om: Option<&OmAddress>) -> Result<bool, Failure> {
    let conf = &session.conf;
    if conf.boolean("ozone.security.enabled", false)?
        || conf.boolean("ozonide.s3.access.control", false)?
    {
        return Ok(true);
    }
    let Some(Ok(client)) = om.map(|om| OzoneClient::new(conf, om)) else { return Ok(false) };
    session.block_on(async {
        let found = tokio::time::timeout(GUARDS_TIMEOUT, client.guards()).await;
        Ok(matches!(found, Ok(Ok(it)) if it.guards.as_ref().is_some_and(|it| it.access_control())))
    })
}

/// Prints an S3 access id and its secret. The secret is returned only once.
///
/// # Errors
/// Stdout cannot be written.
pub fn show(session: &Session, secret: &S3Secret, export: bool) -> Result<(), Failure> {
    let S3Secret { access_id, secret } = secret;
    if export {
        // A shell will evaluate these lines, so single quotes must be escaped.
        let [access_id, secret] = [access_id, secret].map(|text| text.replace('\'', r"'\''"));
        session.print(&format!("export AWS_ACCESS_KEY_ID='{access_id}'"))?;
        return session.print(&format!("export AWS_SECRET_ACCESS_KEY='{secret}'"));
    }
    session.print(&format!("awsAccessKey={access_id}\nawsSecret={secret}"))
}
