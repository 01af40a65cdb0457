//! The `OZONIDE_*` environment variables, which give a container a user, buckets and access control at its start.

use std::path::Path;

use om_proto::identity;
use ozone_config::Configuration;

use super::parse::{check_bucket_name, check_user_name};
use super::{Bucket, Manifest, ManifestError, Place, User, read_text};

const ACCESS_KEY: &str = "OZONIDE_ACCESS_KEY";
const SECRET_KEY: &str = "OZONIDE_SECRET_KEY";
const BUCKETS: &str = "OZONIDE_BUCKETS";
const APPLY: &str = "OZONIDE_APPLY";
const SINGLE_ACCOUNT: &str = "OZONIDE_SINGLE_ACCOUNT";

/// A source of environment variables, by default those of this process.
pub struct Environment<F = fn(&str) -> Option<String>>(pub F);

impl Default for Environment {
    fn default() -> Self {
        Self(|name| std::env::var(name).ok())
    }
}

fn place(variable: &str) -> Place {
    Place(variable.to_owned())
}

impl<F: Fn(&str) -> Option<String>> Environment<F> {
    /// Returns a non-empty variable, without the quotes and line ends that an env file leaves in its value.
    fn get(&self, name: &str) -> Option<String> {
        let value = (self.0)(name)?;
        let unquoted = ['"', '\'']
            .into_iter()
            .find_map(|quote| value.trim().strip_prefix(quote)?.strip_suffix(quote));
        Some(unquoted.unwrap_or(value.trim()).to_owned()).filter(|value| !value.is_empty())
    }

    /// Returns the variable `name`, or the content of the file that the variable `name` with the suffix `_FILE` points to.
    fn get_or_read(&self, name: &str) -> Result<Option<String>, ManifestError> {
        let of_file = format!("{name}_FILE");
        match (self.get(name), self.get(&of_file)) {
            (Some(_), Some(_)) => Err(place(name).mistake(format!("set either this or {of_file}"))),
            (_, Some(path)) => match read_text(Path::new(&path)) {
                Ok(text) => Ok(Some(text.trim().to_owned())),
                Err(error) => Err(place(&of_file).mistake(format!("{path}: {error}"))),
            },
            (value, None) => Ok(value),
        }
    }

    /// Whether a new cluster begins as a single account, if the variable says so.
    ///
    /// # Errors
    /// The variable is malformed.
    pub fn wants_single_account(&self) -> Result<Option<bool>, ManifestError> {
        let Some(value) = self.get(SINGLE_ACCOUNT) else { return Ok(None) };
        let malformed =
            |_| place(SINGLE_ACCOUNT).mistake(format!("must be true or false, got {value}"));
        value.to_ascii_lowercase().parse().map(Some).map_err(malformed)
    }

    /// The administrator that the variables name.
    ///
    /// # Errors
    /// The variable is malformed.
    pub fn access_key(&self) -> Result<Option<String>, ManifestError> {
        let key = self.get_or_read(ACCESS_KEY)?;
        key.as_deref()
            .map(check_user_name)
            .transpose()
            .map_err(|error| place(ACCESS_KEY).mistake(error))?;
        Ok(key)
    }

    /// Whether the variables, or the file that they name, have a secret for this user.
    ///
    /// # Errors
    /// See [`Self::manifest`].
    pub fn has_secret_of(&self, name: &str) -> Result<bool, ManifestError> {
        let users = self.manifest()?.unwrap_or_default().users;
        Ok(users.iter().any(|(_, user)| user.name == name && user.secret.is_some()))
    }

    /// Turns access control on unless it is configured, and makes the user of the access key an administrator.
    ///
    /// # Errors
    /// A variable is malformed.
    pub fn configure(&self, conf: &mut Configuration) -> Result<(), ManifestError> {
        const CONTROL: &str = "ozonide.s3.access.control";
        const ADMINISTRATORS: &str = "ozone.administrators";
        let key = self.access_key()?;
        if (key.is_some() || self.get(APPLY).is_some()) && !conf.is_set(CONTROL) {
            conf.set(CONTROL, "true");
        }
        if let Some(key) = key {
            let others = conf.raw(ADMINISTRATORS).filter(|it| !it.trim().is_empty());
            let all = others.map_or_else(|| key.clone(), |others| format!("{others},{key}"));
            conf.set(ADMINISTRATORS, all);
        }
        Ok(())
    }

    /// What the variables ask for; `None` if none is set.
    ///
    /// # Errors
    /// The first mistake in them, or in the file that they name.
    pub fn manifest(&self) -> Result<Option<Manifest>, ManifestError> {
        let (key, secret, buckets, file) =
            (self.access_key()?, self.get_or_read(SECRET_KEY)?, self.get(BUCKETS), self.get(APPLY));
        if [&key, &secret, &buckets, &file].iter().all(|it| it.is_none()) {
            return Ok(None);
        }
        let mut manifest =
            file.map(|file| Manifest::read(Path::new(&file))).transpose()?.unwrap_or_default();
        match (&key, secret) {
            (Some(name), Some(secret)) => {
                identity::check_secret(&secret)
                    .map_err(|error| place(SECRET_KEY).mistake(error))?;
                match manifest.users.iter_mut().find(|(_, user)| user.name == *name) {
                    Some((_, user)) => user.secret = Some(secret),
                    None => manifest.users.push((
                        place(ACCESS_KEY),
                        User { name: name.clone(), secret: Some(secret), ..User::default() },
                    )),
                }
            }
            (_, None) => {}
            (None, Some(_)) => {
                return Err(
                    place(ACCESS_KEY).mistake(format!("set both {ACCESS_KEY} and {SECRET_KEY}"))
                );
            }
        }
        for name in buckets
            .iter()
            .flat_map(|names| names.split([',', ';', ' ', '\n']))
            .map(str::trim)
            .filter(|name| !name.is_empty())
        {
            check_bucket_name(name)
                .map_err(|error| place(BUCKETS).mistake(format!("{name}: {error}")))?;
            if !manifest.buckets.iter().any(|(_, bucket)| bucket.name == name) {
                manifest.buckets.push((
                    place(BUCKETS),
                    Bucket {
                        name: name.to_owned(),
                        owner: key.clone(),
                        is_only_created: true,
                        ..Bucket::default()
                    },
                ));
            }
        }
        Ok(Some(manifest))
    }
}
