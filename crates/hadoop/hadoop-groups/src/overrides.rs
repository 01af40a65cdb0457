//! Users whose groups are configured, and never looked up.

use std::collections::HashMap;
use std::sync::Arc;

use ozone_config::{ConfigError, Configuration};

use crate::Names;

pub(crate) const KEY: &str = "hadoop.user.group.static.mapping.overrides";

/// Parses `user=group,group;user=;`. Of two entries for a user, the later one applies.
pub(crate) fn read(conf: &Configuration) -> Result<HashMap<String, Names>, ConfigError> {
    let text = conf.string(KEY, "dr.who=;")?;
    let parse = |entry: &str| {
        let (user, groups) = entry.split_once('=').unwrap_or((entry, ""));
        if user.is_empty() || groups.contains('=') {
            return Err(conf.malformed(KEY, entry, "USER=GROUP,GROUP, with ; between the users"));
        }
        let groups = groups.split(',').map(str::trim).filter(|group| !group.is_empty());
        Ok((user.trim().to_owned(), groups.map(Arc::from).collect()))
    };
    text.split(';').map(str::trim).filter(|entry| !entry.is_empty()).map(parse).collect()
}
