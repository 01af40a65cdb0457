//! `PlanRestore`: lists what a restore has to change, once all of it has passed the checks.

use std::collections::BTreeSet;

use om_proto::Status;
use om_proto::snapshot::{PlanRestore, RestorePlan, RestoreStep};

use super::{authorize, check_planning_level, open};
use crate::command::Caller;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::history::View;
use crate::rules::disks::{self, DiskKeys};
use crate::rules::rights::{self, needs};
use crate::rules::snapshots::restore::{Comparison, Difference, Growth};

/// The most keys and directories that one restore changes.
const CHANGES_MAX: usize = 10_000_000;
/// The size of a page. Each page takes a comparison of its own, so pages are large.
const PAGE_BYTES_MAX: usize = if cfg!(test) { 4 << 10 } else { 16 << 20 };
/// The encoded size of a step apart from its name.
const STEP_BYTES: usize = 8;

/// Compares a snapshot with its bucket, checks the permissions, conflicts and quotas of all differences, and returns the next page of
/// steps. Does blocking disk I/O.
///
/// # Errors
/// KEY_NOT_FOUND if the snapshot lacks the path, or the rejection that a step would meet.
pub fn plan(
    query: &PlanRestore,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<RestorePlan, Failure> {
    let named = (query.volume.as_str(), query.bucket.as_str());
    let (bucket, snapshot) = open(named, &query.snapshot, ns, caller)?;
    check_planning_level("Planning a restore", ns)?;
    if snapshot.is_checkpoint {
        let message =
            format!("Failed to restore snapshot {}: it is not migrated yet", query.snapshot);
        return Err(Failure::new(Status::InvalidSnapshotError, message));
    }
    let view = ns.with_view(View::History(snapshot.epoch()));
    let comparison = Comparison { live: ns, view: &view, bucket: &bucket };
    let scope = comparison.scope(&query.snapshot, &query.path, query.is_literal)?;
    // A plan reveals names.
    rights::require(&[needs::to_list(named.0, named.1, &scope.below)], ns, caller)?;
    let disks = DiskKeys { ns, bucket: &bucket };
    if disks.is_reserved(&view, &scope.path)? {
        return Err(disks::rejection(&scope.path));
    }

    // The check of the first page covers the whole restore, during which the usage may exceed a quota.
    let mut growth = Growth::new(ns, &bucket)?.filter(|_| query.after.is_none());
    let mut page = Page::default();
    let mut add = |difference: Difference| {
        let step = RestoreStep::new(difference.old.is_none(), difference.name.clone());
        if step.deletes {
            disks.check_extraneous(&view, &step.name)?;
        }
        if step.deletes && !query.deletes
            || Some(&step) <= query.after.as_ref()
            || disks.is_reserved(&view, &step.name)?
        {
            return Ok(());
        }
        if !step.deletes {
            comparison.check_restorable(&difference, |it| query.deletes && scope.contains(it))?;
        }
        authorize(named, &bucket, &difference, ns, caller)?;
        growth.iter_mut().for_each(|growth| growth.add(&difference));
        page.add(step)
    };
    comparison.missing_parents(&scope.path)?.into_iter().try_for_each(&mut add)?;
    comparison.differences(&scope, snapshot.epoch(), &mut add)?;
    growth.map_or(Ok(()), Growth::check)?;
    snapshot.check_still_active(ns)?;
    let mut plan = RestorePlan::default();
    (plan.path, plan.has_more) = (scope.path, page.end.is_some());
    plan.steps.extend(page.steps);
    Ok(plan)
}

/// The first steps of a plan.
#[derive(Default)]
struct Page {
    steps: BTreeSet<RestoreStep>,
    bytes: usize,
    /// The first step that does not fit.
    end: Option<RestoreStep>,
    /// The number of steps, including those that do not fit.
    count: usize,
}

impl Page {
    fn add(&mut self, step: RestoreStep) -> Result<(), Failure> {
        self.count += 1;
        if self.count > CHANGES_MAX {
            let message = format!(
                "Failed to plan the restore: more than {CHANGES_MAX} keys and directories differ. Restore one directory at a time"
            );
            return Err(Failure::new(Status::InvalidRequest, message));
        }
        if self.end.as_ref().is_none_or(|end| step < *end) {
            self.bytes += step.name.len() + STEP_BYTES;
            self.steps.insert(step);
        }
        while self.bytes > PAGE_BYTES_MAX && self.steps.len() > 1 {
            self.end = self.steps.pop_last();
            self.bytes -= self.end.as_ref().map_or(0, |end| end.name.len() + STEP_BYTES);
        }
        Ok(())
    }
}
