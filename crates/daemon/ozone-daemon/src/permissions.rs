//! The permissions of a daemon's directories, which hold user data, S3 secrets and token keys.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use ozone_config::{ConfigError, Configuration};

/// For the metadata directory, and for every other one without a setting of its own.
pub const METADATA: &str = "ozone.metadata.dirs.permissions";
const OWNER_ONLY: u32 = 0o700;
const STICKY: u32 = 0o1000;

/// The mode of `key`, else that of [`METADATA`], else 700.
///
/// # Errors
/// The value is no mode, or denies the owner something.
pub fn mode(conf: &Configuration, key: &str) -> Result<u32, ConfigError> {
    let key = if conf.is_set(key) { key } else { METADATA };
    conf.typed(
        key,
        OWNER_ONLY,
        "a mode with all permissions for the owner, such as 750 or rwxr-x---",
        parse,
    )
}

fn parse(text: &str) -> Option<u32> {
    let mode = u32::from_str_radix(text, 8).ok().or_else(|| {
        let bit = |mode: u32, (found, granted): (char, char)| {
            (found == granted || found == '-').then_some(mode << 1 | u32::from(found == granted))
        };
        text.chars().zip("rwxrwxrwx".chars()).try_fold(0, bit).filter(|_| text.len() == 9)
    })?;
    (mode & !0o077 == OWNER_ONLY).then_some(mode)
}

/// Sets the mode of a directory, if it exists. A failure is a warning: the directory may belong to another user.
pub fn restrict(directory: &Path, mode: u32) {
    match try_restrict(directory, mode) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            let (path, mode) = (directory.display(), format!("{mode:o}"));
            tracing::warn!(%path, mode, %error, "failed to set the permissions of a directory");
        }
        _ => {}
    }
}

fn try_restrict(directory: &Path, mode: u32) -> io::Result<()> {
    let current = fs::metadata(directory)?.permissions().mode() & 0o7777;
    if current & STICKY != 0 {
        return Err(io::Error::other("the directory is shared by all users; use a subdirectory"));
    }
    if current & 0o777 == mode {
        return Ok(());
    }
    fs::set_permissions(directory, Permissions::from_mode(current & !0o777 | mode))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mode_is_octal_or_symbolic_and_leaves_the_owner_all_rights() {
        for (text, mode) in [("700", 0o700), ("0750", 0o750), ("rwxr-x---", 0o750)] {
            assert_eq!(parse(text), Some(mode), "{text}");
        }
        for text in ["600", "1777", "789", "rwx", "rwxrwxrwxr", "xwr------", ""] {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    #[test]
    fn a_directory_is_restricted_unless_all_users_share_it() {
        let directory = tempfile::tempdir().unwrap();
        for (before, after) in [(0o755, 0o700), (0o1777, 0o1777)] {
            fs::set_permissions(&directory, Permissions::from_mode(before)).unwrap();
            restrict(directory.path(), OWNER_ONLY);
            assert_eq!(fs::metadata(&directory).unwrap().permissions().mode() & 0o7777, after);
        }
    }
}
