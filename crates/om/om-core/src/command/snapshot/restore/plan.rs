//! `PlanRestore`: lists what a restore has to change, once all of it has passed the checks.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use om_proto::Status;
use om_proto::disks::{DIRECTORY, RestorePhase};
use om_proto::snapshot::{PlanRestore, RestorePlan, RestoreStep};

use super::{authorize, check_planning_level, directory_to_open, open};
use crate::command::Caller;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::history::View;
use crate::namespace::layout::Bucket;
use crate::rules::disks::DiskRestore;
use crate::rules::quota::directories::{RestoreDemands, has_quotas};
use crate::rules::rights::{self, needs};
use crate::rules::snapshots::restore::{Comparison, Difference, Growth};

/// The maximum number of keys and directories that one restore changes.
const CHANGES_MAX: usize = 10_000_000;
/// The size of a page. Each page takes a comparison of its own, so pages are large.
const PAGE_BYTES_MAX: usize = if cfg!(test) { 4 << 10 } else { 16 << 20 };
/// The encoded size of a step apart from its name.
const STEP_BYTES: usize = 8;

/// Whether [`plan`] will check the quotas of directories, whose sums must be flushed for that.
pub fn needs_flush(query: &PlanRestore, ns: &Namespace<'_>) -> bool {
    query.after.is_none()
        && ns.resolve(&query.volume, &query.bucket).is_ok_and(|it| has_quotas(&it))
}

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
    let ns = &ns.with_link_rule(caller);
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
    let disks = DiskRestore::new(comparison, |header| scope.contains(header))?;
    if query.after.is_none() {
        disks.check_path(&scope.path)?;
        comparison.check_same_owners_above(&scope.path)?;
    }
    // A disk may need keys from any directory in `.disks`.
    let compared = match disks.has_disks() && !scope.contains(DIRECTORY) {
        true => comparison.scope(&query.snapshot, DIRECTORY, true)?,
        false => scope.clone(),
    };

    // The check of the first page covers the whole restore, during which the usage may exceed a quota.
    let mut growth = Growth::new(ns, &bucket)?.filter(|_| query.after.is_none());
    let mut demands = RestoreDemands::new(ns, &bucket).filter(|_| query.after.is_none());
    let after = query.after.clone().map(|step| Step::of(&bucket, step));
    let mut page = Page { after, ..Page::default() };
    let mut add = |difference: Difference| {
        let step = RestoreStep::new(difference.old.is_none(), difference.name.clone());
        let is_selected = match disks.covers(&step.name)? {
            true => disks.admits(&difference)?,
            false => scope.contains(&step.name) || !compared.contains(&step.name),
        };
        if !is_selected || step.deletes && !query.deletes {
            return Ok(());
        }
        if query.deletes && comparison.narrowed_directory(&difference, None).is_some() {
            page.add(Step::Open(Reverse(step.name.clone())))?;
        }
        let step = Step::Change(step);
        if page.follows(&step) {
            return Ok(());
        }
        if !query.deletes {
            comparison.check_same_owner(&difference)?;
        }
        if difference.old.is_some() {
            comparison.check_restorable(&difference, |it| query.deletes && scope.contains(it))?;
        }
        authorize(named, &bucket, &difference, ns, caller)?;
        growth.iter_mut().for_each(|growth| growth.add(&difference));
        demands.iter_mut().try_for_each(|demands| demands.add(&difference))?;
        page.add(step)
    };
    comparison.missing_parents(&compared.path)?.into_iter().try_for_each(&mut add)?;
    comparison.differences(&compared, snapshot.epoch(), &mut add)?;
    let of_bucket = growth.map(Growth::check).transpose()?;
    let of_directories = demands.map(RestoreDemands::check).transpose()?;
    snapshot.check_still_active(ns)?;
    let peaks = &ns.cache().restore_peaks;
    if let Some(peak) = of_bucket {
        peaks.allow(bucket.id(), None, peak);
    }
    for (directory, peak) in of_directories.unwrap_or_default() {
        peaks.allow(bucket.id(), Some(directory), peak);
    }
    page.end_after_pins();
    let mut plan = RestorePlan::default();
    (plan.path, plan.has_more) = (scope.path, page.end.is_some());
    plan.steps.extend(page.steps.into_iter().map(Step::into_message));
    Ok(plan)
}

/// A step of a plan. Steps sort in the order of their execution.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    Change(RestoreStep),
    /// Widens the access to a directory; see [`directory_to_open`]. A directory sorts after those in it.
    Open(Reverse<String>),
}

impl Step {
    fn of(bucket: &Bucket, message: RestoreStep) -> Self {
        match directory_to_open(bucket, &message.name).filter(|_| message.deletes) {
            Some(directory) => Self::Open(Reverse(directory.to_owned())),
            None => Self::Change(message),
        }
    }

    fn into_message(self) -> RestoreStep {
        match self {
            Self::Change(step) => step,
            Self::Open(Reverse(directory)) => RestoreStep::new(true, directory + "/"),
        }
    }

    fn bytes(&self) -> usize {
        let (Self::Change(RestoreStep { name, .. }) | Self::Open(Reverse(name))) = self;
        name.len() + STEP_BYTES
    }
}

/// The next steps of a plan.
#[derive(Default)]
struct Page {
    /// The last step of the previous page.
    after: Option<Step>,
    steps: BTreeSet<Step>,
    bytes: usize,
    /// The first step that does not fit.
    end: Option<Step>,
    /// The number of steps, including those that do not fit.
    count: usize,
}

impl Page {
    /// Ends the page after the pins of restored clones. A disk may delete log keys until it has those pins, so the rest is compared again afterwards.
    fn end_after_pins(&mut self) {
        let is_pin = |step: &Step| match step {
            Step::Change(it) => !it.deletes && RestorePhase::of(&it.name) == RestorePhase::Pins,
            Step::Open(_) => false,
        };
        while self.steps.first().is_some_and(is_pin) && !self.steps.last().is_some_and(is_pin) {
            self.end = self.steps.pop_last();
        }
    }

    /// Whether a step belongs to an earlier page.
    fn follows(&self, step: &Step) -> bool {
        Some(step) <= self.after.as_ref()
    }

    fn add(&mut self, step: Step) -> Result<(), Failure> {
        if self.follows(&step) {
            return Ok(());
        }
        self.count += 1;
        if self.count > CHANGES_MAX {
            let message = format!(
                "Failed to plan the restore: more than {CHANGES_MAX} keys and directories differ. Restore one directory at a time"
            );
            return Err(Failure::new(Status::InvalidRequest, message));
        }
        if self.end.as_ref().is_none_or(|end| step < *end) {
            self.bytes += step.bytes();
            self.steps.insert(step);
        }
        while self.bytes > PAGE_BYTES_MAX && self.steps.len() > 1 {
            self.end = self.steps.pop_last();
            self.bytes -= self.end.as_ref().map_or(0, Step::bytes);
        }
        Ok(())
    }
}
