//! Runs steps, and checks after each.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures_util::future::LocalBoxFuture;

use crate::generate::Generator;
use crate::oracle::{Rule, Violation};
use crate::step::{Action, Setup, Slot, Step};
use crate::world::World;
use crate::{ending, pause};

/// An action that passes this many pause points is assumed to be in an endless loop.
const POINTS_MAX: u32 = 5_000;

/// What happened in a run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Report {
    pub setup: Setup,
    /// The steps up to the violation.
    pub steps: Vec<Step>,
    /// The actions in the order in which they ended, with their errors.
    pub outcomes: Vec<(Action, Option<String>)>,
    pub violation: Option<Violation>,
}

impl std::fmt::Display for Report {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.violation.iter().try_for_each(|violation| writeln!(f, "{violation}"))?;
        write!(f, "    {:?}, &{:?}", self.setup, self.steps)
    }
}

/// Runs the steps of a seed, except the actions whose names are in `without`.
pub fn run(seed: u64, without: &[String]) -> Report {
    let mut generator = Generator::new(seed, without);
    execute(generator.setup, &mut |world, tasks| generator.next(world, tasks))
}

/// Runs the given steps.
pub fn replay(setup: Setup, steps: &[Step]) -> Report {
    let mut steps = steps.iter().copied();
    execute(setup, &mut |_, _| steps.next())
}

fn execute(setup: Setup, next: &mut dyn FnMut(&World, &[Slot]) -> Option<Step>) -> Report {
    invariant::enable();
    pause::reset();
    let mut report = Report { setup, steps: Vec::new(), outcomes: Vec::new(), violation: None };
    // The runtime has no I/O driver, so nothing can reach a network.
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    let all_steps = Box::pin(async {
        let world = World::new(setup).await?;
        let mut run =
            Run { world: &world, tasks: BTreeMap::new(), report: &mut report, checked: (0, 0) };
        while let Some(step) = next(&world, &Vec::from_iter(run.tasks.keys().copied())) {
            run.report.steps.push(step);
            run.step(step).await?;
        }
        run.end().await
    });
    let result =
        catch_unwind(AssertUnwindSafe(|| runtime?.block_on(all_steps))).unwrap_or_else(|panic| {
            let text = panic
                .downcast_ref::<String>()
                .map(String::as_str)
                .or(panic.downcast_ref::<&str>().copied());
            Err(anyhow::anyhow!("panic: {}", text.unwrap_or_default()))
        });
    report.violation = result.err().map(|error| {
        error.downcast().unwrap_or_else(|error| Violation {
            rule: Rule::NoInternalError,
            detail: format!("{error:#}"),
        })
    });
    report
}

struct Task<'a> {
    id: u64,
    action: Action,
    has_run: bool,
    future: LocalBoxFuture<'a, Result<()>>,
}

struct Run<'a> {
    world: &'a World,
    tasks: BTreeMap<Slot, Task<'a>>,
    report: &'a mut Report,
    /// The log index and the index of the block store at the last check.
    checked: (u64, u64),
}

impl<'a> Run<'a> {
    fn task(&self, action: Action) -> Task<'a> {
        Task {
            id: self.world.oracle().next_id(),
            action,
            has_run: false,
            future: Box::pin(self.world.perform(action)),
        }
    }

    async fn step(&mut self, step: Step) -> Result<()> {
        match step {
            Step::Do(action) => self.advance(self.task(action), POINTS_MAX).await.map(drop),
            Step::Begin(slot, points, action) => {
                self.resume(slot, POINTS_MAX).await?;
                self.tasks.insert(slot, self.task(action));
                self.resume(slot, points).await
            }
            Step::Advance(slot, points) => self.resume(slot, points).await,
            Step::Finish(slot) => self.resume(slot, POINTS_MAX).await,
        }
    }

    async fn resume(&mut self, slot: Slot, points: u32) -> Result<()> {
        if let Some(task) = self.tasks.remove(&slot)
            && let Some(task) = self.advance(task, points).await?
        {
            self.tasks.insert(slot, task);
        }
        Ok(())
    }

    /// Runs a task past at most `points` pause points, and checks the cluster. Returns the task unless it has ended.
    async fn advance(&mut self, mut task: Task<'a>, points: u32) -> Result<Option<Task<'a>>> {
        self.world.oracle().begin_step(task.id, std::mem::replace(&mut task.has_run, true));
        if !task.action.leaves_restores_alone() {
            self.world.oracle().disturb();
        }
        if task.action.endangers_writers() {
            self.world.oracle().endanger_writers();
        }
        let outcome = match pause::advance(&mut task.future, points).await {
            Some(Err(error)) if error.is::<Violation>() => return Err(error),
            result => result.map(|result| result.err().map(|error| format!("{error:#}"))),
        };
        ensure!(outcome.is_some() || points < POINTS_MAX, "{:?} does not end", task.action);
        self.report.outcomes.extend(outcome.clone().map(|error| (task.action, error)));
        // The clock is paused: this only lets the client's background tasks run, such as the abort of a dropped writer.
        tokio::time::sleep(Duration::from_millis(1)).await;
        let state = {
            let servers = self.world.cluster.lock();
            (servers.om.last.index, servers.blocks.index)
        };
        let is_restore = self.world.oracle().restores.contains_key(&task.id);
        if std::mem::replace(&mut self.checked, state) != state
            || outcome == Some(None)
            || is_restore
        {
            Box::pin(self.world.check()).await?;
        }
        if matches!(
            task.action,
            Action::Reclaim
                | Action::PurgeDirectories(_)
                | Action::PurgeSnapshots(_)
                | Action::Backup(_)
        ) {
            Box::pin(self.world.check_blocks()).await?;
        }
        Ok(outcome.is_none().then_some(task))
    }

    async fn end(&mut self) -> Result<()> {
        while let Some((_, task)) = self.tasks.pop_first() {
            self.advance(task, POINTS_MAX).await?;
        }
        for action in ending::SETTLE {
            self.step(Step::Do(action)).await?;
        }
        self.world.reads.take();
        self.world.check_all_closed()?;
        Box::pin(self.world.check()).await?;
        Box::pin(self.world.delete_everything()).await.context("failed to delete everything")
    }
}
