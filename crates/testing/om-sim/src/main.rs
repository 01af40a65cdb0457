//! Runs many seeds, or one with the outcomes of its actions.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Instant;

use clap::Parser;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Simulates the namespace with work that is half done.
#[derive(Parser)]
struct Options {
    /// The first seed.
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// The number of seeds. The default is one, with the outcomes of its actions, or as many as --seconds allows.
    #[arg(long)]
    runs: Option<u64>,
    /// Start no further seed after this many seconds.
    #[arg(long)]
    seconds: Option<u64>,
    /// Stop after this many violations.
    #[arg(long, default_value_t = 1)]
    violations: u64,
    /// Shrink this many violations of each rule, and only name the others.
    #[arg(long, default_value_t = 3)]
    shrink: u64,
    /// Actions to leave out, such as Rename,Hsync, to look past a known fault.
    #[arg(long, value_delimiter = ',')]
    without: Vec<String>,
    /// Simulate block volumes, with their servers and guests.
    #[arg(long, conflicts_with = "without")]
    disks: bool,
}

fn main() -> ExitCode {
    let (options, began) = (Options::parse(), Instant::now());
    // A panic is reported as a violation, and shrinking would print it many times.
    if std::env::var_os("RUST_BACKTRACE").is_none() && !options.disks {
        std::panic::set_hook(Box::new(|_| {}));
    }
    let runs_max = options.runs.unwrap_or(if options.seconds.is_some() { u64::MAX } else { 1 });
    let (mut runs, mut steps, mut violations, mut by_rule) = (0, 0, 0, BTreeMap::new());
    let mut successes = BTreeMap::<String, u64>::new();
    while runs < runs_max
        && violations < options.violations
        && options.seconds.is_none_or(|limit| began.elapsed().as_secs() < limit)
    {
        let seed = options.seed.wrapping_add(runs);
        if options.disks {
            match om_sim::run_disks(seed) {
                Ok(count) => steps += count,
                Err(violation) => {
                    violations += 1;
                    println!("seed {seed}: {violation:#}");
                }
            }
            runs += 1;
            continue;
        }
        let mut report = om_sim::run(seed, &options.without);
        (runs, steps) = (runs + 1, steps + report.steps.len());
        for (action, error) in &report.outcomes {
            *successes.entry(action.name()).or_default() += u64::from(error.is_none());
        }
        if let Some(violation) = &report.violation {
            violations += 1;
            if *by_rule.entry(violation.rule).and_modify(|count| *count += 1).or_insert(1)
                <= options.shrink
            {
                report = om_sim::shrink(report);
                println!("seed {seed}: {report}");
            } else {
                println!("seed {seed}: {violation}");
            }
        }
        for (action, error) in report.outcomes.iter().filter(|_| runs_max == 1) {
            println!("{action:?}: {}", error.as_deref().unwrap_or("OK"));
        }
    }
    if !options.disks {
        println!("successful actions: {successes:?}");
    }
    println!(
        "{runs} seeds, {steps} steps, {violations} violations, {} s",
        began.elapsed().as_secs()
    );
    if violations == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
