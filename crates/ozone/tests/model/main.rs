//! The model across APIs: seeded sequences of S3 calls, file system calls and `ozone sh` commands, against a secure cluster in
//! this process and against a model that is written from the manual. `docs/development/testing.md` says how to run it for longer.
//!
//! ```text
//!  generate ─► step ─┬─► predict (model, access) ─┐
//!                    └─► execute (session, s3)  ──┴─► compare ─► on a difference: shrink
//! ```
//! A new feature adds its operations to `step`, `generate`, `predict` and `execute`.

#![cfg(feature = "daemons")]

#[path = "../harness/mod.rs"]
#[allow(dead_code, reason = "the model starts no child process")]
mod harness;

mod access;
mod compare;
mod credentials;
mod directories;
mod disks;
mod execute;
mod generate;
mod mkdir;
mod model;
mod predict;
mod regressions;
mod s3;
mod session;
mod snapshots;
mod step;
mod total_loss;
mod usage;

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use futures_util::{StreamExt, stream};
use http::Method;

use crate::model::Model;
use crate::session::{Session, Testbed};
use crate::step::{Caller, Operation, Run, Step};

/// Runs in flight, each with its own bucket and users.
const CONCURRENT_RUNS: usize = 6;
/// The lifecycle service looks at a bucket twice in this time.
const LIFECYCLE_ROUNDS: Duration = Duration::from_millis(1200);
const LIFECYCLE_TIMEOUT: Duration = Duration::from_secs(60);
const SHRINK_TIMEOUT: Duration = Duration::from_secs(120);

/// How a run has differed from the model.
struct Difference {
    /// The number of steps that were begun.
    steps: usize,
    error: anyhow::Error,
}

async fn take_step(
    session: &mut Session<'_>,
    model: &mut Model,
    step: &Step,
) -> anyhow::Result<()> {
    let Some(prediction) = model.predict(step) else { return Ok(()) };
    let before = model.clone();
    let outcomes = session.execute(step, model).await?;
    let successes: Vec<_> = outcomes.iter().map(Result::is_ok).collect();
    if successes == prediction.successes {
        *model = prediction.next;
    } else {
        let expected = prediction.successes;
        ensure!(
            prediction.may_be_denied && successes == [false],
            "returned {outcomes:?}; expected successes: {expected:?}"
        );
    }
    if matches!(step.operation, Operation::Expire { .. }) && successes == [true] {
        // Waits first, so that the rule also has the time to expire too much.
        let deadline = Instant::now() + LIFECYCLE_TIMEOUT;
        tokio::time::sleep(LIFECYCLE_ROUNDS).await;
        while session.compare_versions(model, 1000).await.is_err() && Instant::now() < deadline {
            tokio::time::sleep(LIFECYCLE_ROUNDS / 4).await;
        }
        session.set_lifecycle("").await?.map_err(anyhow::Error::msg)?;
    }
    session.compare(&before, model, step.variation).await
}

async fn try_run(cluster: &Testbed, run: &Run) -> Result<(), Difference> {
    let session = Session::open(cluster, run).await.context("setting up");
    let mut session = session.map_err(|error| Difference { steps: 0, error })?;
    let (mut model, mut result) = (Model::new(run), Ok(()));
    for (step, steps) in run.steps.iter().zip(1..) {
        if let Err(error) = Box::pin(take_step(&mut session, &mut model, step)).await {
            result = Err(Difference { steps, error });
            break;
        }
    }
    if result.is_ok() {
        let compared = Box::pin(session.compare_usage()).await;
        result = compared.map_err(|error| Difference { steps: run.steps.len(), error });
    }
    // The lifecycle service would go through this bucket for as long as the cluster runs.
    let cleaned = session.s3(Caller::OWNER, Method::DELETE, "").query("lifecycle", "").send().await;
    result.and(cleaned.map(drop).map_err(|error| Difference { steps: run.steps.len(), error }))
}

/// Leaves out steps and policies for as long as the run still differs from the model.
async fn shrink(cluster: &Testbed, mut run: Run, mut difference: Difference) -> (Run, Difference) {
    let deadline = Instant::now() + SHRINK_TIMEOUT;
    run.steps.truncate(difference.steps);
    for width in [16, 8, 4, 2, 1] {
        let mut end = run.steps.len().saturating_sub(1);
        while end >= width && Instant::now() < deadline {
            let mut shorter = run.clone();
            shorter.steps.drain(end - width..end);
            if let Err(found) = try_run(cluster, &shorter).await {
                shorter.steps.truncate(found.steps);
                (run, difference) = (shorter, found);
            }
            end = (end - width).min(run.steps.len().saturating_sub(1));
        }
    }
    for at in (0..run.user_policies.len()).rev() {
        let mut simpler = run.clone();
        simpler.user_policies.remove(at);
        if let Err(found) = try_run(cluster, &simpler).await {
            (run, difference) = (simpler, found);
        }
    }
    (run, difference)
}

