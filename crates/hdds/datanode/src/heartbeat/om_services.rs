//! Remembers the OM services that SCM has named, so that an SCM that has lost its database learns whether several services share it.
//!
//! The file `<metadata>/ozonide-om-services` has one line for each service.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use hdds_types::container::OM_SERVICES_REMEMBERED_MAX;
use ozone_daemon::durable;
use ozone_daemon::tasks;
use tokio::sync::Mutex;

const FILE: &str = "ozonide-om-services";

pub(crate) struct OmServices {
    path: PathBuf,
    /// The contents of the file; `None` until it is read.
    stored: Mutex<Option<BTreeSet<String>>>,
}

fn read(path: &Path) -> io::Result<BTreeSet<String>> {
    match std::fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(BTreeSet::new()),
        bytes => Ok(String::from_utf8_lossy(&bytes?).lines().map(str::to_owned).collect()),
    }
}

/// Adds the `named` services to the file, up to the limit, and returns its new contents.
fn extend(path: &Path, named: Vec<String>) -> io::Result<BTreeSet<String>> {
    let mut services = read(path)?;
    let before = services.len();
    for service in named {
        if services.len() < OM_SERVICES_REMEMBERED_MAX {
            services.insert(service);
        }
    }
    if services.len() > before {
        let text: String = services.iter().flat_map(|service| [service, "\n"]).collect();
        durable::replace(path, text.as_bytes())?;
    }
    Ok(services)
}

impl OmServices {
    pub fn new(metadata: &Path) -> Self {
        Self { path: metadata.join(FILE), stored: Mutex::default() }
    }

    /// Stores the services that are new, and returns all. After a failure, the next call tries again.
    pub async fn remember(&self, named: Vec<String>) -> io::Result<Vec<String>> {
        let mut stored = self.stored.lock().await;
        let is_complete = |known: &BTreeSet<String>| {
            known.len() >= OM_SERVICES_REMEMBERED_MAX || named.iter().all(|it| known.contains(it))
        };
        if !stored.as_ref().is_some_and(is_complete) {
            let path = self.path.clone();
            *stored = Some(tasks::spawn_blocking(move || extend(&path, named)).await??);
        }
        Ok(stored.iter().flatten().cloned().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_service_is_remembered_through_a_restart_and_when_scm_stops_naming_it() {
        let directory = tempfile::tempdir().unwrap();
        let before = OmServices::new(directory.path());
        assert!(before.remember(Vec::new()).await.unwrap().is_empty());
        before.remember(vec!["second".to_owned()]).await.unwrap();
        let after = OmServices::new(directory.path());
        assert_eq!(after.remember(vec!["first".to_owned()]).await.unwrap(), ["first", "second"]);
    }
}
