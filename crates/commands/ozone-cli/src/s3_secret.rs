//! S3 secrets as commands print them.

use ozone_client::s3_secret::S3Secret;
use ozone_config::Configuration;

use crate::{Failure, Session};

/// Whether anybody looks at the keys of S3 users.
///
/// # Errors
/// A setting is wrong.
pub fn checks_keys(conf: &Configuration) -> Result<bool, Failure> {
    Ok(conf.boolean("ozone.security.enabled", false)?
        || conf.boolean("ozonide.s3.access.control", false)?)
}

/// Prints an S3 access id and its secret. The secret is returned only once.
///
/// # Errors
/// Stdout cannot be written.
pub fn show(session: &Session, secret: &S3Secret, export: bool) -> Result<(), Failure> {
    let S3Secret { access_id, secret } = secret;
    if export {
        // A shell will read these lines.
        let [access_id, secret] = [access_id, secret].map(|text| text.replace('\'', r"'\''"));
        session.print(&format!("export AWS_ACCESS_KEY_ID='{access_id}'"))?;
        return session.print(&format!("export AWS_SECRET_ACCESS_KEY='{secret}'"));
    }
    session.print(&format!("awsAccessKey={access_id}\nawsSecret={secret}"))
}
