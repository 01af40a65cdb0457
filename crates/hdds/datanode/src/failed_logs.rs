//! Finds the directories of Raft logs that cannot be written, so that SCM does not choose them for one pipeline after another.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ozone_http::diagnosis::{Check, Kind};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::node::Node;

const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The directories that have failed their last write test.
#[derive(Default)]
pub(crate) struct FailedLogs {
    directories: Mutex<Vec<PathBuf>>,
    suspected: Notify,
}

impl FailedLogs {
    pub fn contains(&self, directory: &Path) -> bool {
        self.directories.lock().iter().any(|it| it == directory)
    }

    /// Starts a write test of all directories, which is repeated until they all pass.
    pub fn suspect(&self) {
        self.suspected.notify_one();
    }
}

/// Runs the tests for as long as it is polled, and reports each change to SCM.
pub(crate) async fn watch(node: Arc<Node>) {
    let (logs, mut failed) = (&node.failed_logs, Vec::new());
    loop {
        match failed.is_empty() {
            true => logs.suspected.notified().await,
            false => tokio::time::sleep(RECHECK_INTERVAL).await,
        }
        failed.clear();
        for directory in &node.settings.ratis_storage {
            let finding = Check::Directory(directory.clone()).run().await;
            if finding.is_some_and(|it| it.kind == Kind::DiskError) {
                failed.push(directory.clone());
            }
        }
        if std::mem::replace(&mut *logs.directories.lock(), failed.clone()) != failed {
            node.outbox.report_node_now();
        }
    }
}