fn report(seed: u64, run: &Run, difference: &Difference) -> String {
    let policies = run.user_policies.iter().map(|it| format!("  user policy: {it:?}"));
    let steps = run.steps.iter().map(|it| format!("  {:?}\n      {:?}", it.operation, it.caller));
    let Run { layout, has_object_lock, limit, .. } = run;
    let lines = policies.chain(steps).collect::<Vec<_>>().join("\n");
    format!(
        "SEEDS={seed}: {layout:?}, Object Lock: {has_object_lock}\n  limit: {limit:?}\n{lines}\n{:#}\n",
        difference.error
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn every_regression_run_agrees_with_the_model() {
    let cluster = Testbed::start().await.unwrap();
    for (behaviour, run) in regressions::all() {
        if let Err(Difference { steps, error }) = try_run(&cluster, &run).await {
            panic!("{behaviour}: step {steps}: {error:#}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_api_agrees_with_the_model_while_the_datanodes_stop_in_turn() {
    let cluster = Testbed::start().await.unwrap();
    for seed in seeded::seeds(0..5) {
        let (mut run, datanode) = (generate::run(seed), format!("dn{}", 1 + seed % 5));
        // These write erasure-coded keys or a single replica, which need every datanode.
        run.steps.retain(|step| {
            !matches!(step.operation, Operation::Convert { .. } | Operation::Rewrite(_))
        });
        let (mut session, mut model) =
            (Session::open(&cluster, &run).await.unwrap(), Model::new(&run));
        for (index, step) in run.steps.iter().enumerate() {
            if index == 8 || index == 24 {
                Box::pin(cluster.local().switch(&datanode, index == 24)).await.unwrap();
            }
            let taken = Box::pin(take_step(&mut session, &mut model, step)).await;
            taken.unwrap_or_else(|error| panic!("SEEDS={seed}: step {index}, {step:?}: {error:#}"));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_api_agrees_with_the_model_across_the_loss_of_the_om_and_scm() {
    let cluster = Testbed::start().await.unwrap();
    let mut runs = Vec::new();
    for seed in seeded::seeds(0..CONCURRENT_RUNS as u64).take(CONCURRENT_RUNS) {
        let run = generate::run(seed);
        runs.push((seed, Session::open(&cluster, &run).await.unwrap(), Model::new(&run), run));
    }
    for (steps, is_lost_before) in [(0..25, false), (25..usize::MAX, true)] {
        if is_lost_before {
            Box::pin(total_loss::lose_and_rebuild(&cluster)).await.unwrap();
        }
        let continuing = runs.iter_mut().map(async |(seed, session, model, run)| {
            let compared = Box::pin(session.compare(&Model::new(run), model, 0)).await;
            compared.unwrap_or_else(|error| panic!("SEEDS={seed}: before {steps:?}: {error:#}"));
            for (index, step) in run.steps.iter().enumerate().filter(|(at, _)| steps.contains(at)) {
                let taken = Box::pin(take_step(session, model, step)).await;
                taken.unwrap_or_else(|error| {
                    panic!("SEEDS={seed}: step {index}, {step:?}: {error:#}")
                });
            }
            session.compare_usage().await.unwrap();
        });
        futures_util::future::join_all(continuing).await;
    }
    cluster.compare_revoked().await.unwrap();
    let summary = cluster.fsck_summary();
    assert_eq!(summary["missingKeys"], 0, "{summary}");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_api_agrees_with_the_model() {
    let cluster = &Testbed::start().await.unwrap();
    let began = Instant::now();
    let mut results = stream::iter(seeded::seeds(0..48))
        .map(|seed| async move { (seed, Box::pin(try_run(cluster, &generate::run(seed))).await) })
        .buffer_unordered(CONCURRENT_RUNS);
    let (mut count, mut failed) = (0, Vec::new());
    let differences_max =
        std::env::var("MODEL_DIFFERENCES").map_or(1, |count| count.parse().unwrap());
    while failed.len() < differences_max
        && let Some((seed, result)) = results.next().await
    {
        count += 1;
        if let Err(difference) = result {
            println!(
                "seed {seed} differs at step {} after {:.0?}: {:#}",
                difference.steps,
                began.elapsed(),
                difference.error
            );
            failed.push((seed, difference));
        }
    }
    drop(results);
    println!("{count} runs in {:.0?}", began.elapsed());
    let shrunk = failed.into_iter().map(|(seed, difference)| async move {
        let (run, difference) = Box::pin(shrink(cluster, generate::run(seed), difference)).await;
        report(seed, &run, &difference)
    });
    let reports = futures_util::future::join_all(shrunk).await;
    assert!(reports.is_empty(), "\n{}", reports.join("\n"));
    cluster.compare_revoked().await.unwrap();
    let summary = cluster.fsck_summary();
    let findings = (&summary["missingKeys"], &summary["unreferencedBlocks"]);
    assert_eq!(findings, (&0.into(), &0.into()), "{summary}");
}
