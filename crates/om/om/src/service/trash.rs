//! Checkpoints each user's trash and deletes old checkpoints (`TrashPolicyOzone.Emptier`).

use std::sync::Arc;
use std::time::Duration;

use chrono::{Local, NaiveDateTime, TimeZone};
use om_core::trash::{self, Root, Step, Times};
use om_core::{Failure, Namespace};
use om_proto::{OmRequest, Status};
use ozone_config::Configuration;
use ozone_reconfig::Rounds;
use tokio_util::sync::CancellationToken;

use super::{Context, Stopped};
use crate::prepare::Preparer;

const MINUTE_MS: f64 = 60_000.0;
/// The name format of trash checkpoints, in local time.
const CHECKPOINT: &str = "%y%m%d%H%M%S";
/// Older names of checkpoints, without seconds.
const OLD_CHECKPOINT: &str = "%y%m%d%H%M";
/// The number of buckets that one scan lists.
const BUCKETS_PER_PAGE: usize = 1_000;

/// The schedule of the trash emptier.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Schedule {
    /// The lifetime of a trash checkpoint in milliseconds. From `ozone.fs.trash.interval`, else
    /// `fs.trash.interval`, in minutes.
    pub deletion_ms: u64,
    /// The time between runs in milliseconds. From `ozone.fs.trash.checkpoint.interval`, else
    /// `fs.trash.checkpoint.interval`, in minutes; `deletion_ms` if that is 0 or longer.
    pub turn_ms: u64,
}

impl Schedule {
    /// Reads the trash intervals. Returns `None` if the trash is disabled.
    ///
    /// # Errors
    /// A value is malformed, or the interval is negative.
    pub fn read(conf: &Configuration) -> anyhow::Result<Option<Self>> {
        let minutes = |own: &str, general: &str| -> anyhow::Result<f64> {
            let general = conf.float(general, 0.0)?;
            Ok(conf.float(own, general)? * MINUTE_MS)
        };
        let deletion = minutes("ozone.fs.trash.interval", "fs.trash.interval")?;
        if deletion < 0.0 {
            anyhow::bail!(
                "Cannot start trash emptier with negative interval. Set fs.trash.interval to a \
                 positive value."
            );
        }
        let turn = minutes("ozone.fs.trash.checkpoint.interval", "fs.trash.checkpoint.interval")?;
        let whole = |ms: f64| Duration::from_secs_f64((ms / 1000.0).clamp(0.0, 1e12)).as_millis();
        let whole = |ms: f64| u64::try_from(whole(ms)).unwrap_or(u64::MAX);
        let (deletion_ms, turn_ms) = (whole(deletion), whole(turn));
        if deletion_ms == 0 {
            return Ok(None);
        }
        let usable = turn_ms > 0 && turn_ms <= deletion_ms;
        Ok(Some(Self { deletion_ms, turn_ms: if usable { turn_ms } else { deletion_ms } }))
    }

    /// Returns the milliseconds until the next run. Runs start at multiples of the interval.
    fn wait_ms(self, now_ms: u64) -> u64 {
        self.turn_ms - now_ms % self.turn_ms
    }
}

/// Runs the trash emptier on the leader until `stop` is cancelled. Returns at once if the trash is
/// disabled.
pub async fn run(context: Context, preparer: Arc<Preparer>, stop: CancellationToken) {
    let Some(schedule) = context.settings.trash else { return };
    tracing::info!(
        deletion_minutes = schedule.deletion_ms as f64 / MINUTE_MS,
        turn_minutes = schedule.turn_ms as f64 / MINUTE_MS,
        "trash emptier started"
    );
    let next_turn =
        || Rounds::every(Duration::from_millis(schedule.wait_ms(context.now().latest_ms())));
    let may_work = || context.may_work() && context.now().certain_ms().is_some();
    let mut rounds = next_turn();
    // A machine that is off at night would miss every daily turn.
    rounds.hasten();
    while stop.run_until_cancelled(rounds.wait(may_work)).await.is_some() {
        context.metrics.trash.active_cycles.add(1);
        if let Err(error) = turn(&context, &preparer, schedule, &stop).await {
            context.metrics.trash.fails.add(1);
            tracing::warn!(%error, "trash emptier failed; will retry");
        }
        rounds = next_turn();
    }
}

async fn turn(
    context: &Context,
    preparer: &Preparer,
    schedule: Schedule,
    stop: &CancellationToken,
) -> Result<(), Stopped> {
    let mut next = Some(Vec::new());
    while let Some(start) = next.take() {
        let (buckets, further) =
            scan(context, move |ns| trash::buckets(ns, &start, BUCKETS_PER_PAGE)).await?;
        next = further;
        for (volume, bucket) in buckets {
            if stop.is_cancelled() {
                return Ok(());
            }
            context.metrics.trash.list_status.add(1);
            let names = (volume.clone(), bucket.clone());
            match scan(context, move |ns| trash::roots(ns, &names.0, &names.1)).await {
                Ok(roots) => {
                    for root in roots {
                        context.metrics.trash.roots_enqueued.add(1);
                        empty(context, preparer, schedule, &root).await;
                    }
                }
                // The bucket may have gone meanwhile.
                Err(error) => tracing::warn!(volume, bucket, %error, "failed to list trash roots"),
            }
        }
    }
    Ok(())
}

/// Users decide how long the listings of a trash are, so these run on a blocking thread.
async fn scan<T: Send + 'static>(
    context: &Context,
    list: impl FnOnce(&Namespace<'_>) -> Result<T, Failure> + Send + 'static,
) -> Result<T, Stopped> {
    Ok(context.tables.plan(|ns| Ok(list(ns))).await??)
}

