//! `ozone admin recovery test`: performs a restore from the archive except for its last step, and checks the keys of the result.

use std::path::PathBuf;

use fsck::FsckError;
use hdds_proto::recovery::{BeginBackup, Command, EndBackup};
use om::recovery::{ArchiveQuery, Archived, Progress};
use om_proto::archive::Action;
use om_proto::fsck::Referrer;
use ozone_cli::Session;
use ozone_cli::failure::Failure;

use crate::fsck::{Bar, Target, conclude, failure};
use crate::recovery;

/// Keys that are deleted during the test keep their blocks until the test ends, or for this long if it is killed.
const PROTECTION_MS: u64 = 6 * 3_600_000;

pub(crate) fn run(
    session: &Session,
    directory: Option<PathBuf>,
    target: &Target,
) -> Result<(), Failure> {
    let service = super::send(session, target, Action::Flush, "")?.service;
    let (client, scm, conf) = target.connect(session, None)?;
    let (bar, mut query) = (Bar::default(), ArchiveQuery::default());
    // The protection gets another owner than the service, because otherwise the test would count as the service's newest backup.
    let owner = hdds_types::archive::owner(&service);
    (query.directory, query.service, query.is_temporary) = (directory, Some(service), true);
    let show = |progress: Progress<'_>| match progress {
        Progress::Downloading(done, total) => bar.show_step("Downloading", done, Some(total)),
        Progress::Replaying(done, total) => bar.show_step("Replaying", done, Some(total)),
        Progress::Waiting(_) => {}
    };
    let testing = async {
        let archived = Archived::fetch(&conf, &query, &show).await?;
        bar.clear();
        let printed = session.print(&archived.description().join("\n"));
        let namespace = |visit: &mut dyn FnMut(Referrer)| {
            archived.scan(visit).map_err(|it| FsckError::Scan(format!("{it:#}")))
        };
        let report =
            fsck::check_namespace(&namespace, &client, &scm, &conf, &|at| bar.show(at)).await;
        archived.remove()?;
        printed.and(report.map_err(failure))
    };
    let report = session.block_on_transfer(async {
        let begin = BeginBackup {
            service: owner.clone(),
            directory: "a test of the archive".to_owned(),
            protect_ms: PROTECTION_MS,
        };
        let protection =
            recovery::require(&scm, Some(Command::BeginBackup(begin))).await?.protection;
        let report = tokio::select! {
            report = testing => report,
            Ok(()) = tokio::signal::ctrl_c() => Err(Failure::new("the test was interrupted")),
        };
        let end = Command::EndBackup(EndBackup { service: owner, protection, backup: None });
        recovery::require(&scm, Some(end)).await.and(report)
    });
    bar.clear();
    conclude(&report?, false)
}
