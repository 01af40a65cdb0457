//! Protects new pipelines from premature close commands.
//!
//! Java's SCM sends the create command before it stores the pipeline, and closes a reported pipeline
//! that it does not know. A datanode that reports within that window gets a close command for a
//! pipeline that SCM then waits for. So the first close command for a new pipeline is ignored, and
//! the pipeline is reported again. SCM repeats the command if it still does not know it.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use hdds_types::PipelineId;
use ozone_daemon::tasks;
use tokio::time::{Instant, sleep};

use super::Outbox;

/// How long a pipeline counts as new. The command may come with the next regular heartbeat.
const NEW_FOR: Duration = Duration::from_secs(60);
/// The delay before each of two reports. The first heartbeat fetches the remaining premature
/// commands, and the second one the response to the first report.
const REPORT_DELAY: Duration = Duration::from_secs(2);
/// How long close commands are ignored after the first one. It ends between the two reports.
const IGNORED_FOR: Duration = Duration::from_secs(3);

struct NewPipeline {
    created: Instant,
    first_close: Option<Instant>,
}

/// The pipelines for which SCM has recently sent a create command.
#[derive(Default)]
pub(super) struct NewPipelines(HashMap<PipelineId, NewPipeline>);

impl NewPipelines {
    pub fn insert(&mut self, id: PipelineId) {
        self.0.retain(|_, pipeline| pipeline.created.elapsed() < NEW_FOR);
        self.0.entry(id).or_insert(NewPipeline { created: Instant::now(), first_close: None });
    }

    /// Whether a close command has to be ignored. The first one schedules the reports.
    pub fn defers_close(&mut self, id: PipelineId, outbox: &Arc<Outbox>) -> bool {
        let Some(pipeline) = self.0.get_mut(&id).filter(|it| it.created.elapsed() < NEW_FOR) else {
            return false;
        };
        let first_close = pipeline.first_close.get_or_insert_with(|| {
            tracing::info!(pipeline = %id, "deferred the close of a new pipeline until SCM repeats it");
            let outbox = outbox.clone();
            tasks::spawn(async move {
                for _ in 0..2 {
                    sleep(REPORT_DELAY).await;
                    outbox.report_pipelines_now();
                }
            });
            Instant::now()
        });
        first_close.elapsed() < IGNORED_FOR
    }
}