/// Empties one user's trash in one bucket. Failures are logged and retried in the next run.
async fn empty(context: &Context, preparer: &Preparer, schedule: Schedule, root: &Root) {
    // The name of a checkpoint has two digits for the year, so a time far ahead would read as one long past.
    let Some(now) = context.now().certain_ms() else { return };
    let (metrics, listed) = (&context.metrics.trash, root.clone());
    metrics.roots_processed.add(1);
    let planned = scan(context, move |ns| {
        let times = Times {
            oldest_ms: now.saturating_sub(schedule.deletion_ms),
            time_of: &time_of,
            checkpoint: &name_of(now),
        };
        trash::steps(ns, &listed, times)
    });
    let (steps, unknown) = match planned.await {
        Ok(planned) => planned,
        Err(error) => {
            metrics.fails.add(1);
            tracing::warn!(?root, %error, "failed to list a trash directory");
            return;
        }
    };
    for name in unknown {
        metrics.fails.add(1);
        tracing::warn!("Unexpected item in trash: {root:?} {name}. Ignoring.");
        tokio::task::yield_now().await;
    }
    for step in steps {
        let all = match &step {
            Step::Delete(_) => &metrics.deletes,
            Step::Rename { .. } => &metrics.renames,
        };
        all.add(1);
        match carry_out(context, preparer, root, &step).await {
            Ok(()) => tracing::info!(?root, ?step, "trash emptier completed"),
            Err(error) => {
                metrics.fails.add(1);
                tracing::warn!(?root, ?step, %error, "failed to empty the trash");
            }
        }
    }
}

async fn carry_out(
    context: &Context,
    preparer: &Preparer,
    root: &Root,
    step: &Step,
) -> Result<(), Stopped> {
    loop {
        let (root, step) = (root.clone(), step.clone());
        let next = scan(context, move |ns| trash::next_request(ns, &root, &step)).await?;
        let Some(request) = next else { return Ok(()) };
        count(context, &request);
        let reply = context.write_as_self(preparer, request).await?;
        // Stop on a rejection, because the loop would otherwise repeat the request forever.
        if reply.status != i32::from(Status::Ok) {
            let message = reply.message.clone().unwrap_or_default();
            return Err(Stopped::Rejected(format!("{:?} {message}", reply.status())));
        }
    }
}

fn count(context: &Context, request: &OmRequest) {
    let metrics = &context.metrics.trash;
    metrics.write_requests.add(1);
    if request.delete_key_request.is_some() {
        metrics.atomic_deletes.add(1);
    }
    if request.rename_key_request.is_some() {
        metrics.atomic_renames.add(1);
    }
    let deleted = request.delete_keys_request.as_ref().and_then(|body| body.delete_keys.as_ref());
    metrics.files_deletes.add(deleted.map_or(0, |args| args.keys.len() as u64));
    let renamed = request.rename_keys_request.as_ref();
    let renamed = renamed.map_or(0, |body| body.rename_keys_args.rename_keys_map.len());
    metrics.files_renames.add(renamed as u64);
}

/// The name of a checkpoint.
fn name_of(now_ms: u64) -> String {
    let time =
        i64::try_from(now_ms).ok().and_then(|now| Local.timestamp_millis_opt(now).earliest());
    time.unwrap_or_default().format(CHECKPOINT).to_string()
}

/// The time that a checkpoint is named after, in milliseconds since 1970.
fn time_of(name: &str) -> Option<u64> {
    let digits = name.split('-').next().unwrap_or(name);
    let time = NaiveDateTime::parse_from_str(digits, CHECKPOINT)
        .or_else(|_| NaiveDateTime::parse_from_str(digits, OLD_CHECKPOINT))
        .ok()?;
    u64::try_from(Local.from_local_datetime(&time).earliest()?.timestamp_millis()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn schedule(keys: &[(&str, &str)]) -> anyhow::Result<Option<Schedule>> {
        let mut conf = Configuration::default();
        for (key, value) in keys {
            conf.set(*key, *value);
        }
        Schedule::read(&conf)
    }

    #[test]
    fn the_settings_of_ozone_go_before_those_of_hadoop() {
        let both = [("fs.trash.interval", "10"), ("ozone.fs.trash.interval", "2.5")];
        let expected = Schedule { deletion_ms: 150_000, turn_ms: 150_000 };
        assert_eq!(schedule(&both).unwrap(), Some(expected));
        assert_eq!(schedule(&[]).unwrap(), None);
        assert!(schedule(&[("fs.trash.interval", "-1")]).is_err());
        let turns = |turn| schedule(&[both[0], ("fs.trash.checkpoint.interval", turn)]);
        let turn_ms = |turn| turns(turn).unwrap().map(|schedule| schedule.turn_ms);
        assert_eq!(turn_ms("3"), Some(180_000));
        assert_eq!((turn_ms("11"), turn_ms("0")), (Some(600_000), Some(600_000)));
    }

    #[test]
    fn turns_lie_at_multiples_of_their_interval() {
        let schedule = Schedule { deletion_ms: 10_000, turn_ms: 1_000 };
        assert_eq!(schedule.wait_ms(5_000), 1_000);
        assert_eq!(schedule.wait_ms(5_001), 999);
        assert_eq!(schedule.wait_ms(5_999), 1);
    }

    #[test]
    fn a_checkpoint_reports_the_second_it_was_made_in() {
        let now = 1_795_000_000_123;
        let name = name_of(now);
        assert_eq!(name.len(), 12);
        assert_eq!(time_of(&name), Some(1_795_000_000_000));
        assert_eq!(time_of(&format!("{name}-3")), Some(1_795_000_000_000));
        assert_eq!(time_of(&name[..10]).map(|time| time % 60_000), Some(0));
        assert_eq!((time_of("Current"), time_of("notes")), (None, None));
    }
}
